"""Two teams, their permissions, and the objects of every kind that they store."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import Access, DomainPermission, KeyPermission
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.jobs import JobStart
from coordinator_sdk.protocol.kv import LeaseGrant, Put
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.limits import LimitTake
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.schedules import ScheduleGet, ScheduleJoin, ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from tests.api.isolation.wire import Wire

LONG_MS = 600_000
"""A duration that outlasts a test, so that no timer changes anything."""
HOLDER, WAITER = "holder", "waiter"
"""The owners of each grant; they are their tickets, too."""
SECRET = "confidential"
"""A word in the values of team B, and in no request of team A."""
_OPERATORS = ("cluster:", "auth:")


@dataclass(frozen=True)
class Team:
    """A user that has all rights on the names ``<user>.*``, or on a whole namespace."""

    user: str
    namespace: str
    first_id: int
    value: str

    @property
    def password(self) -> str:
        """The password of its user."""
        return f"the password of {self.user}"

    def name(self, number: int) -> str:
        """Return the name of one of its objects, which is also a topic."""
        return f"{self.user}.orders{number}"

    def key(self, number: int) -> bytes:
        """Return one of its keys."""
        return f"{self.user}/orders{number}".encode()

    def candidate(self, number: int) -> bytes:
        """Return its key in the etcd lock and election that are named after one of its keys."""
        return b"%s/%x" % (self.key(number), self.lease(number))

    def session(self, number: int) -> int:
        """Return the id of the session that holds the objects of a number."""
        return self.first_id + 2 * number

    def lease(self, number: int) -> int:
        """Return the id of the lease of a key."""
        return self.session(number) + 1

    def accounts(self) -> list[Any]:
        """Return the requests that add its user and role."""
        names = "*" if self.namespace == self.user else f"{self.user}.*"
        grants = []
        for action in auth.ACTIONS:
            if action.startswith("session:"):
                grants.append(DomainPermission(action, "*", f"{self.user}.*"))
            elif action in auth.WITHOUT_NAMESPACE or (action == "quota:read" and names != "*"):
                continue  # These cannot be limited to the team's names.
            elif action in auth.WITHOUT_NAME:
                grants.append(DomainPermission(action, self.namespace, "*"))
            elif not action.startswith(_OPERATORS):
                grants.append(DomainPermission(action, self.namespace, names))
        documents = f"config/{self.namespace}/{names[:-1]}"
        ranges = [
            KeyPermission(Access.READWRITE, prefix.encode(), prefix.encode() + b"\xff")
            for prefix in (f"{self.user}/", documents)
        ]
        return [
            auth.UserAdd(self.user, self.password),
            auth.RoleAdd(self.user),
            auth.UserGrantRole(self.user, self.user),
            *(auth.RoleGrant(self.user, domain=grant) for grant in grants),
            *(auth.RoleGrant(self.user, key=keys) for keys in ranges),
        ]

    def ids(self, number: int) -> list[Any]:
        """Return the requests that create the session and the lease of a number."""
        return [
            SessionOpen(LONG_MS, self.session(number), self.name(number), self.value),
            LeaseGrant(LONG_MS, self.lease(number)),
        ]

    def objects(self, number: int) -> dict[str, list[Any]]:
        """Return the requests that create one object of each kind, by the operations' prefix."""
        place = self.namespace, self.name(number)
        session, value = self.session(number), self.value
        data, owners = value.encode(), (HOLDER, WAITER)
        keys = [
            Put(self.key(number), data, self.lease(number)),
            Put(f"config/{self.namespace}/{place[1]}".encode(), data),
            Put(self.candidate(number), data, self.lease(number)),
        ]
        messages = [TopicPublish(*place, data, {"about": value}) for _ in range(3)]
        return {
            "kv": keys,
            "leases": keys[:1],
            "locks": [LockAcquire(*place, session, each, each, reason=value) for each in owners],
            "semaphores": [SemaphoreAcquire(*place, session, each, 1, 1, each) for each in owners],
            "elections": [ElectionCampaign(*place, session, each, data, each) for each in owners],
            "groups": [GroupJoin(*place, session, each, 1, each) for each in owners],
            "limits": [LimitTake(*place, session, each, 1, LONG_MS, 1, 1, each) for each in owners],
            "jobs": [JobStart(*place, session, HOLDER, value)],
            "latches": [LatchArrive(*place, value, 2)],
            "schedules": [
                ScheduleSet(*place, "0 0 29 2 *"),
                ScheduleJoin(*place, session, WAITER, WAITER),
            ],
            "services": [ServiceRegister(*place, session, HOLDER, value, 80, [value])],
            "topics": [messages[0], TopicPublish(*place, data, id=WAITER, delay_ms=LONG_MS)],
            "consumers": [
                *messages,
                ConsumerGroupSet(*place, place[1], ack_within_ms=LONG_MS, headers={"about": value}),
                MessageTake(*place, session, 2, begin=2),
            ],
        }


def teams(is_shared: bool) -> tuple[Team, Team]:
    """Return teams A and B. The names and ids of B sort first, and so take the places of a page."""
    return (
        Team("shop", "default" if is_shared else "shop", 0x20_0000, "public"),
        Team("pay", "default" if is_shared else "pay", 0x10_0000, SECRET),
    )


def family_of(kind: type[Any]) -> str:
    """Return the prefix of an operation's name, such as ``locks``."""
    return str(kind.__struct_config__.tag).partition(".")[0]


async def furnish(wire: Wire, team: Team, numbers: range, *families: str) -> dict[str, int]:
    """Create a team's objects of some kinds, or of all; return the first token of each kind."""
    requests = [
        request
        for number in numbers
        for family, of_family in team.objects(number).items()
        if family in families or not families
        for request in of_family
    ]
    tokens: dict[str, int] = {}
    rejections = []
    for request, answer in zip(requests, await wire.perform(requests), strict=True):
        if answer.get("token"):
            tokens.setdefault(family_of(type(request)), answer["token"])
        if isinstance(request, Put) and request.key == team.candidate(numbers[0]):
            tokens.setdefault("candidate", answer["revision"])
        if isinstance(request, MessageTake) and answer["token"]:
            batch = request.namespace, request.name, request.session, answer["token"]
            rejections.append(MessageSettle(*batch, back=[GivenBack(1, team.value, is_dead=True)]))
    await wire.perform(rejections)
    for request in requests:
        if isinstance(request, ScheduleSet):  # The leader works out its next time a little later.
            while not (await wire.ask(ScheduleGet(request.namespace, request.name)))["next_ms"]:
                pass
    return tokens
