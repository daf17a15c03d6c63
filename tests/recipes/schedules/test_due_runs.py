"""What the leader proposes for schedules."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.api.leader_tasks import RETRY_MS
from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.due_runs import DUE_PER_TICK, DueRuns
from coordinator.recipes.schedules.totals import ScheduleTally
from coordinator.wire import systemkey
from coordinator_sdk.protocol.schedules import (
    MISSED,
    WAITING,
    ScheduleInfo,
    SchedulePause,
    ScheduleResume,
    ScheduleSet,
)
from tests.domains.small_node import BEGIN_MS, SmallLeader

HOUR_MS = 3_600_000


class Leader(SmallLeader):
    """A leader with a schedule."""

    def __init__(self) -> None:
        super().__init__(DueRuns)

    def define(self, every: str, **definition: Any) -> None:
        self.execute(ScheduleSet("default", "a", every, **definition))

    @property
    def schedule(self) -> ScheduleInfo:
        from coordinator.api.reading import NowView

        return model.schedule_view(NowView(self.keyspace), "default", "a")


@pytest.fixture
def leader() -> Leader:
    """Return a leader whose first entry is applied."""
    made = Leader()
    made.define("60s")
    made.tick()
    return made


def test_each_planned_time_is_proposed_once(leader: Leader):
    """Each planned time is proposed when it is due; in between nothing is proposed."""
    assert leader.schedule.next_ms == BEGIN_MS + 60_000
    before = leader.proposed
    for _ in range(599):
        leader.tick(100)
    assert leader.proposed == before
    leader.tick(100)
    assert leader.proposed == before + 1
    assert [run.planned_ms for run in leader.schedule.runs] == [BEGIN_MS + 60_000]


def test_a_lost_proposal_is_repeated(leader: Leader):
    """A proposal that never arrives is made again after some seconds, not with every tick."""
    leader.loses = True
    before = leader.proposed
    leader.tick(60_000)
    leader.tick(RETRY_MS)
    assert leader.proposed == before + 1
    leader.loses = False
    leader.tick(1)
    assert leader.proposed == before + 2
    assert leader.schedule.runs


def test_only_the_latest_missed_time_runs(leader: Leader):
    """After an outage the latest planned time runs, unless even that is too long ago."""
    leader.tick(10 * 60_000 + 5000)
    assert [(run.planned_ms, run.state) for run in leader.schedule.runs] == [
        (BEGIN_MS + minute * 60_000, WAITING if minute == 10 else MISSED)
        for minute in range(10, 0, -1)
    ]
    leader.define("1h", late_ms=60_000)
    leader.tick()
    leader.tick(5 * HOUR_MS)
    assert leader.schedule.runs[0].state == MISSED
    assert leader.schedule.runs[0].text == "the cluster was away"


@pytest.mark.parametrize(("every", "period_ms"), [("1s", 1000), ("* * * * *", 60_000)])
@pytest.mark.parametrize("keep", [1, 20])
def test_every_time_of_a_long_outage_is_counted(
    leader: Leader, every: str, period_ms: int, keep: int
):
    """After a year, one entry accounts for every planned time, in records and in the metric."""
    leader.define(every, zone="Europe/Berlin", keep=keep)
    leader.tick()
    before, year_ms = leader.revision, 365 * 24 * HOUR_MS
    leader.tick(year_ms)
    latest, *missed = leader.schedule.runs
    assert (leader.revision, latest.state) == (before + 1, WAITING)
    assert len(missed) == max(1, keep - 1)
    tally = ScheduleTally()
    for _, event in leader.keyspace.log.events(leader.revision) or ():
        if systemkey.unpack(event.kv.key)[2] == "run":
            tally.change("run", event.prev_kv, event.kv)
    counts = {sum(run.times for run in missed), leader.schedule.missed, tally.outcomes[MISSED]}
    assert counts == {year_ms // period_ms - 1}


def test_times_passed_over_by_a_wrong_clock_still_run(leader: Leader):
    """A record of a time that has not really passed does not keep it from running."""
    leader.tick(jump_ms=5 * 60_000)
    leader.tick(jump_ms=-5 * 60_000)
    leader.tick(60_000)
    assert leader.schedule.runs[-1].planned_ms == BEGIN_MS + 60_000
    assert leader.schedule.runs[-1].state == WAITING


def test_a_run_that_finds_no_worker_is_missed(leader: Leader):
    """A run that has waited for as long as it may is given up."""
    leader.define("1h", late_ms=5000)
    leader.tick()
    leader.tick(leader.schedule.next_ms - leader.replica.wall_ms)
    assert leader.schedule.runs[0].state == WAITING
    leader.tick(5000)
    assert leader.schedule.runs[0].state == MISSED


@pytest.mark.parametrize("is_new", [False, True])
def test_a_clock_that_was_ahead_does_not_stall_a_schedule(leader: Leader, is_new: bool):
    """Once the clock is right again, or another member leads, planned times are due as usual."""
    leader.tick(60_000)
    leader.tick(60_000, jump_ms=1000 * HOUR_MS)
    assert leader.schedule.next_ms > BEGIN_MS + 1000 * HOUR_MS
    if is_new:
        node: Any = leader
        leader.leader_task = DueRuns(node)
    leader.tick(jump_ms=-1000 * HOUR_MS)
    assert leader.schedule.next_ms == BEGIN_MS + 3 * 60_000
    leader.tick(60_000)
    assert BEGIN_MS + 3 * 60_000 in [run.planned_ms for run in leader.schedule.runs]


def test_times_missed_in_a_pause_are_not_caught_up(leader: Leader):
    """After a pause the schedule resumes with the next planned time."""
    leader.execute(SchedulePause("default", "a"))
    leader.tick(10 * 60_000 + 1)
    leader.execute(ScheduleResume("default", "a"))
    leader.tick()
    assert leader.schedule.runs == []
    assert leader.schedule.next_ms == BEGIN_MS + 11 * 60_000


def test_only_a_caught_up_leader_proposes_runs(leader: Leader):
    """A member that does not lead, or has not caught up with the previous leader, waits."""
    before = leader.proposed
    leader.replica.is_leader = False
    leader.tick(60_000)
    leader.replica.is_leader = True
    leader.term = 2
    leader.tick(60_000)
    assert leader.proposed == before


@pytest.mark.medium
def test_an_unknown_zone_stops_only_its_schedule(leader: Leader, caplog: pytest.LogCaptureFixture):
    """Zones that another member accepted but this one does not know affect no other schedule,
    however many there are; each is reported once."""
    for number in range(DUE_PER_TICK + 1):
        leader.execute(ScheduleSet("default", f"b{number}", "0 3 * * *", "Mars/Olympus"))
    for _ in range(700):
        leader.tick(100)
    assert leader.schedule.runs
    assert len(caplog.records) == DUE_PER_TICK + 1


def test_runs_of_a_clock_that_was_ahead_are_forgotten_first(leader: Leader):
    """The history of planned times a year ahead does not evict the runs that follow."""
    year_ms = 365 * 24 * HOUR_MS
    leader.define("60s", keep=3)
    leader.tick(60_000, jump_ms=year_ms)
    for _ in range(5):
        leader.tick(60_000)
    leader.tick(jump_ms=-year_ms)
    for _ in range(10):
        leader.tick(60_000)
    latest = [run.planned_ms for run in leader.schedule.runs]
    assert len(latest) >= 3
    assert max(latest) <= leader.replica.wall_ms
