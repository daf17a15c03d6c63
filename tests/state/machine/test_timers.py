"""Timers: replicated records that the leader times, with generations against late firing."""

import pytest

from coordinator.replica.expiry.deadlines import GRACE_MS
from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.machine.timers import STALE_SKIPS_MAX, DeadlineClock
from coordinator.wire.command import TimerFire, TimersAdvance
from tests.replica import probe
from tests.replica.probe import PROBE, Do
from tests.support.stepped import TICK_MS, SteppedMember, state_of


def fired(member: SteppedMember, name: str) -> int:
    """Give how often a timer has run."""
    record = member.machine.keyspace.get(SYSTEM, probe.key(name, "fired"))
    return 0 if record is None else int(record.value)


def test_timer_runs_once():
    """A timer runs once, not before its duration has passed."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=1000))
    member.advance(1000 - TICK_MS)
    assert fired(member, "t") == 0
    member.advance(2 * TICK_MS)
    assert fired(member, "t") == 1
    member.advance(60_000)
    assert fired(member, "t") == 1
    assert member.machine.timers.records == {}


def test_cancelled_timer_does_not_run():
    """A cancelled timer does not run, even if its firing is in flight."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=1000))
    cancel = member.propose(Do(cancels=["t"]))
    member.advance(5000, settles=False)
    member.settle()
    cancel.result()
    member.advance(5000)
    assert fired(member, "t") == 0


def test_generation_stops_a_late_firing():
    """A firing of an earlier generation does nothing to a timer that was restarted."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=1000))
    generation = member.machine.timers.records[probe.key("t")].generation
    member.execute(Do(timers=["t"], duration_ms=9000))
    member.execute(TimerFire(probe.key("t"), generation))
    assert fired(member, "t") == 0
    member.advance(8000)
    assert fired(member, "t") == 0
    member.advance(1000 + TICK_MS)
    assert fired(member, "t") == 1


def test_timer_that_is_shortened_runs_early():
    """A timer that is restarted with a shorter duration runs after that one."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=60_000))
    member.execute(Do(timers=["t"], duration_ms=500))
    member.advance(600)
    assert fired(member, "t") == 1


def test_hook_may_set_its_timer_again():
    """A timer that its own hook sets again keeps running."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["again"], duration_ms=1000))
    member.advance(10_500)
    assert fired(member, "again") in (8, 9, 10)


def test_firing_twice_counts_once():
    """A firing that is proposed twice runs the timer once."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=1000))
    generation = member.machine.timers.records[probe.key("t")].generation
    for _ in range(2):
        member.execute(TimerFire(probe.key("t"), generation))
    assert fired(member, "t") == 1


def test_new_leader_starts_the_full_duration():
    """After taking office every short timer runs its full duration again."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["t"], duration_ms=2000))
    member.advance(1900)
    for saves in (False, True):
        member.restart(saves=saves)
        member.advance(1800)
        assert fired(member, "t") == 0
    member.advance(300)
    assert fired(member, "t") == 1
    assert state_of(member.reloaded()) == state_of(member.machine)


@pytest.mark.medium
@pytest.mark.parametrize("saves", [False, True])
def test_a_long_timer_keeps_its_progress_across_restarts(saves: bool):
    """A timer outlasts its leaders, and gains nothing from the time before it began."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["earlier"], duration_ms=100 * GRACE_MS))
    member.advance(2 * GRACE_MS - 1000)
    member.execute(Do(timers=["t"], duration_ms=4 * GRACE_MS))
    for _ in range(3):
        member.advance(GRACE_MS + 2000)
        member.restart(saves=saves)
    member.advance(GRACE_MS - 6000)
    assert fired(member, "t") == 0
    member.advance(7000)
    assert (fired(member, "t"), fired(member, "earlier")) == (1, 0)
    assert state_of(member.reloaded()) == state_of(member.machine)


def test_elapsed_time_is_counted_once():
    """Of two reports that measure from the same count, only the first has an effect."""
    member = SteppedMember((PROBE,))
    for from_ms, to_ms in ((0, 500), (0, 900), (500, 400), (500, 700)):
        member.execute(TimersAdvance(from_ms, to_ms))
    assert member.machine.timers.elapsed_ms == 700


@pytest.mark.medium
@pytest.mark.parametrize(("format", "duration_ms"), [(8, 10 * GRACE_MS), (9, GRACE_MS)])
def test_time_is_not_counted_for_older_members_or_short_timers(format: int, duration_ms: int):
    """The log stays quiet unless a long timer runs and all members understand the count."""
    member = SteppedMember((PROBE,), format=format)
    member.advance(5000)
    member.execute(Do(timers=["t"], duration_ms=duration_ms))
    index = member.machine.index
    member.advance(GRACE_MS - 1000)
    assert member.machine.index == index


@pytest.mark.medium
def test_cancelled_deadlines_do_not_accumulate():
    """Timers and leases that end long before their deadline leave no state at the leader."""
    member = SteppedMember((PROBE,))
    clock = member.replica.clock
    for lease in range(1, 3001):
        member.execute(Do(timers=["t"], duration_ms=3_600_000))
        member.execute(Do(cancels=["t"]))
        clock.granted(lease, 3_600_000)
        clock.ended(lease)
    for deadlines in (clock._timers, clock._leases):
        assert len(deadlines) == 0
        assert len(deadlines._heap) <= 2000


def test_a_rejected_entry_leaves_timer_deadlines_alone():
    """A rejected entry does not change the deadlines of timers that it restarted, cancelled or
    started."""
    member = SteppedMember((PROBE,))
    member.execute(Do(timers=["again", "kept"], duration_ms=1000))
    member.refusal(Do(timers=["again", "new"], cancels=["kept"], duration_ms=9000, fails=True))
    assert len(member.replica.clock._timers) == 2
    member.advance(1500)
    assert (fired(member, "kept"), fired(member, "new")) == (1, 0)
    assert fired(member, "again") >= 1


@pytest.mark.medium
def test_stale_deadlines_are_skipped_in_bounded_steps():
    """Of many deadlines that were renewed together, each call skips a part; the due one follows."""
    clock, count = DeadlineClock(), 3 * STALE_SKIPS_MAX
    for name in range(count):
        clock.set(name, 100)
        clock.set(name, 9000)
    clock.set("due", 101)
    found = [clock.due(moment) for moment in range(200, 203)]
    assert found == [[], [], []]
    assert clock.due(203) == ["due"]
    assert clock.due(8999) == []
    assert len(clock.due(9000, count)) == count
