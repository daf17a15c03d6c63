"""Promises about locks and elections."""

from __future__ import annotations

import asyncio
import random
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from coordinator_sdk import Client, RetryPolicy
from coordinator_sdk._connection.renewal import LeaseRenewals, margin
from coordinator_sdk.errors import Conflict, GuardFailed
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionCancel, ElectionResign
from coordinator_sdk.protocol.kv import Delete, Guard, Put, Txn
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockRelease,
    LockShare,
    LockTxn,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from coordinator_sdk.protocol.topics import TopicPublish
from tests.promises.figures import CLOCKS_DIFFER, SHORTEST_TTL
from tests.promises.members import AnyMembers, simulated
from tests.support import processes as chaos

NAME = ("default", "job")
TTL_MS = 4000
STOPPED_TTL = 8.0


class Queue:
    """A lock or an election with many contenders, who come and go at random.

    Attributes:
        wanted: The sessions that want it, in the order in which they asked.
    """

    def __init__(self, member: AnyMembers, kind: str, seed: int) -> None:
        self.kind = kind
        self.rng = random.Random(seed)
        self.member = member
        self.wanted: list[int] = []
        self._sessions = 0

    def ask(self, session: int) -> Any:
        """Ask for it, or how that stands: asking again changes nothing."""
        if self.kind == "locks":
            return self.member.execute(LockAcquire(*NAME, session, "me", f"t{session}"))
        return self.member.execute(ElectionCampaign(*NAME, session, "me", b"", f"t{session}"))

    def step(self) -> None:
        """Somebody comes, gives it back, gives up, ends its session or dies."""
        self.member.renew(*self.wanted)
        action = self.rng.choice(("come", "come", "give back", "give up", "end", "die"))
        if not self.wanted or action == "come":
            self._sessions += 1
            self.member.open_session(self._sessions, TTL_MS)
            self.ask(self._sessions)
            self.wanted.append(self._sessions)
            return
        is_lock = self.kind == "locks"
        gone = self.wanted[0] if action == "give back" else self.rng.choice(self.wanted)
        self.wanted.remove(gone)
        if action == "give back":
            release: Any = LockRelease if is_lock else ElectionResign
            self.member.execute(release(*NAME, gone, "me", self.ask(gone).token))
        elif action == "give up":
            cancel: Any = LockCancel if is_lock else ElectionCancel
            self.member.execute(cancel(*NAME, f"t{gone}"))
        elif action == "end":
            self.member.execute(SessionClose(gone))
        else:
            for _ in range(5):
                self.member.renew(*(s for s in range(1, self._sessions + 1) if s != gone))
                self.member.advance(TTL_MS // 4)


def passes(queue: Queue, token: int, session: int) -> bool:
    """Return whether a write guarded by a grant is accepted."""
    guard = Guard(queue.kind, *NAME, token, session, "me")
    bodies = (
        Put(b"k", b"v", guard=guard),
        Delete(b"other", guard=guard),
        Txn(success=[Put(b"k", b"v")], guard=guard),
        TopicPublish("default", "t", b"x", guard=guard),
    )
    try:
        queue.member.execute(queue.rng.choice(bodies))
    except GuardFailed:
        return False
    return True


@pytest.mark.parametrize("kind", ["locks", "elections"])
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.guarantee("fencing")
def test_only_the_current_fencing_token_is_live(member: AnyMembers, kind: str, seed: int):
    """Whatever holders do, tokens grow, and only the current holder's token lets a write through,
    also after restarts."""
    queue, grants = Queue(member, kind, seed), [(0, 0)]
    for number in range(60):
        queue.step()
        if number % 20 == 19:
            queue.member.restart(saves=number % 40 == 39)
        if not queue.wanted:
            assert not passes(queue, *grants[-1])
            continue
        holder = queue.wanted[0]
        token = queue.ask(holder).token
        if (token, holder) != grants[-1]:
            assert token > grants[-1][0]
            grants.append((token, holder))
        assert passes(queue, token, holder)
        for old in queue.rng.sample(grants[:-1], min(5, len(grants) - 1)):
            assert not passes(queue, *old)
        assert not passes(queue, token, holder + 1)
    assert len(grants) > 8


@pytest.mark.parametrize("kind", ["locks", "elections"])
@pytest.mark.parametrize("seed", [3, 4])
@pytest.mark.guarantee("fair-queues")
def test_locks_are_granted_in_request_order(member: AnyMembers, kind: str, seed: int):
    """Through releases, withdrawals and deaths anywhere in the queue, the first remaining contender
    holds it, and the others wait in the order in which they asked."""
    queue = Queue(member, kind, seed)
    for _ in range(60):
        queue.step()
        states = [queue.ask(session) for session in queue.wanted]
        assert [state.state for state in states[:1]] == [GRANTED] * len(states[:1])
        assert [state.state for state in states[1:]] == [QUEUED] * len(states[1:])
        assert [state.position for state in states] == list(range(len(states)))


class Readers(Queue):
    """A lock with many contenders, most of which want it shared.

    Attributes:
        sharing: The sessions that share it, or would.
    """

    def __init__(self, member: AnyMembers, seed: int) -> None:
        super().__init__(member, "locks", seed)
        self.sharing: set[int] = set()
        self._asked: set[int] = set()

    def ask(self, session: int) -> Any:
        """Ask for it, or how that stands."""
        prefers_sharing = session not in self.wanted and self.rng.random() < 0.7
        if prefers_sharing and session not in self._asked:  # A retry must keep its mode.
            self.sharing.add(session)
        self._asked.add(session)
        is_shared = session in self.sharing
        return self.member.execute(
            LockAcquire(*NAME, session, "me", f"t{session}", shared=is_shared)
        )

    def expected(self) -> list[int]:
        """Those who have to hold it: the first alone, or all who share up to who does not."""
        alone = [place for place, who in enumerate(self.wanted) if who not in self.sharing]
        return self.wanted[: max(alone[0], 1)] if alone else self.wanted[:]


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.guarantee("fencing")
def test_a_lock_is_either_exclusive_or_shared(member: AnyMembers, seed: int):
    """The lock has either one exclusive holder or only shared ones, and only holders can write. A
    downgrade admits the shared waiters, and ends the old token."""
    queue, tokens, most = Readers(member, seed), dict[int, int](), 0
    for number in range(60):
        queue.step()
        if number % 20 == 19:
            queue.member.restart(saves=number % 40 == 39)
        first = queue.wanted[0] if queue.wanted else 0
        if first and first not in queue.sharing and queue.rng.random() < 0.5:
            token = queue.ask(first).token
            shared = queue.member.execute(LockShare(*NAME, first, "me", token))
            queue.sharing.add(first)
            assert shared.token > token
            assert not passes(queue, token, first)
        holders = queue.expected()
        states = {session: queue.ask(session) for session in queue.wanted}
        assert [who for who, state in states.items() if state.state == GRANTED] == holders
        tokens |= {session: states[session].token for session in holders}
        for session in queue.rng.sample(sorted(tokens), min(4, len(tokens))):
            assert passes(queue, tokens[session], session) == (session in holders)
        most = max(most, len(holders))
    assert most > 2


@pytest.mark.parametrize("seed", [5, 6])
@pytest.mark.guarantee("fencing")
def test_a_transaction_takes_only_a_free_lock(member: AnyMembers, seed: int):
    """A transaction under a lock runs in one step exactly when the lock has no holder of either
    kind."""
    queue, made = Readers(member, seed), 0
    request = LockTxn(*NAME, Txn(success=[Put(b"k", b"v")]))
    for _ in range(60):
        queue.step()
        before = queue.member.machine.keyspace.revision
        if queue.wanted:
            assert type(queue.member.refusal(request)) is Conflict
        else:
            made += 1
            assert queue.member.execute(request).revision == before + 1
    assert 3 < made < 57, "both cases occurred"


@pytest.mark.parametrize("seed", [3, 4])
@pytest.mark.guarantee("fair-queues")
def test_readers_do_not_overtake_a_writer(member: AnyMembers, seed: int):
    """Readers that come after a writer wait behind it, and are granted together after it."""
    queue, waiting_readers = Readers(member, seed), 0
    for _ in range(60):
        queue.step()
        waiting = queue.wanted[len(queue.expected()) :]
        states = [queue.ask(session) for session in waiting]
        assert [state.position for state in states] == list(range(1, len(waiting) + 1))
        waiting_readers += len(queue.sharing.intersection(waiting))
    assert waiting_readers


@settings(
    max_examples=40, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
@given(st.integers(1000, 8000), st.randoms(use_true_random=False))
@pytest.mark.guarantee("loss-notification")
def test_a_holder_notices_its_loss_before_the_next_grant(
    size: int, ttl_ms: int, chance: random.Random
):
    """However long renewals and their responses take, and although the holder's clock is slower by
    a twentieth, it stops trusting its lock before the cluster can grant it to the next."""
    with simulated(size) as member:
        check_loss_is_noticed(member, ttl_ms, chance)


def check_loss_is_noticed(member: AnyMembers, ttl_ms: int, chance: random.Random) -> None:
    """Renew a lock with delays, then let it expire while another session waits for it."""
    renewals = LeaseRenewals()

    def client_now() -> float:
        return member.now_ms * (1 - CLOCKS_DIFFER) / 1000

    sent_at = client_now()
    member.advance(chance.randrange(0, ttl_ms // 4))
    member.open_session(1, ttl_ms)
    member.execute(LockAcquire(*NAME, 1, "me", "t1"))
    member.open_session(2, 100 * ttl_ms)
    member.execute(LockAcquire(*NAME, 2, "me", "t2"))
    lock = renewals.add(1, ttl_ms / 1000, sent_at, lambda renewal: None)
    for _ in range(chance.randrange(4)):
        member.advance(chance.randrange(0, ttl_ms // 3))
        sent_at = client_now()
        member.advance(chance.randrange(0, ttl_ms // 3))
        ttls = member.renew(1)
        if chance.random() < 0.7:
            member.advance(chance.randrange(0, ttl_ms // 3))
            renewals.answered([1], ttls, sent_at)
    while member.execute(LockAcquire(*NAME, 2, "me", "t2")).state == QUEUED:
        member.advance(100)
    assert not lock.trusted(client_now())


@settings(max_examples=60)
@given(st.floats(SHORTEST_TTL, 60), st.floats(0, 1), st.randoms(use_true_random=False))
@pytest.mark.guarantee("short-outages")
def test_a_short_outage_costs_no_lock(ttl: float, phase: float, chance: random.Random):
    """If the cluster is unreachable for a third of the TTL, from any moment, the client retries
    while it still trusts its lock."""
    renewals, policy = LeaseRenewals(), RetryPolicy()
    lock = renewals.add(1, ttl, 0.0, lambda renewal: None)
    begins = phase * ttl / 3  # Renewals are due that often.
    renewals.suspend()
    at, tries = begins, 0
    while at < begins + ttl / 3:
        tries += 1
        at += max(policy.pause(tries, chance.random, renewals.longest_pause(at)), 0.01)
    assert lock.trusted(at)
    assert lock.deadline - at >= margin(ttl) / 4


@pytest.mark.process
@pytest.mark.timeout(180)
@pytest.mark.parametrize("leads", [pytest.param(False, marks=pytest.mark.slow), True])
@pytest.mark.guarantee("short-outages")
@pytest.mark.production
async def test_a_member_that_stops_answering_costs_no_lock(tmp_path: Path, leads: bool):
    """Clients whose member is stopped, leader or not, keep what they hold for twice the TTL."""
    async with chaos.running(tmp_path) as cluster, AsyncExitStack() as stack:
        leader = await chaos.leader_of(cluster)
        others = [member for member in cluster.members if member is not leader]
        lost, *rest = [leader, *others] if leads else [*others, leader]
        held = []
        for number in range(5):
            client = Client(lost.url, *(member.url for member in rest))
            await stack.enter_async_context(client)
            held.append(await client.locks.lock(f"l{number}", ttl=STOPPED_TTL).acquire())
            assert client.endpoint == lost.url
        lost.pause()
        watched = [asyncio.create_task(lock.lost.wait()) for lock in held]
        done, _ = await asyncio.wait(
            watched, timeout=2 * STOPPED_TTL, return_when=asyncio.FIRST_COMPLETED
        )
        for task in watched:
            task.cancel()
        lost.resume()
        assert not done, [lock.reason_lost for lock in held]
