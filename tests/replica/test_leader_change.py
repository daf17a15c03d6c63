"""A leader change does bounded work at each step, and every deadline is right in between."""

import sys
from functools import partial
from unittest.mock import Mock

import pytest

from coordinator.engines.shared.core.clocks import LOST_MS, SharedClock
from coordinator.replica.expiry.deadlines import CHECK_MS, GRACE_MS, SLICE_MAX, LeaderClock
from coordinator.state.keyspace.leases import PLAIN
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.timers import TimerRecord
from coordinator.wire.command import LeaseExpire, TimerFire
from coordinator_sdk.protocol.kv import LeaseRevoke, Put, Txn
from tests.replica.durations import HOUR_MS
from tests.support.stepped import TICK_MS, SteppedMember
from tests.support.steps import steps_of

LAST = 10 * SLICE_MAX
"""The ID of a lease that is granted after all others."""


def add_lease(machine: Machine, lease: int, ttl_ms: int) -> None:
    machine.keyspace.leases.add(lease, ttl_ms, PLAIN, b"", 0, "")


class Ticking:
    """A clock for some slices of long leases and timers; it records when it first ends each."""

    def __init__(self, *, leases: int = 0, timers: int = 0, is_shared: bool = False) -> None:
        self.machine = machine = SteppedMember(()).reloaded()
        machine.timers.elapsed_ms = 3 * GRACE_MS
        for lease in range(1, leases * SLICE_MAX + 1):
            add_lease(machine, lease, HOUR_MS)
        for number in range(timers * SLICE_MAX):
            self.add_timer(b"%d" % number, HOUR_MS)
        shared = SharedClock(machine, lambda: None, lambda body, done: self._note(body, "", done))
        self.clock = shared if is_shared else LeaderClock(machine)
        self.now_ms = 0
        self.ended_ms: dict[int | bytes, int] = {}

    def add_timer(self, key: bytes, duration_ms: int) -> None:
        """Add a timer that has run for twice `GRACE_MS` under earlier leaders."""
        self.machine.timers.records[key] = TimerRecord("", 1, duration_ms, 0, GRACE_MS)

    def _note(self, body, cause, done=None):
        if isinstance(body, LeaseExpire | TimerFire):
            name = body.lease if isinstance(body, LeaseExpire) else body.key
            self.ended_ms.setdefault(name, self.now_ms)
        if done is not None:
            done(None)

    def tick(self) -> None:
        self.now_ms += CHECK_MS
        self.clock.set_time(self.now_ms)
        if isinstance(self.clock, SharedClock):
            self.clock.observe(self.now_ms)
        if self.clock.is_running:
            self.clock.collect(self.now_ms, 1, self._note)

    def advance(self, duration_ms: int) -> None:
        for _ in range(duration_ms // CHECK_MS):
            self.tick()

    def outage(self, duration_ms: int = 2 * LOST_MS) -> None:
        for _ in range(duration_ms // CHECK_MS):
            self.now_ms += CHECK_MS
            self.clock.set_time(self.now_ms)
        self.tick()


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["leases", "timers"])
def test_no_step_grows_with_the_number_of_deadlines(kind: str):
    def longest_steps(slices: int) -> list[int]:
        ticking = Ticking(**{kind: slices}, is_shared=True)
        start = steps_of(partial(ticking.clock.start_leading, 0))
        tick = max(steps_of(ticking.tick) for _ in range(GRACE_MS // CHECK_MS + slices))
        assert ticking.clock.deadline_count == slices * SLICE_MAX
        return [start, tick, steps_of(ticking.outage)]

    for few, many in zip(longest_steps(2), longest_steps(4), strict=True):
        assert many < 1.1 * few


def test_a_former_leader_frees_its_deadlines_in_slices():
    ticking = Ticking(leases=4)
    ticking.clock.start_leading(0)
    ticking.advance(1000)
    freed = []
    for step in (ticking.clock.stop_leading, *[ticking.tick] * 3):
        blocks = sys.getallocatedblocks()
        step()
        freed.append(blocks - sys.getallocatedblocks())
        assert ticking.clock.remaining_ms(1, ticking.now_ms) == -1
    assert max(freed) < sum(freed) / 2
    assert ticking.clock.deadline_count == 0
    assert not ticking.clock.is_busy


def test_leases_are_measured_from_the_election_before_their_slice():
    ticking = Ticking(leases=3)
    clock = ticking.clock
    untouched, renewed, revoked, replaced = leases = range(LAST, LAST + 4)
    for lease in leases:
        add_lease(ticking.machine, lease, 2000)
    clock.start_leading(0)
    ticking.tick()
    assert clock.is_busy
    assert clock.remaining_ms(untouched, CHECK_MS) == 2000 - CHECK_MS
    assert min(clock.times_left_ms(())) == 2000 - CHECK_MS
    assert clock.renew(renewed, CHECK_MS) == 2000
    for lease in (revoked, replaced):
        ticking.machine.keyspace.leases.remove(lease)
        clock.ended(lease)
    add_lease(ticking.machine, replaced, 1000)
    clock.granted(replaced, 1000)
    ticking.advance(3000)
    expected = {untouched: 2000, renewed: 2000 + CHECK_MS, replaced: 1000 + CHECK_MS}
    assert ticking.ended_ms == expected


def test_timers_in_a_late_slice_keep_their_duration_and_progress():
    ticking = Ticking(timers=2)
    ticking.add_timer(b"short", 2000)
    ticking.add_timer(b"long", 3 * GRACE_MS + 2000)
    ticking.clock.start_leading(0)
    ticking.advance(GRACE_MS + 3000)
    assert ticking.ended_ms == {b"short": 2000, b"long": GRACE_MS + 2000}


@pytest.mark.parametrize("outages_ms", [[2 * GRACE_MS], [2 * GRACE_MS, 2 * LOST_MS]])
def test_an_outage_ends_no_lease_before_its_slice(outages_ms: list[int]):
    ticking = Ticking(leases=3, is_shared=True)
    add_lease(ticking.machine, LAST, 2000)
    add_lease(ticking.machine, LAST + 1, 4 * GRACE_MS)
    ticking.clock.start_leading(0)
    ticking.advance(1000)
    for duration_ms in outages_ms:
        ticking.outage(duration_ms)
    back_ms = ticking.now_ms
    remaining = [ticking.clock.remaining_ms(lease, back_ms) for lease in (1, LAST, LAST + 1)]
    assert remaining == [HOUR_MS - back_ms, 2000, 4 * GRACE_MS]
    ticking.advance(3000)
    assert ticking.ended_ms == {LAST: back_ms + 2000}


@pytest.mark.medium
def test_a_lease_that_is_missing_during_a_failed_revocation_still_expires(monkeypatch):
    member = SteppedMember(())
    leases = member.machine.keyspace.leases
    member.grant(5, 2000)
    for batch in range(50):
        puts = [Put(b"%d/%d" % (batch, number), b"", lease=5) for number in range(100)]
        member.execute(Txn([], [*puts]))
    with monkeypatch.context() as patch:
        patch.setattr(Machine, "end_lease_hooks", Mock(side_effect=ValueError))
        member.propose(LeaseRevoke(5))
        while 5 in leases:
            assert not member.faults
            member.turn()
            member.replica.apply()
        member.replica.clock.start_leading(member.now_ms)
        member.settle()
    assert 5 in leases
    member.advance(2000 + TICK_MS)
    assert 5 not in leases
