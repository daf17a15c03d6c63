"""Schedules: functions that one worker of the whole fleet runs at each planned time."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from .kv import Id
from .requests import OVERLOOKED, ChangeRequest, RepeatableRequest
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
"""What happens to a planned time that arrives while the previous run is still active."""

WAITING = "waiting"
"""No worker has started it yet, or the previous run is still active."""
RUNNING = "running"
DONE = "done"
FAILED = "failed"
LOST = "lost"
"""The worker was lost before the run ended, and no try is left."""
MISSED = "missed"
"""The run could not start in time."""
SKIPPED = "skipped"
"""The previous run was still active, or the schedule was paused before the run started."""
STOPPED = "stopped"
"""Reported by a worker that has to stop: another one takes over if a try is left."""
OUTCOMES = (DONE, FAILED, STOPPED)
"""How a worker may end a run."""


class ScheduleSet(Named, ChangeRequest["ScheduleResult"], tag="schedules.set"):
    """Create or change a schedule; an active run continues.

    ``every`` is a cron expression of five fields, evaluated in ``zone``, or an interval such as
    ``30s``, ``5m`` or ``1h30m``. ``overlap`` is ``skip`` or ``wait``. A run that cannot start
    within ``late_ms`` of its planned time is missed. ``tries`` is how many times it may be started.
    ``keep`` is the number of past runs that are kept.
    """

    every: str
    zone: str = "UTC"
    overlap: str = SKIP
    late_ms: int = 3_600_000
    tries: int = 1
    keep: int = 20


class ScheduleJoin(NamedOwner, ChangeRequest[TicketState], tag="schedules.join"):
    """Queue as a worker for the next run, which goes to the one that has waited longest.

    With ``confirms``, a granted ticket is only an offer, which the worker accepts with
    `ScheduleBegin`; without it, the grant starts the run. A distant worker asks for more time to
    accept with ``offer_ms``. ``ticket``, ``timeout_ms`` and ``follow`` are as in `LockAcquire`.
    """

    fields_since: ClassVar = {"confirms": OVERLOOKED, "offer_ms": OVERLOOKED}

    ticket: str = ""
    timeout_ms: int | None = None
    follow: bool = False
    confirms: bool = False
    offer_ms: int = 0


class ScheduleBegin(OwnGrant, ChangeRequest["ScheduledRunInfo"], tag="schedules.begin"):
    """Confirm the start of the run that was offered; only now does it count as a try."""


class ScheduleFinish(OwnGrant, ChangeRequest["ScheduleResult"], tag="schedules.finish"):
    """End a run: ``done``, ``failed`` with a text, or ``stopped`` for another to take over."""

    state: str = DONE
    text: str = ""


class ScheduleCancel(NamedTicket, ChangeRequest["ScheduleResult"], tag="schedules.cancel"):
    """Leave the queue; a run that was granted but not started goes to the next worker."""


class ScheduleTicket(ReadTicket, RepeatableRequest[TicketState], tag="schedules.ticket"):
    """Read the state of a ticket; ``follow`` as in `LockTicket`."""


class ScheduleRun(Named, ChangeRequest["ScheduleRunResult"], tag="schedules.run"):
    """Run a schedule now, in addition to its planned times."""


class SchedulePause(Named, ChangeRequest["ScheduleResult"], tag="schedules.pause"):
    """Skip waiting and future runs; a run that has started continues."""


class ScheduleResume(Named, ChangeRequest["ScheduleResult"], tag="schedules.resume"):
    """Resume with the next planned time; those that have passed are not run."""


class ScheduleRemove(Named, ChangeRequest["ScheduleResult"], tag="schedules.remove"):
    """Remove a schedule and its history; an active run loses its grant."""


class ScheduleGet(ReadGrant, RepeatableRequest["ScheduleInfo"], tag="schedules.get"):
    """Read a schedule with its runs, now or at a past revision."""


class ScheduleList(ListGrants, RepeatableRequest["ScheduleListResult"], tag="schedules.list"):
    """List schedules, each with its last run, now or at a past revision."""


class ScheduledRunInfo(Struct, array_like=True):
    """One planned time, and its outcome.

    Attributes:
        planned_ms: The planned Unix time, which identifies the run.
        state: ``waiting``, ``running``, ``done``, ``failed``, ``lost``, ``missed`` or ``skipped``.
        tries: How many times it was started.
        token: Fencing token of the last try; 0 if there was none.
        started_ms: When the last try started; 0 if there was none.
        ended_ms: When it ended; 0 until then.
        text: The error if it failed; otherwise the reason, if it was ended from outside.
        offset_s: How far the schedule's zone is ahead of UTC at the planned time.
        times: How many planned times the record represents. More than 1 after a long outage: the
            earlier times were missed too, and have no records of their own.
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
    times: int = 1


class ScheduleWorker(Struct, array_like=True):
    """A worker that waits for a run."""

    session: Id
    owner: str
    since_ms: int
    application: str = ""
    host: str = ""
    pid: int = 0


class ScheduleInfo(Struct, array_like=True):
    """A schedule.

    Attributes:
        next_ms: The next planned time; 0 while it is paused, and briefly after it is created.
        ready: How many workers are waiting.
        workers: The first of them, in the order in which they get runs; left out in a list.
        runs: The most recent runs, newest first; in a list only the last one, and the running one.
        missed: How many planned times were missed in total, including those no longer in ``runs``.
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
    missed: int = 0


class ScheduleListResult(Struct, array_like=True):
    """Answer to `ScheduleList`."""

    schedules: list[ScheduleInfo]
    next: str = ""


class ScheduleResult(ChangeResult):
    """Answer to a change of a schedule: the revision, and whether anything changed."""


class ScheduleRunResult(Struct, array_like=True):
    """Answer to `ScheduleRun`: the planned time that identifies the run."""

    revision: int
    planned_ms: int
