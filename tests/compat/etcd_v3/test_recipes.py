"""v3lock and v3election: etcd's recipes on user keys."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from coordinator.compat.etcd_v3.services import recipes
from coordinator_sdk.errors import NoLeader, PermissionDenied
from coordinator_sdk.protocol.kv import Event, Watch, prefix_end
from tests.compat.etcd_v3.client import Grpc, Refused, connected
from tests.support.member import Running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

KV = "/etcdserverpb.KV/"
LOCK = "/v3lockpb.Lock/"
ELECTION = "/v3electionpb.Election/"


async def lease(grpc: Grpc, number: int, ttl: int = 60) -> int:
    """Grant a lease."""
    answer = await grpc.call("/etcdserverpb.Lease/LeaseGrant", ID=number, TTL=ttl)
    return int(answer.ID)


async def keys(grpc: Grpc, prefix: bytes) -> list[bytes]:
    """List the keys of a prefix in the order in which they were made."""
    found = await grpc.call(
        f"{KV}Range", key=prefix, range_end=prefix_end(prefix), sort_target=2, sort_order=1
    )
    return [kv.key for kv in found.kvs]


async def queued(grpc: Grpc, prefix: bytes, count: int) -> None:
    """Wait until so many stand in a queue."""
    while len(await keys(grpc, prefix)) != count:
        pass


async def test_a_lock_is_granted_in_request_order(grpc: Grpc) -> None:
    """The first caller holds the lock; its unlock grants it to the next."""
    first, second = await lease(grpc, 0xA1), await lease(grpc, 0xA2)
    held = await grpc.call(f"{LOCK}Lock", name=b"lock", lease=first)
    assert held.key == b"lock/a1"
    waiting = asyncio.ensure_future(grpc.call(f"{LOCK}Lock", name=b"lock", lease=second))
    await queued(grpc, b"lock/", 2)
    assert not waiting.done()
    again = await grpc.call(f"{LOCK}Lock", name=b"lock", lease=first)
    assert again.key == held.key
    unlocked = await grpc.call(f"{LOCK}Unlock", key=held.key)
    answer = await waiting
    assert answer.key == b"lock/a2"
    assert answer.header.revision >= unlocked.header.revision


async def test_a_lock_without_a_lease_creates_one(grpc: Grpc) -> None:
    """Lease 0 creates a lease of 60 seconds, which is kept."""
    answer = await grpc.call(f"{LOCK}Lock", name=b"own")
    number = int(answer.key.rpartition(b"/")[2], 16)
    result = await grpc.call("/etcdserverpb.Lease/LeaseTimeToLive", ID=number)
    assert result.grantedTTL == 60


async def test_a_cancelled_waiter_leaves_the_queue(grpc: Grpc, member: Running) -> None:
    """The key of a waiter whose call ends is deleted."""
    await grpc.call(f"{LOCK}Lock", name=b"given", lease=await lease(grpc, 0xB1))
    async with connected(member.port) as other:
        number = await lease(grpc, 0xB2)
        waiting = asyncio.ensure_future(other.call(f"{LOCK}Lock", name=b"given", lease=number))
        await queued(grpc, b"given/", 2)
    with pytest.raises(Refused):
        await waiting
    await queued(grpc, b"given/", 1)


async def test_a_waiter_whose_lease_ends_gets_an_error(grpc: Grpc) -> None:
    """A waiter that loses its key does not get the lock."""
    await grpc.call(f"{LOCK}Lock", name=b"ended", lease=await lease(grpc, 0xC1))
    number = await lease(grpc, 0xC2)
    waiting = asyncio.ensure_future(grpc.call(f"{LOCK}Lock", name=b"ended", lease=number))
    await queued(grpc, b"ended/", 2)
    await grpc.call("/etcdserverpb.Lease/LeaseRevoke", ID=0xC2)
    await grpc.call(f"{LOCK}Unlock", key=b"ended/c1")
    with pytest.raises(Refused, match="2: mutex: session is expired"):
        await waiting


async def test_unknown_leases_get_no_lock(grpc: Grpc) -> None:
    """An unknown lease is rejected with etcd's message; so is an empty key."""
    for path in (f"{LOCK}Lock", f"{ELECTION}Campaign"):
        with pytest.raises(Refused, match="5: etcdserver: requested lease not found"):
            await grpc.call(path, name=b"unknown", lease=0xDEAD)
    with pytest.raises(Refused, match="3: etcdserver: key is not provided"):
        await grpc.call(f"{LOCK}Unlock")


@pytest.mark.medium
async def test_an_election_has_one_leader_at_a_time(grpc: Grpc) -> None:
    """Campaign, proclaim, leader and resign follow etcd's recipe."""
    first, second = await lease(grpc, 0xE1), await lease(grpc, 0xE2)
    with pytest.raises(Refused, match="2: election: no leader"):
        await grpc.call(f"{ELECTION}Leader", name=b"vote")
    won = await grpc.call(f"{ELECTION}Campaign", name=b"vote", lease=first, value=b"one")
    leader = won.leader
    assert (leader.name, leader.key, leader.lease) == (b"vote", b"vote/e1", first)
    waiting = asyncio.ensure_future(
        grpc.call(f"{ELECTION}Campaign", name=b"vote", lease=second, value=b"two")
    )
    await queued(grpc, b"vote/", 2)
    await grpc.call(f"{ELECTION}Proclaim", leader=leader, value=b"more")
    answer = await grpc.call(f"{ELECTION}Leader", name=b"vote")
    assert (answer.kv.value, answer.kv.create_revision) == (b"more", leader.rev)
    await grpc.call(f"{ELECTION}Resign", leader=leader)
    assert (await waiting).leader.key == b"vote/e2"
    with pytest.raises(Refused, match="2: election: not leader"):
        await grpc.call(f"{ELECTION}Proclaim", leader=leader, value=b"late")


@pytest.mark.medium
async def test_leaders_are_observed(grpc: Grpc, member: Running) -> None:
    """Observe reports each leader and each proclamation, including those of later leaders."""
    stream = grpc.stream(f"{ELECTION}Observe")
    stream.send(name=b"seen", last=True)
    hub = member.node.hub
    before = len(hub)
    await until(lambda: len(hub) > before)

    async def heard() -> Any:
        kv = (await stream.receive()).kv
        return kv.key, kv.value

    one = await grpc.call(
        f"{ELECTION}Campaign", name=b"seen", lease=await lease(grpc, 0xF1), value=b"1"
    )
    assert await heard() == (b"seen/f1", b"1")
    await grpc.call(f"{ELECTION}Proclaim", leader=one.leader, value=b"2")
    assert await heard() == (b"seen/f1", b"2")
    waiting = asyncio.ensure_future(
        grpc.call(f"{ELECTION}Campaign", name=b"seen", lease=await lease(grpc, 0xF2), value=b"3")
    )
    await queued(grpc, b"seen/", 2)
    await grpc.call(f"{ELECTION}Resign", leader=one.leader)
    assert (await waiting).leader.key == b"seen/f2"
    assert await heard() == (b"seen/f2", b"3")
    stream.reset()
    await until(lambda: len(hub) <= before)


async def test_a_queued_call_that_loses_the_leader_has_an_unknown_outcome(
    member: Running, grpc: Grpc, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its key has been written, and a member without a leader cannot delete it."""
    number = await lease(grpc, 0xF0F1)
    monkeypatch.setattr(member.node, "read", lambda done, **options: done(NoLeader("no leader")))
    with pytest.raises(Refused, match="14: etcdserver: request timed out"):
        await grpc.call(f"{LOCK}Lock", name=b"leaderless", lease=number)


class Observed:
    """An election whose observer pauses before each watch, so that it can be made to lag.

    Attributes:
        reads: How often the observer has read the leader.
    """

    def __init__(self, grpc: Grpc, name: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
        self.reads = 0
        self._grpc = grpc
        self._name = name
        self._prefix = name + b"/"
        self._paused: asyncio.Queue[None] = asyncio.Queue()
        self._permits = asyncio.Semaphore(0)
        ask, next_events = recipes.Recipe.ask, recipes.Recipe.next_events

        async def counted(recipe: recipes.Recipe, op: Any) -> Any:
            self.reads += 1
            return await ask(recipe, op)

        async def paused(recipe: recipes.Recipe, op: Watch) -> list[Event]:
            self._paused.put_nowait(None)
            await self._permits.acquire()
            return await next_events(recipe, op)

        monkeypatch.setattr(recipes.Recipe, "ask", counted)
        monkeypatch.setattr(recipes.Recipe, "next_events", paused)

    async def start(self) -> None:
        """Open the stream, and wait for the observer's first pause."""
        self._stream = self._grpc.stream(f"{ELECTION}Observe")
        self._stream.send(name=self._name, last=True)
        await self._paused.get()

    def resume(self) -> None:
        """Allow one watch."""
        self._permits.release()

    async def advance(self) -> None:
        """Allow one watch, and wait for the next pause."""
        self.resume()
        await self._paused.get()

    async def put(self, key: bytes, value: bytes = b"") -> int:
        """Write a candidate's key; return the revision."""
        answer = await self._grpc.call(f"{KV}Put", key=self._prefix + key, value=value)
        return int(answer.header.revision)

    async def delete(self, key: bytes) -> int:
        """Delete a candidate's key; return the revision."""
        answer = await self._grpc.call(f"{KV}DeleteRange", key=self._prefix + key)
        return int(answer.header.revision)

    async def heard(self) -> tuple[bytes, bytes, int]:
        """Return the candidate, the value and the header's revision of the next response."""
        answer = await self._stream.receive()
        return answer.kv.key.removeprefix(self._prefix), answer.kv.value, answer.header.revision


@pytest.fixture
def election(
    grpc: Grpc, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Observed:
    """An election that is named after the test."""
    return Observed(grpc, request.node.name.encode(), monkeypatch)


async def test_an_observer_starts_with_the_oldest_key(election: Observed) -> None:
    """It gets the current value, with the revision of the read."""
    await election.put(b"z", b"1")
    await election.put(b"z", b"2")
    revision = await election.put(b"a")
    await election.start()
    assert await election.heard() == (b"z", b"2", revision)


async def test_an_observer_gets_nothing_without_a_leader(election: Observed) -> None:
    """That holds at the start, after a leader that it missed, and after one that it reported."""
    await election.start()
    await election.put(b"a", b"missed")
    for value in (b"1", b"2"):
        await election.delete(b"a")
        await election.advance()
        revision = await election.put(b"a", value)
        await election.advance()
        assert await election.heard() == (b"a", value, revision)


async def test_a_lagging_observer_gets_every_put_and_then_the_successor(election: Observed) -> None:
    """The successor's key is older than those puts, and the former leader has queued again."""
    await election.put(b"a")
    await election.put(b"b")
    await election.start()
    await election.heard()
    puts = [(b"a", value, await election.put(b"a", value)) for value in (b"1", b"1", b"2")]
    await election.delete(b"a")
    revision = await election.put(b"a", b"waiting")
    await election.advance()
    assert [await election.heard() for _ in range(4)] == [*puts, (b"b", b"", revision)]


async def test_waiting_candidates_cost_an_observer_nothing(election: Observed) -> None:
    """Their changes cause neither a response nor a read."""
    await election.put(b"a")
    await election.start()
    await election.heard()
    election.resume()
    await election.put(b"b")
    await election.put(b"b", b"changed")
    await election.delete(b"b")
    revision = await election.put(b"a", b"1")
    assert (await election.heard(), election.reads) == ((b"a", b"1", revision), 1)


@pytest.mark.parametrize("has_changed", [False, True])
async def test_an_observer_continues_after_a_compaction(
    election: Observed, grpc: Grpc, has_changed: bool
) -> None:
    """It gets the current leader, unless it has that version already."""
    await election.put(b"a")
    await election.start()
    await election.heard()
    await election.put(b"a", b"1")
    await election.advance()
    await election.heard()
    await election.put(b"a" if has_changed else b"b", b"2")
    revision = await election.put(b"b")
    await grpc.call(f"{KV}Compact", revision=revision)
    await election.advance()
    assert election.reads == 2
    if has_changed:
        assert await election.heard() == (b"a", b"2", revision)
    election.resume()
    revision = await election.put(b"a", b"3")
    assert await election.heard() == (b"a", b"3", revision)


async def test_the_watches_of_an_observer_are_authorized(
    election: Observed, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A refused watch ends the call."""

    def refuse(*args: object) -> None:
        raise PermissionDenied("permission denied")

    await election.start()
    monkeypatch.setattr(recipes, "authorize", refuse)
    election.resume()
    with pytest.raises(Refused, match="permission denied"):
        await election.heard()
