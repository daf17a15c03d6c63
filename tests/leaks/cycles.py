"""For each family of operations, a cycle that performs its changes and undoes them.

A cycle names only changes and the fields that are particular to them. Reads and streams come from
the operation table, through `Round.read`.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol._owners import LEADER, entries_of
from coordinator_sdk.protocol.auth import DomainPermission, KeyPermission
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.consumers import ConsumerGroupFollow, ConsumerGroupSet, GivenBack
from coordinator_sdk.protocol.kv import Cancel, Put, Txn, Watch
from coordinator_sdk.protocol.publishing import MessageDraft
from coordinator_sdk.protocol.requests import PassingRequest, StreamRequest
from coordinator_sdk.protocol.services import ServiceWatch
from coordinator_sdk.protocol.signals import TopicListen, TopicServe
from coordinator_sdk.protocol.topics import Retention, TopicPublish, TopicSubscribe
from tests.leaks.connection import RawConnection, connected
from tests.support.namespaces import HOUR_MS, filling

NAMESPACE: Final = "default"
LASTING: Final = "lasting"
"""The name of the objects that all rounds share."""
OBSERVERS: Final = (
    ConsumerGroupSet(NAMESPACE, LASTING, f"{LASTING}.>"),
    ConsumerGroupFollow(NAMESPACE, LASTING),
    TopicSubscribe(NAMESPACE, ">"),
    TopicListen(NAMESPACE, ">"),
    ServiceWatch(NAMESPACE),
    Watch(b"\0", b"\0"),
)
"""They open the streams that stay open throughout, and see every name."""
NAME_FIELDS: Final = ("name", "topic", "pattern", "service", "instance", "user", "role", "text")
"""The fields that get the new name of a round."""

NOT_REPEATED: Final = {
    "auth.init": "It creates root, which is possible only once.",
    "auth.enable": "The profile has authentication enabled throughout.",
    "auth.disable": "The profile has authentication enabled throughout.",
    "members.promote": "It needs a second running member; a cluster has a few of those at most.",
    "cluster.move_leader": "It needs a second running member.",
}
"""The operations that no cycle performs, each with the reason."""


def _required(kind: Any) -> tuple[str, ...]:
    names: tuple[str, ...] = kind.__struct_fields__
    return names[: len(names) - len(kind.__struct_defaults__)]


@dataclass
class Round:
    """One run of a cycle.

    Attributes:
        url: The member's URL.
        connection: The connection that all rounds share.
        kinds: The operation table: the request types by tag.
        alone: A lock that all rounds share.
        name: A name that has never been used.
        facts: Values for the required fields of requests, by field name.
    """

    url: str
    connection: RawConnection
    kinds: Mapping[str, Any]
    alone: asyncio.Lock
    name: str
    facts: dict[str, Any]
    _streams: list[int] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.facts |= dict.fromkeys(NAME_FIELDS, self.name)
        self.facts |= {"namespace": NAMESPACE, "owner": self.name, "key": self.name.encode()}

    def request(self, tag: str, **fields: Any) -> Any:
        """Build a request; required fields that are not given come from `facts`."""
        kind = self.kinds[tag]
        missing = [name for name in _required(kind) if name not in fields]
        return kind(**{name: self.facts[name] for name in missing}, **fields)

    async def do(self, tag: str, **fields: Any) -> Any:
        """Perform an operation, and return its result."""
        return await self.connection.call(self.request(tag, **fields))

    async def follow(self, tag: str, **fields: Any) -> int:
        """Open a stream and give it credit; it is cancelled at the end of the round."""
        stream = await self.connection.open(self.request(tag, **fields))
        self.connection.credit(stream)
        self._streams.append(stream)
        return stream

    async def read(self, family: str, *, but: tuple[str, ...] = ()) -> None:
        """Perform all operations of a family that only read, or that open a stream."""
        await asyncio.gather(
            *(
                (self.follow if issubclass(kind, StreamRequest) else self.do)(tag)
                for tag, kind in self.kinds.items()
                if tag.partition(".")[0] == family and tag not in (*NOT_REPEATED, *but)
                if not (kind.is_change or issubclass(kind, PassingRequest))
            )
        )

    async def grant(self, tag: str, **fields: Any) -> None:
        """Acquire something, and queue a second owner behind it, whose ticket becomes a fact."""
        self.facts["token"] = (await self.do(tag, follow=True, **fields)).token
        self.facts["ticket"] = f"{self.name}-waits"
        waiting = {"owner": "second", "ticket": self.facts["ticket"], "timeout_ms": HOUR_MS}
        await self.do(tag, follow=True, **waiting | fields)

    async def end(self) -> None:
        """Cancel the streams of the round."""
        await asyncio.gather(*(self.connection.call(Cancel(stream)) for stream in self._streams))


async def services(round: Round) -> None:
    place = {"address": "127.0.0.1", "port": 1, "metadata": entries_of(LEADER + round.name, 1, 1)}
    await round.do("services.register", instance=round.name, **place)
    await round.read("services", but=("services.owner",))
    await round.do("services.owner", leader=round.name)
    await round.follow("services.watch", service=round.name)
    await round.do("services.set_status", status="maintenance", reason="repair")
    await round.do("services.set_status", status="passing")  # Maintenance outlasts an instance.
    await round.do("services.set_status", status="draining")
    await round.do("services.deregister")


async def locks(round: Round) -> None:
    await round.grant("locks.acquire")
    await round.read("locks")
    await round.do("locks.hand_over", within_ms=HOUR_MS)
    await round.do("locks.cancel")
    await round.do("locks.release")
    round.facts["token"] = (await round.do("locks.acquire", follow=True)).token
    await round.do("locks.share")
    await round.do("locks.force_release", reason="test")
    await round.do("locks.txn", txn=Txn())


async def elections(round: Round) -> None:
    await round.grant("elections.campaign")
    await round.read("elections")
    await round.do("elections.proclaim", value=b"x")
    await round.do("elections.hand_over", within_ms=HOUR_MS)
    await round.do("elections.cancel")
    await round.do("elections.resign")


async def topics(round: Round) -> None:
    await round.do("topics.set_rule", pattern=round.name, max_idle_ms=HOUR_MS)
    await round.do("topics.create", retention=Retention(max_age_ms=HOUR_MS))
    await round.do("topics.publish", payload=b"x", id=round.name)
    await round.read("topics", but=("topics.serve",))
    await round.do("topics.publish_many", messages=[MessageDraft(round.name, b"x")])
    await round.do("topics.publish", payload=b"x", id="later", delay_ms=HOUR_MS)
    await round.do("topics.cancel", id="later")
    await round.do("topics.signal")
    server = await round.follow("topics.serve", credit=1)
    item = round.connection.next_item(server)
    asking = asyncio.ensure_future(round.do("topics.request", timeout_ms=HOUR_MS))
    await round.do("topics.reply", question=TopicServe.decode_item((await item).item).question)
    await asking
    await round.do("topics.drain", stream=server)
    await round.do("topics.delete_rule", pattern=round.name)
    await round.do("topics.delete")


async def consumers(round: Round) -> None:
    await round.do("consumers.set", pattern=round.name, hold=True)
    await round.do("topics.publish_many", messages=[MessageDraft(round.name, b"x")] * 3)
    taken = await round.do("consumers.take", limit=3, begin=3)
    round.facts["token"] = taken.token
    done, *dead = (delivery.number for delivery in taken.deliveries)
    await round.do("consumers.settle", back=[GivenBack(number, is_dead=True) for number in dead])
    await round.read("consumers")
    await round.do("consumers.complete", number=done)
    first, _ = (await round.do("consumers.dead")).letters
    await round.do("consumers.replay", ids=[first.id])
    await round.do("consumers.drop")
    await round.do("consumers.replay_all")
    await round.do("consumers.drop_all")
    await round.do("consumers.rewind")
    await round.do("consumers.remove")
    await round.do("topics.delete")


async def semaphores(round: Round) -> None:
    await round.grant("semaphores.acquire", limit=1)
    await round.read("semaphores")
    await round.do("semaphores.cancel")
    await round.do("semaphores.resize", limit=2)
    await round.do("semaphores.release")
    await round.do("semaphores.remove")


async def limits(round: Round) -> None:
    round.facts |= {"rate": 1, "per_ms": HOUR_MS, "burst": 1}
    await round.grant("limits.take")
    await round.read("limits")
    await round.do("limits.cancel")
    await round.do("limits.settle", used=1)
    await round.do("limits.charge", units=1)
    await round.do("limits.resize", rate=2)
    await round.do("limits.remove")


async def groups(round: Round) -> None:
    round.facts["ticket"] = round.name
    joined = await round.do("groups.join", size=1, ticket=round.name, follow=True)
    await round.do("groups.join", size=1, owner="second", ticket="reserve", follow=True)
    await round.read("groups")
    generation = (await round.do("groups.get")).generation
    await round.do("groups.arrive", generation=generation, number=1)
    await round.do("groups.remove", ticket="reserve")
    await round.do("groups.leave", token=joined.token)


async def latches(round: Round) -> None:
    await round.do("latches.arrive", party=round.name, count=2, expire_after_ms=HOUR_MS)
    await round.read("latches")
    await round.do("latches.reset")


async def jobs(round: Round) -> None:
    await round.do("jobs.start")
    await round.read("jobs")
    await round.do("jobs.abandon")
    await round.do("jobs.finish", token=(await round.do("jobs.start")).token)
    await round.do("jobs.forget")


async def schedules(round: Round) -> None:
    round.facts["ticket"] = round.name
    await round.do("schedules.set", every="366d")
    await round.do("schedules.pause")
    await round.do("schedules.resume")
    await round.do("schedules.join", ticket=round.name, confirms=True, offer_ms=60_000, follow=True)
    await round.do("schedules.run")
    await round.read("schedules")
    round.facts["token"] = (await round.do("schedules.ticket")).token
    await round.do("schedules.begin")
    await round.do("schedules.finish")
    await round.do("schedules.join", ticket="again", follow=True)
    await round.do("schedules.cancel", ticket="again")
    await round.do("schedules.remove")


async def discovery(round: Round) -> None:
    """A token has no undo; it expires."""
    round.facts["token"] = (await round.do("discovery.new", token=round.name)).token
    await round.do("discovery.register", member=1, peer_urls=["https://127.0.0.1:1"])
    await round.read("discovery")


async def keys(round: Round) -> None:
    revision = (await round.do("kv.put", value=bytes(20_000))).revision  # A large change.
    await round.read("kv")
    await round.do("watch.progress", stream=await round.follow("watch.create", credit=1))
    await round.do("kv.txn", success=[Put(round.facts["key"], b"x")])
    await round.do("kv.delete")
    with contextlib.suppress(CoordinatorError):  # Another round may have compacted further.
        await round.do("kv.compact", revision=revision)


async def leases(round: Round) -> None:
    lease = (await round.do("leases.grant", ttl_ms=HOUR_MS)).lease
    round.facts |= {"lease": lease, "leases": [lease]}
    await round.do("kv.put", lease=lease)
    await round.read("leases")
    await round.do("leases.revoke")


async def sessions(round: Round) -> None:
    opened = await round.do(
        "sessions.open", ttl_ms=HOUR_MS, application=round.name, host=round.name
    )
    round.facts["session"] = opened.session
    await round.read("sessions")
    await round.grant("locks.acquire")
    await round.do("services.register", instance=round.name, address="127.0.0.1", port=1)
    await round.follow("topics.subscribe", session=opened.session)
    await round.do("sessions.close")


async def namespaces(round: Round) -> None:
    round.facts["namespace"] = round.name
    await round.do("namespaces.add")
    await round.do("quotas.set", namespace=round.name, max_objects=1000)
    await round.follow("topics.subscribe", pattern=">")
    for request in filling(round.name, round.facts["session"]):
        # A namespace that had messages leaves its highest sequence number behind, for good.
        # Waiters are left out to save time.
        if not isinstance(request, TopicPublish) and getattr(request, "owner", "") != "second":
            await round.connection.call(request)
    await round.read("namespaces")
    await round.read("quotas")
    await round.do("quotas.remove", namespace=round.name)
    await round.do("namespaces.remove")


async def users(round: Round) -> None:
    rule = {"issuer": "default", "pattern": round.name}
    rights: list[dict[str, Any]] = [
        {"key": KeyPermission(0, round.facts["key"])},
        {"domain": DomainPermission("lock:*", name=round.name)},
    ]
    await round.do("users.add", no_password=True)
    await round.do("users.set_certificates", certificate_names=[round.name])
    await round.do("users.delete")
    await round.do("users.add", password=round.name)
    await round.do("users.change_password", password=f"new {round.name}")
    await round.do("roles.add")
    for right in rights:
        await round.do("roles.grant", **right)
    await round.do("users.grant_role")
    await round.do("role_rules.add", **rule)
    key = (await round.do("api_keys.create")).key
    for family in ("users", "roles", "role_rules", "api_keys"):
        await round.read(family)
    await round.do("api_keys.revoke", key=key)
    await round.do("role_rules.delete", **rule)
    await round.do("users.revoke_role")
    for right in rights:
        await round.do("roles.revoke", **right)
    await round.do("roles.delete")
    await round.do("users.delete")


async def logins(round: Round) -> None:
    round.facts["token"] = (await round.connection.log_in()).token
    await round.read("auth", but=("auth.login",))
    await round.read("ping")
    async with connected(round.url) as other:  # Only a new connection can greet.
        await other.open(round.request("topics.subscribe"))
        await other.call(round.request("last_will", frame=MSGPACK.encode_requests(0, [])))
        for tag in ("hello", "last_will"):
            round.connection.succeeded[tag] += other.succeeded[tag]


async def cluster(round: Round) -> None:
    round.facts["domain"] = "locks"
    await round.read("cluster", but=("cluster.blame",))
    await round.do("cluster.blame", key=round.facts["key"])
    await round.read("alarms")


async def members(round: Round) -> None:
    """The learner's URLs lead to a port that the test has bound, and on which nothing listens."""
    async with round.alone:  # The cluster accepts one change of its members at a time.
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            urls = [f"https://127.0.0.1:{unused.getsockname()[1]}"]
            added = await round.do("members.add", peer_urls=urls, name=round.name, is_learner=True)
            round.facts["member"] = added.member.member
            await round.do("members.update", peer_urls=urls)
            await round.do("members.remove")


async def lasting_objects(round: Round) -> None:
    """New instances, owners and topics pass through objects that stay."""
    round.facts |= {"name": LASTING, "service": LASTING, "topic": f"{LASTING}.{round.name}"}
    await round.do("services.register", instance=round.name, address="127.0.0.1", port=1)
    await round.do("services.deregister")
    granted = await round.do("locks.acquire", shared=True, ticket=round.name, follow=True)
    await round.do("locks.release", token=granted.token)
    await round.do("topics.publish", payload=b"x")
    taken = await round.do("consumers.take", begin=1)
    if taken.token:  # Another round may have taken the message.
        await round.do("consumers.settle", token=taken.token, done=[taken.deliveries[0].number])
    await round.do("topics.delete")


async def refusals(round: Round) -> None:
    """Every request that names an object finds none, and every change has an unknown session."""
    round.facts |= {"session": 1, "token": 1, "ticket": round.name}

    for tag, kind in round.kinds.items():
        required = _required(kind)
        is_harmless = "session" in required or not kind.is_change
        if is_harmless and "name" in required and round.facts.keys() >= set(required):
            with contextlib.suppress(CoordinatorError):
                await (round.follow if issubclass(kind, StreamRequest) else round.do)(tag)


Cycle = Callable[[Round], Awaitable[None]]
CYCLES: Final[dict[Cycle, tuple[str, ...]]] = {
    services: ("services",),
    locks: ("locks",),
    elections: ("elections",),
    topics: ("topics", "stream"),
    consumers: ("consumers",),
    semaphores: ("semaphores",),
    limits: ("limits",),
    groups: ("groups",),
    latches: ("latches",),
    jobs: ("jobs",),
    schedules: ("schedules",),
    discovery: ("discovery",),
    keys: ("kv", "watch"),
    leases: ("leases",),
    sessions: ("sessions",),
    namespaces: ("namespaces", "quotas"),
    users: ("users", "roles", "role_rules", "api_keys"),
    logins: ("auth", "hello", "last_will", "ping"),
    cluster: ("cluster", "alarms"),
    members: ("members",),
    lasting_objects: (),
    refusals: (),
}
"""Each cycle, with the families whose operations it must all perform."""
