"""One member or three behind the same interface, so that a promise's test runs on both."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.api.reading import fresh
from coordinator.config import Config
from coordinator.node.node import Node
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.node.running import value
from tests.simulation.clock import VirtualLoop, end_loop
from tests.simulation.cluster import EPOCH_MS, Cluster, Host
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.stepped import SteppedMember
from tests.support.virtual import VirtualCluster
from tests.support.waiting import until


class OneMember(SteppedMember):
    """A member on its own, with its leader tasks."""

    def __init__(self) -> None:
        self._task_kinds: list[Callable[[Any], Any]] = []
        self.elapsed_ms = 0
        super().__init__()

    def start(self, *, campaigns: bool = True) -> None:
        """Start, with the leader tasks of a member that has just been elected."""
        super().start(campaigns=campaigns)
        self._leader_tasks = [kind(self) for kind in self._task_kinds]

    @property
    def term(self) -> int:
        return self.machine.term

    @property
    def keyspace(self) -> Any:
        return self.machine.keyspace

    def add_duty(self, kind: Callable[[Any], Any]) -> None:
        """Run a domain's leader task whenever time has passed."""
        self._task_kinds.append(kind)
        self._leader_tasks.append(kind(self))

    def advance(self, ms: int, *, settles: bool = True) -> None:
        """Let time pass."""
        super().advance(ms, settles=settles)
        self.elapsed_ms += ms
        for leader_task in self._leader_tasks:
            leader_task.tick()
            self.settle()

    def shift_clock(self, ms: int) -> None:
        """Let the wall clock jump."""
        self.wall_ms += ms

    def renew(self, *leases: int) -> list[int]:
        """Renew leases; return their TTLs."""
        ttls = [self.replica.clock.renew(lease, self.now_ms) for lease in leases]
        self.settle()
        return ttls


class ThreeMembers:
    """Three whole members in virtual time, with the interface of `OneMember`.

    Commands go to the members in turn, `machine` is the state of a member other than the one that
    took the last command, and `restart` replaces the leader.
    """

    def __init__(self, **settings: Any) -> None:
        self._loop = VirtualLoop()
        asyncio.set_event_loop(self._loop)
        self._cluster = Cluster(self._loop, random.Random(7), 3, snapshot_count=10_000)
        self._members = VirtualCluster(self._cluster)
        self._turn = 0
        self._is_fresh = False
        settings.setdefault("quota_backend_bytes", Config().quota_backend_bytes)
        for host in self._cluster.hosts:
            host.config = replace(host.config, **settings)
            host.pace, host.wall_offset_ms = 1.0, 0
        self._run(self._members.start())

    def _run(self, work: Awaitable[Any]) -> Any:
        self._is_fresh = False
        return self._loop.run_until_complete(work)

    @property
    def _nodes(self) -> list[Node]:
        return [self._members.node(number) for number in range(3)]

    @property
    def _leader(self) -> Host:
        leader = self._cluster.leader
        assert leader is not None
        return leader

    def _next_node(self) -> Node:
        self._turn += 1
        return self._members.node(self._turn % 3)

    def _reader(self) -> Node:
        node = self._members.node((self._turn + 1) % 3)
        if not self._is_fresh:
            self._run(fresh(node))
            self._is_fresh = True
        return node

    @property
    def machine(self) -> Machine:
        """The state that a linearizable read sees."""
        return self._reader().machine

    @property
    def now_ms(self) -> int:
        """The virtual time."""
        return int(self._loop.now * 1000)

    elapsed_ms = now_ms

    @property
    def wall_ms(self) -> int:
        """The leader's wall clock."""
        return EPOCH_MS + self.now_ms + self._leader.wall_offset_ms

    def value(self, key: bytes) -> bytes | None:
        """Read a user key."""
        return value(self._reader(), key)

    def execute(self, body: Any, **who: Any) -> Any:
        """Apply a command; return its result or raise its error."""
        return self._run(self._next_node().execute(body, **who)).result

    def refusal(self, body: Any, **who: Any) -> CoordinatorError:
        """Apply a command that must be rejected; return the error."""
        with pytest.raises(CoordinatorError) as refused:
            self.execute(body, **who)
        return refused.value

    def register(self, client: int) -> int:
        """Register a client."""
        self.execute(ClientRegister(client))
        return client

    def open_session(self, session: int, ttl_ms: int = 10_000) -> int:
        """Open a session."""
        self.execute(SessionOpen(ttl_ms, session))
        return session

    def grant(self, lease: int, ttl_ms: int = 10_000) -> int:
        """Grant a plain lease."""
        self.execute(LeaseGrant(ttl_ms, lease))
        return lease

    def renew(self, *leases: int) -> list[int]:
        """Renew leases; return their TTLs."""
        if not leases:
            return []
        answer = self._loop.create_future()
        self._loop.call_soon(self._next_node().keepalive, list(leases), answer.set_result)
        ttls: list[int] = self._run(answer)
        assert isinstance(ttls, list), ttls
        return ttls

    def upgrade(self) -> None:
        """Do nothing: the members have agreed on the newest format."""

    def add_duty(self, kind: Callable[[Any], Any]) -> None:
        """Do nothing: whole members run the leader tasks of all domains."""

    def advance(self, ms: int) -> None:
        """Let time pass."""
        self._run(asyncio.sleep(ms / 1000))

    def shift_clock(self, ms: int) -> None:
        """Let the leader's wall clock jump."""
        self._leader.wall_offset_ms += ms

    def restart(self, *, saves: bool = False) -> None:
        """Stop the leader in good order or cut its power; start it once another member leads."""
        host = self._leader
        if saves:
            self._run(host.stop())
        else:
            host.crash()
        self._run(self._members.until(lambda: self._cluster.leader is not None))
        host.boot()
        self._run(self._members.until(lambda: all(h.is_serving for h in self._cluster.hosts)))

    def check(self) -> None:
        """Check that no member has failed, and that all reach the same state."""
        self._run(self._members.until(lambda: len({n.machine.chain for n in self._nodes}) == 1))
        assert self._cluster.complaints == []

    def close(self) -> None:
        """End all members."""
        end_loop(self._loop, self._cluster.lives)
        self._cluster.let_go()


AnyMembers = OneMember | ThreeMembers


@contextmanager
def simulated(size: int, **settings: Any) -> Iterator[AnyMembers]:
    """Run one member, or three with these settings, in virtual time."""
    if size == 1:
        yield OneMember()
        return
    members = ThreeMembers(**settings)
    try:
        yield members
        members.check()
    finally:
        members.close()


@asynccontextmanager
async def serving(size: int, folder: Path, **settings: Any) -> AsyncIterator[list[Running]]:
    """Run one member or three that serve clients in this process; the leader comes last."""
    if size == 1:
        async with running(folder, domains=apis(), **settings) as member, asyncio.timeout(50):
            yield [member]
        return
    # A busy machine must not cause elections that the test does not expect.
    settings.setdefault("election_timeout", 1000)
    async with together(folder, apis(), **settings) as cluster, asyncio.timeout(50):
        members = list(cluster.members.values())
        await until(lambda: all(member.node.machine.format == FORMAT for member in members))
        yield sorted(members, key=lambda member: member.node.replica.is_leader)


def url_of(member: Running) -> str:
    """Return a member's client URL."""
    return member.url
