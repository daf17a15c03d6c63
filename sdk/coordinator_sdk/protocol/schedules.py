"""Schedules: functions that one worker of the whole fleet runs at each planned time."""

from __future__ import annotations

from msgspec import Struct

from .kv import Id
from .requests import ChangeRequest, RepeatableRequest
from .tickets import (
    ChangeResult,
    ListGrants,
    Named,
    NamedOwner,
    NamedTicket,
    OwnGrant,
    ReadGrant,
    ReadTicket,
    TicketState,
)

SKIP = "skip"
WAIT = "wait"
OVERLAPS = (SKIP, WAIT)
"""What becomes of a planned time that comes while the run before it goes on."""

WAITING = "waiting"
"""No worker is ready, or the run before it goes on."""
RUNNING = "running"
DONE = "done"
FAILED = "failed"
LOST = "lost"
"""The worker was gone before the run had ended, and there is no try left."""
MISSED = "missed"
"""The run could not begin in time."""
SKIPPED = "skipped"
"""The run before it still went on."""
STOPPED = "stopped"
"""What a worker says that has to stop: another one goes on, if there is a try left."""
OUTCOMES = (DONE, FAILED, STOPPED)
"""How a worker may end a run."""


class ScheduleSet(Named, ChangeRequest["ScheduleResult"], tag="schedules.set"):
    """Define a schedule, or change it; what is running goes on.

    ``every`` is a cron expression of five fields, read in ``zone``, or an interval such as ``30s``,
    ``5m`` or ``1h30m``. ``overlap`` is ``skip`` or ``wait``. A run that cannot begin within
    ``late_ms`` of its planned time is missed. ``tries`` is how often it may begin. ``keep`` is the
    number of past runs that can be read.
    """

    every: str
    zone: str = "UTC"
    overlap: str = SKIP
    late_ms: int = 3_600_000
    tries: int = 1
    keep: int = 20


class ScheduleJoin(NamedOwner, ChangeRequest[TicketState], tag="schedules.join"):
    """Stand ready for the next run; it is granted to whoever has waited for the longest time.

    Ticket, ``timeout_ms`` and ``follow`` are those of `LockAcquire`.
    """

    ticket: str = ""
    timeout_ms: int | None = None
    follow: bool = False


class ScheduleFinish(OwnGrant, ChangeRequest["ScheduleResult"], tag="schedules.finish"):
    """End a run: ``done``, ``failed`` with a text, or ``stopped`` for another worker to go on."""

    state: str = DONE
    text: str = ""


class ScheduleCancel(NamedTicket, ChangeRequest["ScheduleResult"], tag="schedules.cancel"):
    """Stand ready no more; a run that was granted, but not begun, goes to the next worker."""


class ScheduleTicket(ReadTicket, RepeatableRequest[TicketState], tag="schedules.ticket"):
    """Read the state of a ticket; ``follow`` is that of `LockTicket`."""


class ScheduleRun(Named, ChangeRequest["ScheduleRunResult"], tag="schedules.run"):
    """Have a schedule run now, besides its planned times."""


class SchedulePause(Named, ChangeRequest["ScheduleResult"], tag="schedules.pause"):
    """Let planned times pass without a run; what is running goes on."""


class ScheduleResume(Named, ChangeRequest["ScheduleResult"], tag="schedules.resume"):
    """Go on with the next planned time; those that have passed are not made up for."""


class ScheduleRemove(Named, ChangeRequest["ScheduleResult"], tag="schedules.remove"):
    """Remove a schedule with its history; a run that goes on loses its grant."""


class ScheduleGet(ReadGrant, RepeatableRequest["ScheduleInfo"], tag="schedules.get"):
    """Read a schedule with its runs, now or at a past revision."""


class ScheduleList(ListGrants, RepeatableRequest["ScheduleListResult"], tag="schedules.list"):
    """List schedules, each with its last run, now or at a past revision."""


class ScheduledRunInfo(Struct, array_like=True):
    """One planned time, and what came of it.

    Attributes:
        planned_ms: Unix time for which it was planned, by which it is known.
        state: ``waiting``, ``running``, ``done``, ``failed``, ``lost``, ``missed`` or ``skipped``.
        tries: How often it has begun.
        token: Fencing token of the last try; 0 if there was none.
        started_ms: When the last try began; 0 if there was none.
        ended_ms: When it ended; 0 before.
        text: The error, if it failed; else why it ended, if not by itself.
        offset_s: How far the schedule's zone is ahead of UTC at the planned time.
    """

    planned_ms: int
    state: str
    tries: int = 0
    token: int = 0
    started_ms: int = 0
    ended_ms: int = 0
    owner: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0
    text: str = ""
    offset_s: int = 0


class ScheduleWorker(Struct, array_like=True):
    """A worker that stands ready."""

    session: Id
    owner: str
    since_ms: int
    application: str = ""
    host: str = ""
    pid: int = 0


class ScheduleInfo(Struct, array_like=True):
    """A schedule.

    Attributes:
        next_ms: The next planned time; 0 while it is paused, or for a moment when it is new.
        ready: How many workers stand ready.
        workers: The first of them, in the order in which they get runs; none in a list.
        runs: What came of the last planned times, the newest first; in a list only the last one.
    """

    namespace: str
    name: str
    every: str
    zone: str
    overlap: str
    late_ms: int
    tries: int
    keep: int
    paused: bool
    next_ms: int
    ready: int
    workers: list[ScheduleWorker] = []
    runs: list[ScheduledRunInfo] = []


class ScheduleListResult(Struct, array_like=True):
    """Answer to `ScheduleList`."""

    schedules: list[ScheduleInfo]
    next: str = ""


class ScheduleResult(ChangeResult):
    """Answer to a change of a schedule: whether there was anything to change."""


class ScheduleRunResult(Struct, array_like=True):
    """Answer to `ScheduleRun`: the time by which the run is known."""

    revision: int
    planned_ms: int
