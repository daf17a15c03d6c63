"""The network trips and syncs that each kind of request waits for, counted in virtual time.

Computing takes no virtual time, and a trip takes ten times as long as a sync. So the duration of a
request gives both counts, and any wait for a timer shows as a wrong count.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

import pytest

from coordinator.api.reading import fresh
from coordinator.node.node import Node
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.wire import systemkey
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import FROM_KEY, Put, Watch
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from tests.simulation.disk import DelayedLog, Disk
from tests.support.virtual import VirtualCluster, play

SYNC_SECONDS = 0.0001
SYNCS_PER_TRIP = 10
SESSION = 5
ROUNDS = 4
"""Requests follow each other closely, because only then may a leader hold back a commit."""

LEADER, FOLLOWER, OTHER_FOLLOWER = range(3)


class Waits(NamedTuple):
    """The one-way trips between members, and the syncs, that happen one after another."""

    trips: float
    syncs: float


COMMITS = [(LEADER, Waits(2, 1)), (FOLLOWER, Waits(4, 1))]
"""The caller's member, and the waits until it has the response to a change."""
NOTIFICATIONS = [
    (LEADER, LEADER, Waits(2, 1)),
    (LEADER, FOLLOWER, Waits(3, 1)),
    (FOLLOWER, LEADER, Waits(3, 1)),
    (FOLLOWER, FOLLOWER, Waits(4, 1)),
    (FOLLOWER, OTHER_FOLLOWER, Waits(4, 1)),
]
"""The caller's member, the observer's member, and the waits until the observer sees a change."""


@pytest.fixture(autouse=True)
def _steady_disks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Disk, "draw_latency", lambda self, syncs=1: SYNC_SECONDS)
    monkeypatch.setattr(DelayedLog, "write_now", lambda self, batch: False)


def trace(scene: Callable[[list[Node]], Awaitable[None]]) -> None:
    """Run a scene with a session on three members, of which the leader comes first."""

    async def prepared(members: VirtualCluster) -> None:
        members.cluster.switchboard.latency = lambda source, target: SYNCS_PER_TRIP * SYNC_SECONDS
        await asyncio.sleep(1)
        await members.leader().execute(SessionOpen(60_000, SESSION))
        await scene([members.leader(), *members.followers()])

    play(prepared)


async def waits_of(work: Awaitable[Any]) -> Waits:
    """Return what some work waits for."""
    now = asyncio.get_running_loop().time
    began = now()
    await work
    return Waits(*divmod(round((now() - began) / SYNC_SECONDS, 1), SYNCS_PER_TRIP))


class Observer(asyncio.Event):
    """Is set by a watch, or as the listener of a key."""

    def key_changed(self, *_: object) -> None:
        self.set()

    async def waits_for(self, caller: Node, change: Any) -> Waits:
        """Make a change, and return the waits until this observer is notified."""
        self.clear()
        response = asyncio.ensure_future(caller.execute(change))
        waits = await waits_of(self.wait())
        await response
        return waits


@pytest.mark.medium
@pytest.mark.parametrize(("caller", "expected"), COMMITS)
def test_a_change_waits_for_one_round_of_replication(caller: int, expected: Waits):
    """The leader syncs while it replicates, and a follower adds only its own round trip."""

    async def scene(nodes: list[Node]) -> None:
        node = nodes[caller]
        for session in range(10, 10 + ROUNDS):
            for change in (
                Put(b"key", b"value"),
                ClientRegister(session),
                SessionOpen(60_000, session),
                LockAcquire("default", "l", session, "me", f"t{session}"),
            ):
                assert await waits_of(node.execute(change)) == expected
            release = LockRelease("default", "l", session, "me", node.revision)
            assert await waits_of(node.execute(release)) == expected

    trace(scene)


@pytest.mark.medium
@pytest.mark.parametrize(("caller", "watcher", "expected"), NOTIFICATIONS)
def test_a_watcher_waits_for_no_timer(caller: int, watcher: int, expected: Waits):
    """A put, a registration and a message reach a watcher as soon as its member can know."""

    async def scene(nodes: list[Node]) -> None:
        await fresh(nodes[watcher])
        observer = Observer()
        for space in (USER, SYSTEM):
            everything = Watch(FROM_KEY, range_end=FROM_KEY, space=space)
            nodes[watcher].hub.watch_local(everything, observer.key_changed)
        for number in range(ROUNDS):
            for change in (
                Put(b"key", b"value"),
                ServiceRegister("default", "api", SESSION, f"instance{number}"),
                TopicPublish("default", "orders", b"payload"),
            ):
                assert await observer.waits_for(nodes[caller], change) == expected

    trace(scene)


@pytest.mark.medium
@pytest.mark.parametrize(("holder", "waiter", "expected"), NOTIFICATIONS)
def test_a_hand_over_waits_for_no_timer(holder: int, waiter: int, expected: Waits):
    """The next waiter has the lock as soon as its member can know of the release."""

    async def scene(nodes: list[Node]) -> None:
        observer = Observer()
        for number in range(ROUNDS):
            name = f"lock{number}"
            held = await nodes[holder].execute(LockAcquire("default", name, SESSION, "a", "ta"))
            await nodes[waiter].execute(LockAcquire("default", name, SESSION, "b", "tb"))
            ticket = systemkey.pack("default", "locks", "ticket", name, "tb")
            assert nodes[waiter].keyspace.get(SYSTEM, ticket) is not None
            nodes[waiter].hub.listeners.add(ticket, observer)
            release = LockRelease("default", name, SESSION, "a", held.result.token)
            assert await observer.waits_for(nodes[holder], release) == expected
            nodes[waiter].hub.listeners.remove(observer)

    trace(scene)


@pytest.mark.medium
@pytest.mark.parametrize("reader", [LEADER, FOLLOWER])
def test_a_read_waits_for_one_round_trip(reader: int):
    """A linearizable read waits neither for a tick nor for a commit that is held back."""

    async def scene(nodes: list[Node]) -> None:
        for _ in range(ROUNDS):
            await nodes[LEADER].execute(Put(b"key", b"value"))
            assert await waits_of(fresh(nodes[reader])) == Waits(2, 0)
            assert nodes[reader].revision == nodes[LEADER].revision

    trace(scene)


def test_idle_followers_learn_of_a_commit_with_the_next_entries():
    """Followers at which nobody waits are sent no extra frame during consecutive writes."""

    async def scene(nodes: list[Node]) -> None:
        for _ in range(ROUNDS):
            await nodes[LEADER].execute(Put(b"key", b"value"))
        await asyncio.sleep(SYNC_SECONDS)
        assert len(nodes[LEADER].cluster._outbox.commits) == 2

    trace(scene)
