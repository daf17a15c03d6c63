"""Two clusters that differ only in team B's data, and team A's conversation with both."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from coordinator.all_domains import apis
from coordinator.api.monitoring.monitor import DEEP_CHECK_MS, Monitor
from coordinator.api.registry import Change, ListQuery, Query
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.cluster import Hello, Ping
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupSet,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Cancel, Delete, Put
from coordinator_sdk.protocol.locks import LockAcquire, LockForceRelease
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.requests import StreamRequest
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.signals import SignalSend
from coordinator_sdk.protocol.topics import TopicDelete, TopicPublish, TopicSubscribe
from tests.api.isolation.masks import differences, masked
from tests.api.isolation.probes import Aim, Target, aims, requests_of
from tests.api.isolation.teams import LONG_MS, SECRET, Team, family_of, furnish, teams
from tests.api.isolation.wire import Wire, connected, is_error
from tests.support.users import PASSWORD, Guarded, guarded
from tests.support.waiting import until

MANY = 110
"""Objects of each kind that team B has: more than a listing reads at a time."""
FEW = 3
"""Objects of each kind that team A starts with."""
GONE = MANY - 1
"""The number of the objects that team B has removed."""
TAKEN = 3
"""The number of the name that a consumer group of team B has in both clusters."""
INHERITED = 9000
"""The number of the name of team A's consumer group that once had a topic of team B."""
PAGES_MAX = 5
FREE_PORT = ("http://127.0.0.1:0",)
OPERATOR = 0x30_0000
"""The session of root, which uses the objects of both teams."""


class Cluster:
    """One of the two clusters; team B has data only in the rich one."""

    wire: Wire
    """The connection of team A."""

    def __init__(
        self, auth_server: Guarded, stack: contextlib.AsyncExitStack, is_shared: bool, is_rich: bool
    ) -> None:
        self.auth_server, self._stack, self.is_rich = auth_server, stack, is_rich
        self.a, self.b = teams(is_shared)
        self.own = Target(self.a, 0, {})
        self.b_tokens: dict[str, int] = {}
        self.past = 0

    async def connect(self, user: str, password: str, greets: bool = True) -> Wire:
        """Open a connection that lasts as long as the cluster."""
        return await self._stack.enter_async_context(
            connected(self.auth_server.member, user, password, greets)
        )

    async def fill(self) -> None:
        """Add the teams and their data."""
        a, b = self.a, self.b
        root = await self.connect("root", PASSWORD)
        for team in (a, b):
            user, *others = team.accounts()
            await root.perform([user])
            await root.perform(others)
        # Records contain revisions, so their sizes are equal only if those have equal widths.
        await root.perform([Put(b"filler")] * 256)
        self.wire, self._b = [await self.connect(team.user, team.password) for team in (a, b)]
        await self._b.perform(b.ids(0))  # Ids are no secret: in both clusters they are taken.
        if self.is_rich:
            await self._b.perform([each for number in range(1, MANY) for each in b.ids(number)])
            self.b_tokens = await furnish(self._b, b, range(MANY))
        else:  # Whoever may subscribe in a namespace may know which group names are taken.
            await self._b.perform([ConsumerGroupSet(b.namespace, b.name(TAKEN), f"{b.user}.>")])
        await self.wire.perform([each for number in range(FEW) for each in a.ids(number)])
        self.own = Target(a, 0, await furnish(self.wire, a, range(FEW)))
        await self._link_teams(root)
        self.past = self.auth_server.member.node.revision
        if self.is_rich:
            place = b.namespace, b.name(GONE)
            removals = [ConsumerGroupRemove(*place), TopicDelete(*place), Delete(b.key(GONE))]
            await self._b.perform([LockForceRelease(*place, SECRET), *removals])
            await self._b.perform([SessionClose(b.session(GONE)), auth.ApiKeyCreate(b.user)])

    async def _link_teams(self, root: Wire) -> None:
        """Have root set quotas, and use objects of team A together with those of team B."""
        a, b = self.a, self.b
        also = [b.name(MANY)] if self.is_rich and a.namespace == b.namespace else []
        await root.perform(
            [SessionOpen(LONG_MS, OPERATOR), TopicSubscribe(a.namespace, ">", "earliest")]
        )
        for team in (a, b) if self.is_rich else (a,):
            await root.perform([QuotaPut(team.user, f"{team.user}/", max_objects=10_000)])
        await self._hand_over_group(root)
        place = a.namespace, a.name(FEW)
        (held,) = await root.perform([LockAcquire(*place, OPERATOR, "holder", "t1", also=also)])
        await root.perform([LockAcquire(*place, OPERATOR, "waiter", "t2", also=also)])
        if self.is_rich:
            guard = Target(a, FEW, {"locks": held["token"]}).guard("locks", OPERATOR)
            wait = LockAcquire(b.namespace, b.name(1), OPERATOR, "holder", "t3", holds=[guard])
            await root.perform([wait])

    async def _hand_over_group(self, root: Wire) -> None:
        """Give team A a group that had another pattern; in the rich cluster, with messages."""
        group, topic = (self.a.namespace, self.a.name(INHERITED)), f"{self.b.user}.former"
        await root.perform([ConsumerGroupSet(*group, topic, ack_within_ms=LONG_MS)])
        if self.is_rich and self.a.namespace == self.b.namespace:
            await root.perform([TopicPublish(group[0], topic, SECRET.encode())] * 3)
            (taken,) = await root.perform([MessageTake(*group, OPERATOR, 3, begin=3)])
            back = [GivenBack(0, SECRET, is_dead=True), GivenBack(1, SECRET, LONG_MS)]
            await root.perform([MessageSettle(*group, OPERATOR, taken["token"], back=back)])
        await root.perform([ConsumerGroupSet(*group, group[1], discard=True)])

    async def renew_target(self, number: int, family: str) -> None:
        """Give team A new objects for an operation that changes them."""
        await self.wire.perform(self.a.ids(number))
        tokens = await furnish(self.wire, self.a, range(number, number + 1), family, "locks")
        self.own = Target(self.a, number, tokens)

    async def stir(self, kinds: list[type[Any]]) -> None:
        """Have team B send every kind of change; then team A changes a few things."""
        a, b = self.a, self.b
        if self.is_rich:
            own = Target(b, 2, {})
            for kind in kinds:
                await self._b.ask(next(requests_of(kind, Aim(own, own, own, 1), b.password))[1])
                if is_error(await self._b.ask(auth.AuthStatus())):
                    self._b = await self.connect(b.user, b.password)
            await self._b.perform(_activity(b))
        for request in _activity(a):
            await self.wire.perform([request])

    def aims(self, b_tokens: dict[str, int], family: str) -> dict[str, Aim]:
        """Return the aims of team A for a family of operations; it has guessed team B's tokens."""
        own, past = self.own, self.past
        found = aims(own, Target(self.b, 0, b_tokens), Target(self.b, GONE, {}), past)
        if family == "consumers":
            taken, inherited = Target(self.b, TAKEN, {}), Target(self.a, INHERITED, {})
            found["the other's group name, linked to own names"] = Aim(taken, own, own, past)
            found["an inherited group"] = Aim(inherited, inherited, own, past)
        return found

    async def converse(self, requests: list[Any]) -> list[tuple[int, list[Any]]]:
        """Send requests of one kind as team A; return the id and the answers, by page, of each."""
        if isinstance(requests[0], Hello):  # It is valid only once on a connection.
            self.wire = await self.connect(self.a.user, self.a.password, greets=False)
        operation = self.auth_server.member.serving.dispatcher.operations[type(requests[0])]
        # Those that keep their order when they are sent together.
        is_batched = isinstance(operation, Query | ListQuery) or (
            type(operation) is Change and operation.prepare_secrets is None
        )
        answered = []
        for batch in [requests] if is_batched else [[each] for each in requests]:
            first = self.wire.last_id + 1
            for id, answer in enumerate(await self.wire.ask_all(batch), first):
                pages = [answer]
                while pages[-1].get("next") and len(pages) < PAGES_MAX:
                    following = replace(batch[id - first], page=pages[-1]["next"])
                    pages.append(await self.wire.ask(following))
                answered.append((id, pages))
            if answer.get("refused") == "unauthenticated":
                await self.log_in()
        if is_error(await self.wire.ask(auth.AuthStatus())):
            await self.log_in()
        return answered

    async def log_in(self) -> None:
        """Give team A a new connection: a request may have ended its login."""
        self.wire = await self.connect(self.a.user, self.a.password)


def _activity(team: Team) -> list[Any]:
    place, value = (team.namespace, team.name(0)), team.value.encode()
    instance = replace(team.objects(0)["services"][0], instance="second")
    return [
        Put(team.candidate(0), value, team.lease(0)),
        Put(team.key(0), value, team.lease(0)),
        TopicPublish(*place, value),
        instance,
        SignalSend(*place, value),
    ]


class Pair:
    """Sends the same requests to both clusters, and collects the differences.

    Attributes:
        differences: A description of each request whose answers differ.
        outcomes: The error codes that each kind of request has got; ``ok`` for a result.
    """

    def __init__(self, rich: Cluster, bare: Cluster) -> None:
        self.clusters = rich, bare
        self.kinds = list(rich.auth_server.member.serving.dispatcher.operations)
        self.differences: list[str] = []
        self.outcomes: dict[type[Any], set[str]] = defaultdict(set)
        self._number = FEW

    def compare(self, label: str, rich: Any, bare: Any) -> None:
        """Note a difference between two answers, or a value of team B in one."""
        if rich != bare and (found := next(differences(masked(rich), masked(bare)), None)):
            self.differences.append(f"{label}\n  {found}")
        elif SECRET in repr(rich):
            self.differences.append(f"{label}\n  has a value of team B: {rich}")

    def aims(self, family: str = "") -> Iterator[tuple[str, list[Aim]]]:
        """Yield the description of each aim, and the aim for each cluster."""
        both = [cluster.aims(self.clusters[0].b_tokens, family) for cluster in self.clusters]
        for label in both[0]:
            yield label, [each[label] for each in both]

    def _requests(self, kind: type[Any]) -> Iterator[tuple[str, Any, Any]]:
        seen, password = set(), self.clusters[0].a.password
        for label, both in self.aims(family_of(kind)):
            made = zip(*(requests_of(kind, aim, password) for aim in both), strict=True)
            for (option, rich), (_, bare) in made:
                if repr(rich) not in seen:
                    seen.add(repr(rich))
                    yield f"{kind.__struct_config__.tag}, {label}, {option}: {rich}", rich, bare

    async def renew_targets(self, family: str) -> None:
        """Give team A new objects of one kind in both clusters."""
        self._number += 1
        await asyncio.gather(*(each.renew_target(self._number, family) for each in self.clusters))

    async def probe(self, kind: type[Any]) -> list[tuple[str, int, int]]:
        """Compare the answers to all requests of a kind; return the label and ids of each."""
        (rich, bare), sent = self.clusters, []
        if kind.is_change:
            await self.renew_targets(family_of(kind))
        labels, to_rich, to_bare = map(list, zip(*self._requests(kind), strict=True))
        answered = await asyncio.gather(rich.converse(to_rich), bare.converse(to_bare))
        for label, (rich_id, one), (bare_id, other) in zip(labels, *answered, strict=True):
            self.compare(label, one, other)
            self.outcomes[kind].add(one[0].get("refused", "ok"))
            sent.append((label, rich_id, bare_id))
        return sent

    async def probe_streams(self) -> None:
        """Open all streams, have both teams work, and compare what the streams have delivered."""
        rich, bare = self.clusters
        kinds = [kind for kind in self.kinds if issubclass(kind, StreamRequest)]
        streams = [stream for kind in kinds for stream in await self.probe(kind)]
        changes = [kind for kind in self.kinds if kind.is_change]
        await asyncio.gather(*(cluster.stir(changes) for cluster in self.clusters))

        def delivered() -> list[tuple[str, Any, Any]]:
            return [
                (f"items of {label}", _flat(rich.wire.items[one]), _flat(bare.wire.items[other]))
                for label, one, other in streams
            ]

        for cluster in self.clusters:
            await cluster.wire.ask(Ping())
        with contextlib.suppress(TimeoutError):  # The comparison says more.
            await until(
                lambda: all(masked(one) == masked(other) for _, one, other in delivered()),
                interval=0.05,
                deadline=5,
            )
        for label, one, other in delivered():
            self.compare(label, one, other)
        await rich.wire.perform([Cancel(id) for _, id, _ in streams])
        await bare.wire.perform([Cancel(id) for _, _, id in streams])


def _flat(items: list[Any]) -> list[Any]:
    """Undo what depends on timing: batches of messages, and reports of nothing but a revision."""
    singles = [each for item in items for each in item.get("messages", [item])]
    return [each for each in singles if list(each) != ["revision"]]


def _check_once(monitor: Monitor) -> None:
    """Look for problems now. On its timer, one cluster would find them before the other."""
    for scan in monitor._scans:
        scan._restart()
        scan.step()
        while scan._sweep.steps is not None:
            scan.step()
    now_ms = monitor._node.replica.now_ms
    monitor._deep_checked_ms = now_ms - DEEP_CHECK_MS
    monitor._check(now_ms)
    assert monitor.findings()


@contextlib.asynccontextmanager
async def pair(folder: Path, is_shared: bool) -> AsyncIterator[Pair]:
    """Run both clusters, with the teams in one namespace or in two."""
    async with contextlib.AsyncExitStack() as stack:
        clusters = []
        for is_rich in (True, False):
            auth_server = await stack.enter_async_context(
                guarded(folder / str(is_rich), domains=apis(), listen_peer_urls=FREE_PORT)
            )
            clusters.append(Cluster(auth_server, stack, is_shared, is_rich))
            monitor = auth_server.member.app.state.monitor
            auth_server.member.node.on_tick.remove(monitor._tick)
            await clusters[-1].fill()
            _check_once(monitor)
        yield Pair(*clusters)
