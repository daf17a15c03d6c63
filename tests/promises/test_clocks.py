"""Promises about time and clocks."""

from __future__ import annotations

import random

import pytest

from coordinator.api.reading import NowView
from coordinator.node.housekeeping import Housekeeping
from coordinator.recipes.latches import model as latches
from coordinator.replica.expiry.deadlines import GRACE_MS
from coordinator.state.machine.clock import STEP_MS
from coordinator_sdk.protocol.kv import Compact, Put
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.tickets import EXPIRED, QUEUED
from tests.promises.members import AnyMembers, simulated
from tests.replica.durations import HOUR_MS, YEAR_MS, keep_writing
from tests.support.retention import retention
from tests.support.stepped import SteppedMember

pytestmark = pytest.mark.medium


@pytest.mark.guarantee("wall-clock-independence")
def test_wall_clock_jumps_expire_nothing(member: AnyMembers):
    """While the leader's wall clock jumps by years, back and forth, leases and places in a queue
    last exactly as long as they would."""
    rng = random.Random(5)
    for session in (5, 6):
        member.open_session(session, 600_000)
    member.execute(LockAcquire("default", "l", 5, "me", "t5"))
    began_ms, checked = member.now_ms, set()
    member.grant(9, 7000)
    member.execute(LockAcquire("default", "l", 6, "me", "t6", 7000))
    while member.now_ms < began_ms + 10_000:
        member.shift_clock(rng.randrange(-YEAR_MS, YEAR_MS))
        member.advance(100)
        member.execute(Put(b"k", b"v"))
        state = member.execute(LockAcquire("default", "l", 6, "me", "t6", 7000)).state
        is_there = member.machine.keyspace.leases.get(9) is not None
        age_ms = member.now_ms - began_ms
        checked.add(state)
        if age_ms < 7000:
            assert (state, is_there) == (QUEUED, True)
        elif age_ms > 8000:
            assert (state, is_there) == (EXPIRED, False)
    assert checked == {QUEUED, EXPIRED}


@pytest.mark.guarantee("wall-clock-independence")
@pytest.mark.guarantee("retention-across-restarts")
def test_retention_continues_under_new_leaders_with_wrong_clocks(member: AnyMembers):
    """Whether the clocks of successive leaders are far ahead, far behind or stepping, a latch
    expires after its time and not before, and a longer session survives."""
    kept_ms, began_ms = 3 * GRACE_MS, member.now_ms
    member.open_session(5, 2 * GRACE_MS)
    member.execute(LatchArrive("default", "l", "me", 2, expire_after_ms=kept_ms))
    for wrong_ms in (YEAR_MS, -3 * YEAR_MS, 9 * YEAR_MS, YEAR_MS):
        member.restart()
        for step_ms in (wrong_ms, HOUR_MS):
            member.shift_clock(step_ms)
            member.execute(Put(b"k", b"v"))
            member.advance(GRACE_MS // 2 + 1000)
            latch = latches.find(NowView(member.machine.keyspace), "default", "l")
            assert latch.count or member.now_ms >= began_ms + kept_ms
        assert member.machine.keyspace.leases.get(5) is not None
    assert not latch.count


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.guarantee("clock-correction")
def test_a_clock_that_was_ahead_leaves_no_trace(seed: int):
    """However far and often the leader's clock is ahead for a while, the cluster's time is
    right again with the next write after it is, and no history has been compacted early."""
    rng, member = random.Random(seed), SteppedMember()
    housekeeping = Housekeeping(
        member.machine, retention(HOUR_MS, 0, 0, quota=member.machine.quota_bytes)
    )
    written: dict[int, int] = {}
    compacted: list[int] = []

    def work(ms: int) -> None:
        for _ in range(ms // 20_000):
            keep_writing(member, 20_000, 20_000)
            written[member.machine.keyspace.revision] = member.now_ms
            for body, _ in housekeeping.due(member.now_ms):
                if isinstance(body, Compact):
                    gone = [at for revision, at in written.items() if revision < body.revision]
                    assert max(gone, default=0) <= member.now_ms - HOUR_MS
                    compacted.extend(gone)

    work(600_000)
    for _ in range(3):
        ahead_ms = rng.choice((2000, 9000, 60_000, HOUR_MS, YEAR_MS))
        member.wall_ms += ahead_ms
        work(rng.randrange(20_000, HOUR_MS // 2))
        member.wall_ms -= ahead_ms
        keep_writing(member, 5000)
        assert abs(member.machine.clock_ms - member.wall_ms) <= STEP_MS
        work(600_000)
    while not compacted:  # Only a compaction shows whether it comes too early.
        work(60_000)


@pytest.mark.guarantee("clock-correction")
def test_a_leader_with_a_wrong_clock_leaves_no_trace_on_the_others():
    """After a leader whose clock was a year ahead is replaced, the other members stamp changes
    correctly, and have compacted nothing."""
    with simulated(3, auto_compaction_retention="1h") as member:

        def work(seconds: int) -> None:
            for _ in range(seconds // 5):
                member.advance(5000)
                member.execute(Put(b"k", b"v"))

        work(10)
        correct_ms = member.wall_ms
        member.shift_clock(YEAR_MS)
        work(90)
        assert member.machine.clock_ms > correct_ms + YEAR_MS
        member.restart()
        for _ in range(3):
            work(5)
            assert abs(member.machine.clock_ms - member.wall_ms) <= STEP_MS
            assert member.machine.clock_ms < correct_ms + HOUR_MS
            assert member.machine.keyspace.compact_revision == 0
