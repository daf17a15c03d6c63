"""The leader task for schedules: it proposes the planned times that have come.

It finds them by their ``due`` keys. A new leader, or one whose clock is set back, also checks the
next planned time of every schedule: one that was planned by a clock that was ahead would not run
until that wrong time is reached.

A forward jump of the clock is treated as an outage. Once the clock is corrected, the affected runs
still start on time.

Each run goes to the worker that has waited longest, or to the next one if that worker does not
respond. If the leader's clock is wrong, runs start at the wrong time, but never twice.

If the leader does not know a schedule's time zone, the schedule does not run, and ``coordctl
doctor`` reports the problem.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.api.leader_tasks import RETRY_MS, RangeScan, WallClockMonitor, is_current_leader
from coordinator.api.reading import NowView
from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.commands import ScheduleDue, ScheduleMiss
from coordinator.recipes.schedules.timetable import Timetable, timetable_of
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.node import Node
    from coordinator.recipes.schedules.model import ScheduleRecord
    from coordinator_sdk.protocol.kv import KeyValue

    _Plan = Callable[[str, str, ScheduleRecord, int], None]

_log = logging.getLogger("coordinator.schedules")

DUE_PER_TICK: Final = 100
CHECKED_PER_TICK: Final = 50


class DueRuns:
    """Proposes due and missed runs while its member leads.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._proposed: dict[tuple[bytes, int], int] = {}
        """When each key that was due in the last tick was proposed, by key and revision."""
        self._overdue: set[tuple[bytes, int]] = set()
        """Those of them that have failed or been retried. They stay at the head of the index, so
        each tick reads that many more keys."""
        self._term = 0
        self._wall_clock = WallClockMonitor()
        self._check_at_ms: int | None = None
        """When to check for planned times that are too far away; None if no check is needed."""
        self._check_scan = RangeScan(CHECKED_PER_TICK)
        self._has_planned_earlier = False

    def tick(self) -> None:
        """Propose what is due; to be called often."""
        node, replica = self._node, self._node.replica
        if not is_current_leader(node):
            self._term = 0
            return
        is_new_term = node.term != self._term
        if is_new_term:
            self._term, self._proposed, self._overdue = node.term, {}, set()
        if self._wall_clock.may_have_gone_back(
            replica.now_ms, replica.wall_ms, is_new_term=is_new_term
        ):
            self._check_at_ms = replica.now_ms
        self._propose_due(replica.now_ms, replica.wall_ms)
        if self._check_at_ms is not None and self._check_at_ms <= replica.now_ms:
            self._check_next(replica.now_ms, replica.wall_ms)

    def _propose_due(self, now_ms: int, wall_ms: int) -> None:
        view = NowView(self._node.keyspace)
        due = view.scan(*model.due_until(wall_ms), limit=DUE_PER_TICK + len(self._overdue))
        if not due and not self._proposed:
            return
        before, self._proposed = self._proposed, {}
        for record in due:
            version = record.key, record.mod_revision
            at_ms = before.get(version)
            if at_ms is None or now_ms - at_ms > RETRY_MS:
                if not self._plan(self._propose, view, record, wall_ms) or at_ms is not None:
                    self._overdue.add(version)
                at_ms = now_ms
            self._proposed[version] = at_ms
        self._overdue &= self._proposed.keys()

    def _plan(self, plan: _Plan, view: NowView, due: KeyValue, wall_ms: int) -> bool:
        """Call ``plan`` for the schedule of a ``due`` key; report it and return False if it raises.

        A stored schedule may have no next time: another member has accepted it with other zone
        tables, or an earlier release without checking it in its zone.
        """
        try:
            if (schedule := _schedule_of(view, due)) is not None:
                plan(*schedule, wall_ms)
        except Exception as error:
            containment = self._node.containment
            containment.report("Planning a schedule", error, due.key, is_retried=True, log=_log)
            return False
        return True

    def _propose(self, namespace: str, name: str, schedule: ScheduleRecord, wall_ms: int) -> None:
        """Propose the missed runs and the due planned time of one schedule."""
        propose = self._node.replica.propose_internal
        for planned_ms in schedule.not_begun:
            if planned_ms + schedule.late_ms <= wall_ms:
                propose(ScheduleMiss(namespace, name, planned_ms), "late")
        if schedule.is_paused or schedule.next_ms > wall_ms:
            return
        timetable = timetable_of(schedule.every, schedule.zone)
        planned_ms, run_ms = schedule.next_ms, 0
        if planned_ms:
            run_ms = timetable.latest(planned_ms, wall_ms)
        next_ms = next_after(timetable, schedule, max(run_ms, wall_ms))
        command = ScheduleDue(
            namespace,
            name,
            schedule.planned_since,
            planned_ms,
            run_ms,
            bool(run_ms) and wall_ms - run_ms > schedule.late_ms,
            next_ms,
        )
        if run_ms > planned_ms:
            command.passed, command.passed_ms = passed_over(timetable, schedule, run_ms)
        propose(command, "schedule")

    def _check_next(self, now_ms: int, wall_ms: int) -> None:
        """Check the next page of schedules for times planned by a clock that was ahead."""
        view = NowView(self._node.keyspace)
        _, start = model.due_until(wall_ms)
        for record in self._check_scan.next_page(view, start, model.all_due()[1]):
            self._plan(self._plan_earlier, view, record, wall_ms)
        if self._check_scan.is_complete:
            self._check_at_ms = now_ms + RETRY_MS if self._has_planned_earlier else None
            self._has_planned_earlier = False

    def _plan_earlier(
        self, namespace: str, name: str, schedule: ScheduleRecord, wall_ms: int
    ) -> None:
        if schedule.is_paused:
            return
        next_ms = next_after(timetable_of(schedule.every, schedule.zone), schedule, wall_ms)
        if next_ms < schedule.next_ms:
            command = ScheduleDue(
                namespace,
                name,
                schedule.planned_since,
                schedule.next_ms,
                0,
                False,
                next_ms,
            )
            self._node.replica.propose_internal(command, "clock set back")
            self._has_planned_earlier = True


def _schedule_of(view: NowView, due: KeyValue) -> tuple[str, str, ScheduleRecord] | None:
    """Return namespace, name and record of the schedule that a ``due`` key points to."""
    namespace, name = map(str, systemkey.unpack(due.key)[4:])
    stored = view.get(model.schedule_key(namespace, name))
    return None if stored is None else (namespace, name, model.decode(stored.value))


def passed_over(
    timetable: Timetable, schedule: ScheduleRecord, run_ms: int
) -> tuple[int, list[int]]:
    """Count the unhandled planned times before ``run_ms``, and list those that fit the history."""
    limit = max(1, schedule.keep - 1)
    count, last_ms = 0, list[int]()
    for start_ms, end_ms in schedule.unhandled(schedule.next_ms, run_ms):
        number, times = timetable.between(start_ms, end_ms, limit)
        count += number
        last_ms += times
    return count, last_ms[-limit:]


def next_after(timetable: Timetable, schedule: ScheduleRecord, at_ms: int) -> int:
    """Return the first planned time after ``at_ms`` that has not been handled yet."""
    next_ms = timetable.after(at_ms)
    while last_ms := schedule.handled_until(next_ms):
        next_ms = timetable.after(last_ms)
    return next_ms
