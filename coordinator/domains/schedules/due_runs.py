"""The leader's part in schedules: it tells the cluster which planned times have come.

It reads the keys of the schedules that are due, and proposes what follows. A leader whose clock is
behind that of its predecessor, or is set back, plans all schedules anew: else they would be silent
until the wrong time is reached.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.api.duties import RETRY_MS, RangeScan, WallClockMonitor, is_on_duty
from coordinator.api.reading import NowView
from coordinator.domains.schedules import model
from coordinator.domains.schedules.commands import ScheduleDue, ScheduleMiss
from coordinator.domains.schedules.timetable import Timetable, timetable_of
from coordinator.wire import systemkey
from coordinator_sdk.errors import InvalidRequest

if TYPE_CHECKING:
    from coordinator.domains.schedules.model import ScheduleRecord
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

_log = logging.getLogger("coordinator.schedules")

DUE_PER_TICK: Final = 100
CHECKED_PER_TICK: Final = 50


class DueRuns:
    """Proposes what is due, while its member leads.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._proposed: dict[tuple[bytes, int], int] = {}
        """When each key, as of a revision, was acted upon that was due at the last look."""
        self._unplanned: set[tuple[str, str]] = set()
        """Schedules that this member cannot plan, by namespace and name."""
        self._term = 0
        self._wall_clock = WallClockMonitor()
        self._check_at_ms: int | None = None
        """When to see whether planned times are too far away; None if there is no reason to."""
        self._check_scan = RangeScan(CHECKED_PER_TICK)
        self._has_planned_earlier = False

    def tick(self) -> None:
        """Look at what is due; to be called often."""
        node, replica = self._node, self._node.replica
        if not is_on_duty(node):
            self._term = 0
            return
        is_new_term = node.term != self._term
        if is_new_term:
            self._term, self._proposed, self._unplanned = node.term, {}, set()
        if self._wall_clock.may_be_behind(replica.now_ms, replica.wall_ms, is_new_term=is_new_term):
            self._check_at_ms = replica.now_ms
        self._propose_due(replica.now_ms, replica.wall_ms)
        if self._check_at_ms is not None and self._check_at_ms <= replica.now_ms:
            self._check_next(replica.now_ms, replica.wall_ms)

    def _propose_due(self, now_ms: int, wall_ms: int) -> None:
        view = NowView(self._node.keyspace)
        due = view.scan(*model.due_until(wall_ms), limit=DUE_PER_TICK + len(self._unplanned))
        if not due and not self._proposed:
            return
        before, self._proposed = self._proposed, {}
        for record in due:
            at_ms = before.get((record.key, record.mod_revision))
            if at_ms is None or now_ms - at_ms > RETRY_MS:
                at_ms = now_ms
                if (named := _schedule_of(view, record)) is not None:
                    self._propose(*named, wall_ms)
            self._proposed[record.key, record.mod_revision] = at_ms

    def _propose(self, namespace: str, name: str, schedule: ScheduleRecord, wall_ms: int) -> None:
        """Propose what follows from the time for one schedule."""
        propose = self._node.replica.propose_internal
        for planned_ms in schedule.unbegun:
            if planned_ms + schedule.late_ms <= wall_ms:
                propose(ScheduleMiss(namespace, name, planned_ms), "late")
        if schedule.is_paused or schedule.next_ms > wall_ms:
            return
        timetable = self._timetable_of(namespace, name, schedule)
        if timetable is None:
            return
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
        propose(command, "schedule")

    def _check_next(self, now_ms: int, wall_ms: int) -> None:
        """Plan some schedules anew that a clock which was ahead has planned too far away."""
        view = NowView(self._node.keyspace)
        _, start = model.due_until(wall_ms)
        for record in self._check_scan.next_page(view, start, model.all_due()[1]):
            if (named := _schedule_of(view, record)) is not None:
                self._plan_earlier(*named, wall_ms)
        if self._check_scan.is_complete:
            self._check_at_ms = now_ms + RETRY_MS if self._has_planned_earlier else None
            self._has_planned_earlier = False

    def _plan_earlier(
        self, namespace: str, name: str, schedule: ScheduleRecord, wall_ms: int
    ) -> None:
        timetable = self._timetable_of(namespace, name, schedule)
        if schedule.is_paused or timetable is None:
            return
        next_ms = next_after(timetable, schedule, wall_ms)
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

    def _timetable_of(
        self, namespace: str, name: str, schedule: ScheduleRecord
    ) -> Timetable | None:
        try:
            timetable = timetable_of(schedule.every, schedule.zone)
        except InvalidRequest as error:  # Another member has accepted it, with other zone tables.
            if (namespace, name) not in self._unplanned:
                self._unplanned.add((namespace, name))
                _log.warning("schedule %r will not run while this member leads: %s", name, error)
            return None
        self._unplanned.discard((namespace, name))
        return timetable


def _schedule_of(view: NowView, due: KeyValue) -> tuple[str, str, ScheduleRecord] | None:
    """Return namespace, name and record of the schedule that a ``due`` key points to."""
    namespace, name = map(str, systemkey.unpack(due.key)[4:])
    stored = view.get(model.schedule_key(namespace, name))
    return None if stored is None else (namespace, name, model.decode(stored.value))


def next_after(timetable: Timetable, schedule: ScheduleRecord, at_ms: int) -> int:
    """Give the first planned time after some time that has not had its turn."""
    next_ms = timetable.after(at_ms)
    while last_ms := schedule.turn_of(next_ms):
        next_ms = timetable.after(last_ms)
    return next_ms
