"""Find schedules whose runs fail, are missed, or are skipped."""

from __future__ import annotations

from itertools import repeat, takewhile
from typing import TYPE_CHECKING, Final

from coordinator.api.monitoring.domain_events import DomainEvents, resolved
from coordinator.api.monitoring.formatting import because, coordctl, in_namespace, process, span
from coordinator.api.monitoring.object_scan import Name, ObjectScan
from coordinator.api.monitoring.thresholds import STALLED_MS
from coordinator.recipes.schedules import model
from coordinator_sdk.protocol.schedules import DONE, FAILED, LOST, MISSED, RUNNING, SKIPPED, WAITING

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator.recipes.schedules.model import ScheduleRecord
    from coordinator.state.keyspace.ranges import Steps
    from coordinator_sdk.protocol.monitoring import ClusterFinding
    from coordinator_sdk.protocol.schedules import ScheduledRunInfo

FAILING: Final = "schedule_failing"
MISSING: Final = "schedule_missed"
SKIPPING: Final = "schedule_skipped"
RUNS_AT_FIRST: Final = 3
"""How many runs are read to see that a schedule is healthy."""
RUNS_MAX: Final = 200
RUNS_PER_UNIT: Final = 8
SKIPPING_MS: Final = 20_000
"""How long short runs must keep causing skips to be reported."""
FUTURE_MS: Final = 60_000
"""Runs that are planned further ahead were left by a wrong clock, and are ignored."""


class ScheduleScan(ObjectScan):
    """Checks the recent runs of each schedule that is not paused."""

    domain = model.DOMAIN
    records = model.DOMAIN, "schedule"
    noun = "schedule"

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        # The stored runs of a frequent schedule cover only seconds, so these are remembered.
        self._missed_since_ms: dict[Name, int] = {}
        self._skips_ms: dict[Name, tuple[int, int]] = {}
        """The first and the last of a series of skipped times."""

    def examine(self, namespace: str, name: str) -> Steps[list[ClusterFinding]]:
        """Return the problems of a schedule."""
        place = namespace, name
        missed_since_ms = self._missed_since_ms.pop(place, 0)
        skips_ms = self._skips_ms.pop(place, None)
        stored = self.view.get(model.schedule_key(*place))
        if stored is None or (schedule := model.decode(stored.value)).is_paused:
            return []
        runs = self._runs(place, schedule, RUNS_AT_FIRST)
        if len(runs) == RUNS_AT_FIRST and all(run.state != DONE for run in runs):
            runs = self._runs(place, schedule, RUNS_MAX)
        findings = (
            self._failing_runs(place, runs),
            self._missed_runs(place, schedule, runs, missed_since_ms),
            self._skipped_runs(place, runs, skips_ms),
        )
        yield from repeat(None, len(runs) // RUNS_PER_UNIT)
        return [finding for finding in findings if finding is not None]

    def _runs(self, place: Name, schedule: ScheduleRecord, limit: int) -> list[ScheduledRunInfo]:
        """Return the newest runs since the schedule was last resumed or given other times."""
        start, end = model.runs(*place)[0], model.run_key(*place, self.now_ms + FUTURE_MS)
        runs = []
        for stored in self.view.scan(start, end, limit, reverse=True):
            run = model.decode_run(stored.value)
            if stored.mod_revision > schedule.planned_since or run.state in (WAITING, RUNNING):
                runs.append(run)
        return runs

    def _failing_runs(self, place: Name, runs: list[ScheduledRunInfo]) -> ClusterFinding | None:
        ended = [run for run in runs if run.state in (DONE, FAILED, LOST)]
        if not ended:  # Newer runs may have displaced the failed one from the history.
            return self.listed(FAILING, *place) if runs else None
        failed = list(takewhile(lambda run: run.state != DONE, ended))
        if not failed:
            return None
        last = failed[0]
        # Without a successful run before them, the failures may reach back beyond the history.
        at_least = "At least " if len(failed) == len(ended) else ""
        streak = f"{at_least}{len(failed)} runs in a row have failed. " if len(failed) > 1 else ""
        outcome = "failed" if last.state == FAILED else "was interrupted"
        return self.finding(
            FAILING,
            place,
            failed[-1].ended_ms,
            f"{_title(place)} is failing. {streak}The last run, by {_worker(last)}, "
            f"{outcome}{because(last.text)}",
            "Check that worker's log, and fix the error. List the recent runs",
            coordctl("schedule show", *place),
        )

    def _missed_runs(
        self, place: Name, schedule: ScheduleRecord, runs: list[ScheduledRunInfo], since_ms: int
    ) -> ClusterFinding | None:
        unstarted = list(takewhile(lambda run: run.state in (WAITING, MISSED, SKIPPED), runs))
        late = [run for run in unstarted if run.state != SKIPPED]
        if not late:
            return None
        if len(unstarted) < len(runs):
            previous = runs[len(unstarted)]
            since_ms = max(late[-1].planned_ms, previous.started_ms, previous.ended_ms)
        else:
            since_ms = min(late[-1].planned_ms, since_ms or self.now_ms)
        self._missed_since_ms[place] = since_ms
        self.watch(*place)
        if not self.has_lasted(MISSING, place, since_ms, STALLED_MS):
            return None
        if schedule.is_running:
            cause = "The previous run is still in progress"
            advice = "Check whether its worker is hung"
        elif schedule.is_offered:
            cause = "Its worker does not start the run"
            advice = "Check whether that worker is hung"
        elif not self.view.count(*model.WORKERS.waiters(*place)):
            cause = "No worker is available"
            advice = "Start a program that serves the schedule, or pause the schedule"
        else:
            cause = "The last run could not start in time"
            advice = "A worker is available now, so you can start a run with `schedule run`"
        return self.finding(
            MISSING,
            place,
            since_ms,
            f"{_title(place)} is missing its runs: none has started since one was due "
            f"{span(self.now_ms - since_ms)} ago. {cause}",
            f"{advice}. List the workers and the recent runs",
            coordctl("schedule show", *place),
        )

    def _skipped_runs(
        self, place: Name, runs: list[ScheduledRunInfo], skips_ms: tuple[int, int] | None
    ) -> ClusterFinding | None:
        now_ms = self.now_ms
        # A run that was skipped because of a pause has a text that says so.
        skipped = [run.planned_ms for run in runs if run.state == SKIPPED and not run.text]
        running = next((run for run in runs if run.state == RUNNING), None)
        blocked = [time_ms for time_ms in skipped if running and time_ms > running.planned_ms]
        first_ms, last_ms = skips_ms or (0, 0)
        for time_ms in reversed(skipped):
            if time_ms > last_ms:
                first_ms = time_ms if time_ms - last_ms > STALLED_MS else first_ms
                last_ms = time_ms
        if not blocked and now_ms - last_ms > STALLED_MS:
            return None
        self._skips_ms[place] = first_ms, last_ms
        self.watch(*place)
        if running and blocked and now_ms - running.started_ms >= STALLED_MS:
            first_ms = min(first_ms, blocked[-1])
            cause = f"{_worker(running)} has been busy with one run for "
            cause += span(now_ms - running.started_ms)
            advice = "Check whether that worker is hung. A `time_limit` cancels such runs"
        elif last_ms - first_ms >= SKIPPING_MS:
            cause = "its runs take longer than its interval"
            advice = "Make the runs faster, or the interval longer"
        else:
            return None
        return self.finding(
            SKIPPING,
            place,
            first_ms,
            f"{_title(place)} is skipping runs: {cause}",
            f"{advice}. List the recent runs",
            coordctl("schedule show", *place),
        )


def _title(place: Name) -> str:
    return f"Schedule {place[1]!r}{in_namespace(place[0])}"


def _worker(run: ScheduledRunInfo) -> str:
    return process(run.application or run.owner, run.host, run.pid)


EVENTS: Final = DomainEvents(
    scan=ScheduleScan,
    resolutions={
        FAILING: resolved("schedule {name} was failing for {duration}"),
        MISSING: resolved("schedule {name} missed its runs for {duration}"),
        SKIPPING: resolved("schedule {name} skipped runs for {duration}"),
    },
)
