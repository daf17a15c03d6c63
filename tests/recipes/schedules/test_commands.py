"""Schedule commands: each planned time is handled once, as workers join and leave."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.commands import DOMAIN, ScheduleDue, ScheduleMiss
from coordinator.wire import systemkey
from coordinator_sdk.errors import AlreadyExists, GuardFailed, NotFound, NotHeld
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.schedules import (
    DONE,
    FAILED,
    LOST,
    MISSED,
    RUNNING,
    SKIPPED,
    STOPPED,
    WAIT,
    WAITING,
    ScheduleBegin,
    ScheduleCancel,
    ScheduleFinish,
    ScheduleJoin,
    SchedulePause,
    ScheduleRemove,
    ScheduleResume,
    ScheduleRun,
    ScheduleSet,
)
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from tests.domains.fake_txn import FakeMachine

NAME = ("default", "nightly")
SECOND = 1000


class Fleet:
    """A schedule that is due every second, and workers that are named by their sessions."""

    def __init__(self, **definition: Any) -> None:
        self.machine = FakeMachine(DOMAIN)
        self.define(**definition)
        self.report_times(0, 0, SECOND)
        for session in (1, 2, 3):
            self.machine.open_session(session)

    def define(self, every: str = "1s", **definition: Any) -> Any:
        return self.machine.apply(ScheduleSet(*NAME, every, **definition))

    @property
    def record(self) -> model.ScheduleRecord:
        stored = self.machine.get(model.schedule_key(*NAME))
        assert stored is not None
        return model.decode(stored.value)

    def report_times(
        self, planned_ms: int, run_ms: int, next_ms: int, *, is_late: bool = False
    ) -> None:
        """Say what a leader says of the planned times."""
        since = self.record.planned_since
        self.machine.apply(ScheduleDue(*NAME, since, planned_ms, run_ms, is_late, next_ms))

    def reach(self, seconds: int) -> None:
        """Let a planned time come."""
        self.report_times(seconds * SECOND, seconds * SECOND, (seconds + 1) * SECOND)

    def join(self, session: int, ticket: str = "", *, confirms: bool = False) -> str:
        ticket = ticket or f"t{session}"
        join = ScheduleJoin(*NAME, session, "me", ticket, confirms=confirms)
        state: str = self.machine.apply(join).state
        return state

    @property
    def holder(self) -> Any:
        return self.machine.get(model.WORKERS.holder_key(*NAME))

    def begin(self, session: int) -> Any:
        return self.machine.apply(ScheduleBegin(*NAME, session, "me", self.holder.create_revision))

    def finish(self, session: int, state: str = DONE, text: str = "") -> None:
        token = next(run.token for run in self.runs() if run.state == RUNNING)
        self.machine.apply(ScheduleFinish(*NAME, session, "me", token, state, text))

    def runs(self) -> list:
        return model.schedule_view(self.machine, *NAME).runs[::-1]

    def states(self) -> dict[int, str]:
        """What came of each planned time, in seconds."""
        return {run.planned_ms // SECOND: run.state for run in self.runs()}

    def due(self) -> list[int]:
        """When the leader has to look at the schedule."""
        start, end = model.all_due()
        return [int(systemkey.unpack(due.key)[3]) for due in self.machine.scan(start, end)]


def test_the_worker_that_has_waited_longest_runs():
    """Each planned time goes to one worker, in the order in which they became ready."""
    fleet = Fleet()
    assert [fleet.join(1), fleet.join(2)] == [QUEUED, QUEUED]
    fleet.reach(1)
    assert fleet.join(1) == GRANTED
    assert fleet.join(2) == QUEUED
    fleet.finish(1)
    assert fleet.join(1, "again") == QUEUED
    fleet.reach(2)
    assert fleet.join(2) == GRANTED
    fleet.finish(2, FAILED, "ValueError: no")
    assert fleet.states() == {1: DONE, 2: FAILED}
    assert [(run.host, run.text) for run in fleet.runs()] == [
        ("host", ""),
        ("host", "ValueError: no"),
    ]


def test_a_planned_time_is_handled_once():
    """A duplicate proposal, or one for a schedule that has changed since, changes nothing."""
    fleet = Fleet()
    fleet.join(1)
    since = fleet.record.planned_since
    fleet.reach(1)
    before = fleet.machine.published
    fleet.reach(1)
    fleet.machine.apply(ScheduleDue(*NAME, since + 1, 2000, 2000, False, 3000))
    fleet.machine.apply(ScheduleDue("default", "other", since, 2000, 2000, False, 3000))
    assert fleet.machine.published == before
    assert fleet.record.next_ms == 2000


def test_a_clock_that_was_ahead_repeats_no_planned_time():
    """After a leader whose clock was ahead, only planned times that were not handled yet run."""
    fleet = Fleet()
    fleet.reach(1)
    fleet.report_times(2000, 90_000, 91_000)  # a minute and a half ahead
    fleet.report_times(91_000, 91_000, 92_000)
    fleet.report_times(92_000, 0, 2000)  # the right time again
    fleet.reach(2)
    record = fleet.record
    turns = {
        second: bool(record.handled_until(second * SECOND)) for second in (1, 2, 3, 90, 91, 92)
    }
    assert turns == {1: True, 2: True, 3: False, 90: True, 91: True, 92: False}
    fleet.report_times(3000, 90_000, 92_000)
    assert fleet.record.open == [2000], "what ran has no second run"


def test_the_number_of_handled_spans_is_bounded():
    """However often clocks jump, the record stays small and forgets no handled planned time."""
    fleet = Fleet()
    planned_ms = 1000
    for number in range(1, 30):
        run_ms = number * 100_000
        fleet.report_times(planned_ms, run_ms, run_ms + 1000)
        planned_ms = run_ms + 1000
    assert len(fleet.record.spans) == model.SPANS_MAX
    assert all(fleet.record.handled_until(number * 100_000) for number in range(1, 30))


def test_a_run_waits_for_a_worker():
    """Without a worker a run waits; the next worker to arrive starts it, if that is in time."""
    fleet = Fleet(late_ms=5000)
    fleet.reach(1)
    assert fleet.states() == {1: WAITING}
    assert fleet.join(1) == GRANTED
    fleet.finish(1)
    fleet.reach(2)
    fleet.reach(3)
    assert fleet.states() == {1: DONE, 2: MISSED, 3: WAITING}
    assert fleet.due() == [4000]
    fleet.machine.apply(ScheduleMiss(*NAME, 3000))
    fleet.machine.apply(ScheduleMiss(*NAME, 3000))
    assert fleet.states() == {1: DONE, 2: MISSED, 3: MISSED}
    assert fleet.join(1, "again") == QUEUED


def test_a_lost_run_is_retried_if_it_has_tries_left():
    """With one try a lost run is over; with two the next worker has it in the same revision."""
    for tries, state, second in ((1, LOST, QUEUED), (2, RUNNING, GRANTED)):
        fleet = Fleet(tries=tries)
        fleet.join(1)
        fleet.join(2)
        fleet.reach(1)
        before = fleet.machine.published
        fleet.machine.end_session(1)
        assert fleet.machine.published == before + 1
        assert fleet.states() == {1: state}
        assert fleet.join(2) == second
    fleet.machine.end_session(2)
    assert fleet.states() == {1: LOST}
    assert [run.tries for run in fleet.runs()] == [2]


def test_a_lost_run_is_noticed_before_its_hook_runs():
    """A worker that arrives between the end of a session and its hook finds the right state."""
    fleet = Fleet()
    fleet.join(1)
    fleet.reach(1)
    gone = fleet.machine.end_lease(1)
    assert fleet.join(2) == QUEUED
    assert fleet.states() == {1: LOST}
    fleet.machine.run_hooks(gone)
    fleet.reach(2)
    assert fleet.states() == {1: LOST, 2: RUNNING}


def test_a_worker_that_stops_hands_its_run_over():
    """A worker that says that it stops uses up its try; one that never began does not."""
    fleet = Fleet(tries=2)
    fleet.join(1)
    fleet.join(2)
    fleet.reach(1)
    fleet.machine.apply(ScheduleCancel(*NAME, "t1"))
    assert [(run.state, run.tries) for run in fleet.runs()] == [(RUNNING, 1)]
    fleet.finish(2, STOPPED)
    assert [(run.state, run.tries) for run in fleet.runs()] == [(WAITING, 1)]
    assert fleet.join(3) == GRANTED
    fleet.finish(3, STOPPED)
    assert fleet.states() == {1: LOST}


@pytest.mark.parametrize("fate", ["dies", "stops", "is silent"])
def test_an_unconfirmed_run_goes_to_the_next_worker_and_uses_no_try(fate: str):
    """Only the confirmation starts a run, and a worker that has lost the offer cannot confirm."""
    fleet = Fleet()
    fleet.join(1, confirms=True)
    fleet.join(2, confirms=True)
    fleet.reach(1)
    token = fleet.holder.create_revision
    assert [(run.state, run.tries) for run in fleet.runs()] == [(WAITING, 0)]
    if fate == "dies":
        fleet.machine.end_session(1)
    elif fate == "stops":
        fleet.machine.apply(ScheduleCancel(*NAME, "t1"))
    else:
        fleet.machine.run_timer(model.offer_key(*NAME))
    with pytest.raises(NotHeld):
        fleet.machine.apply(ScheduleBegin(*NAME, 1, "me", token))
    assert fleet.begin(2) == fleet.begin(2) == fleet.runs()[0]
    assert [(run.state, run.tries) for run in fleet.runs()] == [(RUNNING, 1)]
    assert model.offer_key(*NAME) not in fleet.machine.timers
    fleet.machine.end_session(2)
    assert fleet.states() == {1: LOST}


def test_the_only_worker_keeps_its_offer_until_another_one_joins():
    """The offer outlasts its time and its planned time; each lapse gives the next one more time."""
    fleet, key = Fleet(), model.offer_key(*NAME)
    fleet.join(1, confirms=True)
    fleet.reach(1)
    first_ms = fleet.machine.timers[key]
    fleet.machine.run_timer(key)
    fleet.reach(2)
    assert (fleet.holder.lease, fleet.states()) == (1, {1: MISSED, 2: WAITING})
    assert fleet.join(2, confirms=True) == QUEUED
    fleet.machine.run_timer(key)
    assert fleet.machine.timers[key] > first_ms
    assert fleet.begin(2).planned_ms == 2 * SECOND


def test_format_5_keeps_its_behaviour_and_its_records():
    """While older members remain, the grant is the start, and a pause leaves waiting runs."""
    fleet = Fleet()
    fleet.machine.format = 5
    fleet.reach(1)
    fleet.reach(2)
    fleet.machine.apply(SchedulePause(*NAME))
    assert fleet.join(1, confirms=True) == GRANTED
    assert fleet.states() == {1: MISSED, 2: RUNNING}
    assert len(msgspec.msgpack.decode(model.encode(fleet.record))) == 14
    assert len(msgspec.msgpack.decode(model.encode_run(fleet.runs()[0]))) == 12


def test_a_pause_skips_the_planned_runs_that_have_not_begun():
    """Waiting, offered and returned runs are skipped; a running or manual one continues."""
    fleet = Fleet(overlap=WAIT)
    fleet.join(1)
    for seconds in (1, 2, 3):
        fleet.reach(seconds)
    manual = fleet.machine.apply(ScheduleRun(*NAME)).planned_ms // SECOND
    fleet.machine.apply(SchedulePause(*NAME))
    assert fleet.states() == {1: RUNNING, 2: SKIPPED, 3: SKIPPED, manual: WAITING}
    fleet.machine.apply(ScheduleCancel(*NAME, "t1"))
    fleet.join(2)
    assert fleet.states() == {1: SKIPPED, 2: SKIPPED, 3: SKIPPED, manual: RUNNING}
    fleet = Fleet()
    fleet.join(1, confirms=True)
    fleet.reach(1)
    fleet.machine.apply(SchedulePause(*NAME))
    with pytest.raises(NotHeld):
        fleet.begin(1)
    assert (fleet.join(2), fleet.states(), fleet.due()) == (QUEUED, {1: SKIPPED}, [])


def test_overlapping_runs_are_skipped_or_wait():
    """During a run, planned times are skipped, or run afterwards, in order."""
    fleet = Fleet()
    fleet.join(1)
    for seconds in (1, 2, 3):
        fleet.reach(seconds)
    assert fleet.states() == {1: RUNNING, 2: SKIPPED, 3: SKIPPED}
    fleet = Fleet(overlap=WAIT, late_ms=10_000)
    fleet.join(1)
    fleet.join(2)
    for seconds in (1, 2, 3):
        fleet.reach(seconds)
    assert fleet.states() == {1: RUNNING, 2: WAITING, 3: WAITING}
    fleet.finish(1)
    assert fleet.states() == {1: DONE, 2: RUNNING, 3: WAITING}
    fleet.machine.apply(ScheduleMiss(*NAME, 3000))
    assert fleet.states() == {1: DONE, 2: RUNNING, 3: MISSED}


def test_only_the_runner_ends_a_run_and_writes_under_its_guard():
    """The token of a run that is over, or of the cluster's own hold, lets nothing through."""
    fleet = Fleet()
    fleet.join(1)
    fleet.reach(1)
    token = fleet.runs()[0].token
    fleet.machine.check_guard(Guard("schedules", *NAME, token, 1, "me"))
    with pytest.raises(NotHeld):
        fleet.machine.apply(ScheduleFinish(*NAME, 2, "me", token))
    fleet.finish(1)
    with pytest.raises(GuardFailed):
        fleet.machine.check_guard(Guard("schedules", *NAME, token, 1, "me"))


def test_a_paused_schedule_skips_planned_times():
    """While it is paused nothing is due, but it can be run manually."""
    fleet = Fleet()
    fleet.join(1)
    assert fleet.machine.apply(SchedulePause(*NAME)).changed
    assert not fleet.machine.apply(SchedulePause(*NAME)).changed
    assert fleet.due() == []
    fleet.report_times(0, 0, 5000)
    assert fleet.record.next_ms == 0
    fleet.machine.apply(ScheduleRun(*NAME))
    assert list(fleet.states().values()) == [RUNNING]
    assert fleet.machine.apply(ScheduleResume(*NAME)).changed
    assert fleet.due() == [0]


def test_a_manual_run_replaces_no_planned_run():
    """A manual run never counts as a planned time; only one is active at a time."""
    fleet = Fleet(overlap=WAIT)
    for _ in range(3):
        fleet.machine.apply(ScheduleRun(*NAME))
    planned = [run.planned_ms for run in fleet.runs()]
    assert len(set(planned)) == 3
    assert all(each % SECOND for each in planned)
    fleet = Fleet()
    fleet.machine.apply(ScheduleRun(*NAME))
    with pytest.raises(AlreadyExists):
        fleet.machine.apply(ScheduleRun(*NAME))


def test_a_schedule_is_changed_in_place():
    """Defining it again changes what differs; only another plan moves the next planned time."""
    fleet = Fleet()
    assert not fleet.define().changed
    assert fleet.define(tries=3).changed
    assert (fleet.record.next_ms, fleet.record.tries) == (1000, 3)
    assert fleet.define(every="5s", tries=3).changed
    assert fleet.due() == [0]


def test_removing_a_schedule_ends_its_run():
    """Removing it ends the run; ready workers serve it when it is defined again."""
    fleet = Fleet()
    fleet.join(1)
    fleet.join(2)
    fleet.reach(1)
    token = fleet.runs()[0].token
    fleet.machine.apply(ScheduleRemove(*NAME))
    assert fleet.due() == []
    with pytest.raises(GuardFailed):
        fleet.machine.check_guard(Guard("schedules", *NAME, token, 1, "me"))
    with pytest.raises(NotFound):
        fleet.join(3)
    fleet.machine.end_session(1)
    fleet.define()
    fleet.report_times(0, 0, 7000)
    fleet.reach(7)
    assert fleet.join(2) == GRANTED


def test_history_is_bounded():
    """A bounded number of past runs is kept, and no open run is dropped."""
    fleet = Fleet(keep=3)
    fleet.join(1)
    for seconds in range(1, 12):
        fleet.reach(seconds)
    states = fleet.states()
    assert states[1] == RUNNING
    assert states == {1: RUNNING, 9: SKIPPED, 10: SKIPPED, 11: SKIPPED}


def test_a_failed_run_outlasts_skipped_ones_in_the_history():
    """A long run that fails stays readable, although many planned times were skipped meanwhile."""
    fleet = Fleet(keep=3)
    fleet.join(1)
    for seconds in range(1, 12):
        fleet.reach(seconds)
    fleet.finish(1, FAILED, "ValueError: no paper")
    fleet.reach(12)
    assert fleet.states()[1] == FAILED


@pytest.mark.parametrize(("asked", "given"), [(-1, 500), (2400, 2400), (1 << 62, 30_000)])
def test_each_worker_gets_the_time_to_confirm_that_it_asks_for(asked: int, given: int):
    """A distant worker is not passed over, and a near one that has died still is, quickly."""
    fleet, key = Fleet(), model.offer_key(*NAME)
    fleet.machine.apply(ScheduleJoin(*NAME, 1, "me", "t1", confirms=True, offer_ms=asked))
    fleet.join(2, confirms=True)
    fleet.reach(1)
    assert fleet.machine.timers[key] == given
    fleet.begin(1)
    fleet.finish(1)
    fleet.reach(2)
    assert fleet.machine.timers[key] == 500
