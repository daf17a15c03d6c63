"""Promises about time and clocks."""

from __future__ import annotations

import random

import pytest

from coordinator.node.housekeeping import STEADY_MS, HistoryRetention, Housekeeping
from coordinator.replica.clock import STEP_MS
from coordinator_sdk.protocol.kv import Compact, Put
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.tickets import EXPIRED, QUEUED
from tests.replica.member import Member
from tests.replica.test_clock import HOUR_MS, YEAR_MS, keep_writing, upgraded


def test_24_wall_clock_jumps_expire_nothing():
    """While the leader's wall clock jumps by years, back and forth, leases and places in a queue
    last exactly as long as they would."""
    rng, member = random.Random(5), Member()
    for session in (5, 6):
        member.open_session(session, 600_000)
    member.execute(LockAcquire("default", "l", 5, "me", "t5"))
    member.grant(9, 7000)
    member.execute(LockAcquire("default", "l", 6, "me", "t6", 7000))
    began_ms = member.now_ms
    while member.now_ms < began_ms + 10_000:
        member.wall_ms += rng.randrange(-YEAR_MS, YEAR_MS)
        member.advance(100)
        member.execute(Put(b"k", b"v"))
        age_ms = member.now_ms - began_ms
        state = member.execute(LockAcquire("default", "l", 6, "me", "t6", 7000)).state
        is_there = member.machine.keyspace.leases.get(9) is not None
        if age_ms < 7000:
            assert (state, is_there) == (QUEUED, True)
        elif age_ms > 8000:
            assert (state, is_there) == (EXPIRED, False)


@pytest.mark.parametrize("seed", range(5))
def test_25_a_clock_that_was_ahead_leaves_no_trace(seed: int):
    """However far and often the leader's clock is ahead for some minutes, the cluster's time is
    right again with the next write after it is, and no history has been compacted early."""
    rng, member = random.Random(seed), upgraded()
    housekeeping = Housekeeping(
        member.machine, HistoryRetention(HOUR_MS, 0, 0), member.machine.quota_bytes
    )
    written: dict[int, int] = {}

    def work(ms: int) -> None:
        for _ in range(ms // 20_000):
            keep_writing(member, 20_000, 20_000)
            written[member.machine.keyspace.revision] = member.now_ms
            for body, _ in housekeeping.due(member.now_ms):
                if isinstance(body, Compact):
                    gone = [at for revision, at in written.items() if revision < body.revision]
                    assert max(gone, default=0) <= member.now_ms - HOUR_MS

    work(600_000)
    for _ in range(3):
        ahead_ms = rng.choice((2000, 9000, 60_000, HOUR_MS, YEAR_MS))
        member.wall_ms += ahead_ms
        work(rng.randrange(20_000, STEADY_MS - 20_000))
        member.wall_ms -= ahead_ms
        keep_writing(member, 5000)
        assert abs(member.machine.clock_ms - member.wall_ms) <= STEP_MS
        work(600_000)
