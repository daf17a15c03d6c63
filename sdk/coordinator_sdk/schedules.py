"""Schedules: functions that one process of the whole fleet runs at each planned time."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from ._arguments import check_ttl, to_milliseconds
from ._grants.grants import Grant, Grants
from ._part import ServingPart
from ._work import Work, text_of
from .errors import (
    ClientClosed,
    CoordinatorError,
    InvalidRequest,
    JobLost,
    NotFound,
    PermissionDenied,
    Unauthenticated,
    UpgradeNeeded,
)
from .protocol.schedules import (
    DONE,
    FAILED,
    SKIP,
    STOPPED,
    ScheduleCancel,
    ScheduledRunInfo,
    ScheduleFinish,
    ScheduleGet,
    ScheduleInfo,
    ScheduleJoin,
    ScheduleList,
    SchedulePause,
    ScheduleRemove,
    ScheduleResult,
    ScheduleResume,
    ScheduleRun,
    ScheduleSet,
    ScheduleTicket,
)
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._connection.connection import ClusterConnection
    from .protocol.tickets import TicketState
    from .sessions import Session, Sessions

__all__ = ["ScheduledRun", "Schedules"]

_log = logging.getLogger("coordinator_sdk")

FunctionT = TypeVar("FunctionT", bound="Callable[..., Any]")
RETRY_SECONDS = 1.0
"""How long a worker waits before it asks the cluster again that could not answer."""
RETRY_DENIED_SECONDS = 30.0
"""The same for one that has no right to the schedule: somebody may give it that."""


class ScheduledRun(Grant):
    """One run of a schedule, as its function gets it.

    Pass ``guard=run`` to writes that belong to the run: the cluster refuses them once the run is
    lost, because the process stood still or was cut off for longer than the TTL. The function is
    cancelled then.

    Attributes:
        planned: The time for which the run was planned, in the zone of the schedule. Use it, not
            the present time, to name what belongs to the run.
        tries: Which try this is, 1 for the first.
    """

    _kind = "schedules"
    _noun = "run"
    _lost_error_type = JobLost
    _cancel_request = ScheduleCancel
    _ticket_request = ScheduleTicket

    def __init__(
        self, schedules: Schedules, name: str, ttl: float, joined: asyncio.Future[None]
    ) -> None:
        super().__init__(schedules, name, None, ttl, None, None)
        self.planned: datetime = datetime.fromtimestamp(0, UTC)
        self.tries: int = 0
        self._joined = joined
        self._has_begun = False
        self._result = (STOPPED, "the worker was stopped")

    def _make_acquire(self, session: int, timeout_ms: int | None) -> ScheduleJoin:
        return ScheduleJoin(
            self._namespace, self.name, session, self._owner, self._ticket, timeout_ms, follow=True
        )

    def _make_release(self, session: Session) -> ScheduleCancel | ScheduleFinish:
        if not self._has_begun:  # it uses up no try
            return ScheduleCancel(self._namespace, self.name, self._ticket)
        return ScheduleFinish(
            self._namespace, self.name, session.id, self._owner, self._token, *self._result
        )

    def _ticket_changed(self, ticket: TicketState) -> None:
        super()._ticket_changed(ticket)
        if not self._joined.done():
            self._joined.set_result(None)

    async def _perform(self, work: Work) -> None:
        """Call the function, and note how that ended."""
        schedule = await self._link.call(ScheduleGet(self._namespace, self.name))
        run_info = next((run for run in schedule.runs if run.token == self._token), None)
        if run_info is None:
            return  # It was lost meanwhile, and whoever has it is told by other means.
        self.planned, self.tries = planned_of(run_info), run_info.tries
        self._has_begun = True
        task = asyncio.current_task()
        try:
            await work.start(self)
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, asyncio.CancelledError) and task is not None and task.cancelling():
                raise  # Else the function has cancelled itself, which is its own failure.
            self._result = (FAILED, text_of(error))
            if not self.lost.is_set():
                _log.error("schedule %r: the run failed", self.name, exc_info=error)
        else:
            self._result = (DONE, "")


def planned_of(run: ScheduledRunInfo) -> datetime:
    """The time for which a run was planned, in the zone of its schedule."""
    zone = timezone(timedelta(seconds=run.offset_s)) if run.offset_s else UTC
    return datetime.fromtimestamp(run.planned_ms / 1000, zone)


@dataclass(eq=False)
class Worker:
    """Defines a schedule, stands ready for it, and runs its function when its turn has come.

    Attributes:
        joined: Done once it stands ready for the first time, or has been refused.
    """

    schedules: Schedules
    definition: ScheduleSet
    work: Work
    ttl: float
    joined: asyncio.Future[None]

    async def serve(self) -> None:
        """Serve the schedule until the client is closed."""
        name, is_defined = self.definition.name, False
        while True:
            try:
                if not is_defined:
                    await self.schedules._link.call(self.definition)
                    is_defined = True
                async with ScheduledRun(self.schedules, name, self.ttl, self.joined) as run:
                    await run._perform(self.work)
            except NotFound:
                is_defined = False  # somebody has removed it, or restored an older backup
            except (InvalidRequest, PermissionDenied, Unauthenticated, UpgradeNeeded) as error:
                _log.error("schedule %r is not served by this process: %s", name, error)
                if not self.joined.done():
                    self.joined.set_exception(error)
                    self.joined.exception()  # it has been told
                if isinstance(error, InvalidRequest):
                    return
                await asyncio.sleep(RETRY_DENIED_SECONDS)
            except ClientClosed:
                return
            except JobLost as error:
                _log.warning("schedule %r: %s", name, error)
            except CoordinatorError as error:
                _log.warning("schedule %r: trying again: %s", name, error)
                await asyncio.sleep(RETRY_SECONDS)

    def on_task_done(self, task: asyncio.Task[None]) -> None:
        """Tell of a mistake that has ended the worker, and leave nobody waiting for it."""
        if not task.cancelled() and (error := task.exception()) is not None:
            _log.error("%s has ended", task.get_name(), exc_info=error)
        if not self.joined.done():
            self.joined.set_exception(ClientClosed("the client has been closed"))
            self.joined.exception()  # nobody has to ask


class Schedules(ServingPart, Grants[ScheduleInfo]):
    """Schedules; `Client.schedules`."""

    _kind = "schedules"
    _get_request = ScheduleGet
    _list_request = ScheduleList

    def __init__(self, link: ClusterConnection, sessions: Sessions, namespace: str) -> None:
        super().__init__(link, sessions, namespace)
        self._names: set[str] = set()
        self._workers: dict[str, Worker] = {}

    def every(
        self,
        every: str | float | timedelta,
        name: str,
        *,
        zone: str = "UTC",
        overlap: str = SKIP,
        late: float = 3600.0,
        tries: int = 1,
        keep: int = 20,
        ttl: float = DEFAULT_TTL,
    ) -> Callable[[FunctionT], FunctionT]:
        """Have one process of the whole fleet run a function at each planned time.

        Example::

            @client.schedules.every("0 3 * * *", "nightly-report", zone="Europe/Berlin")
            async def nightly(run):
                await client.kv.put(f"reports/{run.planned:%Y-%m-%d}", await report(), guard=run)

        Every process that has the function stands ready for it while its client is connected; who
        has waited for the longest time gets the next run. The schedule itself lives in the cluster:
        the last process that has started says how it is.

        Args:
            every: A cron expression of five fields, such as ``"*/15 * * * *"``, or an interval:
                ``"30s"``, ``"1h30m"``, seconds or a ``timedelta``.
            name: Name of the schedule; the same in every process.
            zone: Time zone of the cron expression.
            overlap: What becomes of a planned time while the run before it goes on: ``"skip"``
                leaves it out, ``"wait"`` begins it afterwards.
            late: Seconds after its planned time within which a run may begin. Of several that were
                missed while the cluster was away only the latest one runs.
            tries: How often a run may begin. With 1 it never begins again. With more, another
                process takes over when the one that ran it is lost. An exception is no such loss.
            keep: How many past runs can be read, at most 100.
            ttl: Seconds after which the cluster takes a run from a process that is gone.

        Returns:
            A decorator, which gives the function back as it is. The function is asynchronous, and
            takes the `ScheduledRun` or nothing.

        Raises:
            InvalidRequest: An argument is not acceptable, or the name has a function already. What
                only the cluster can tell, such as a wrong expression, is raised by `ready`.
        """
        check_ttl(ttl)
        definition = ScheduleSet(
            self._namespace,
            name,
            interval_of(every),
            zone,
            overlap,
            to_milliseconds(late, "late"),
            tries,
            keep,
        )

        def serve(function: FunctionT) -> FunctionT:
            self._register(definition, Work(function, is_async=True), ttl)
            return function

        return serve

    async def ready(self) -> None:
        """Wait until this process stands ready for all schedules whose functions it has.

        Raises:
            InvalidRequest: The cluster does not accept one of them; it names the field.
            PermissionDenied: This user may not serve one of them.
        """
        if self._served is not self._link:
            raise self._link.not_connected()
        for worker in list(self._workers.values()):
            await asyncio.shield(worker.joined)

    async def run(self, name: str) -> datetime:
        """Have a schedule run now, besides its planned times; also while it is paused.

        Returns:
            The time by which the run is known, in UTC.

        Raises:
            NotFound: There is no such schedule.
            AlreadyExists: A run goes on, and ``overlap`` lets none wait.
        """
        result = await self._link.call(ScheduleRun(self._namespace, name))
        return datetime.fromtimestamp(result.planned_ms / 1000, UTC)

    async def pause(self, name: str) -> ScheduleResult:
        """Let planned times pass without a run; what is running goes on.

        Raises:
            NotFound: There is no such schedule.
        """
        return await self._link.call(SchedulePause(self._namespace, name))

    async def resume(self, name: str) -> ScheduleResult:
        """Go on with the next planned time; those that have passed are not made up for.

        Raises:
            NotFound: There is no such schedule.
        """
        return await self._link.call(ScheduleResume(self._namespace, name))

    async def remove(self, name: str) -> ScheduleResult:
        """Remove a schedule with its history; a run that goes on is cancelled.

        The next process that starts with its function defines it anew.

        Raises:
            NotFound: There is no such schedule.
        """
        return await self._link.call(ScheduleRemove(self._namespace, name))

    # ------------------------------------------------------------- the functions of this process

    def _register(self, definition: ScheduleSet, work: Work, ttl: float) -> None:
        name = definition.name
        if name in self._names:
            raise InvalidRequest(f"name: schedule {name!r} has a function already", field="name")
        self._names.add(name)
        self._add_task(partial(self._start, definition, work, ttl))

    def _start(self, definition: ScheduleSet, work: Work, ttl: float) -> asyncio.Task[None]:
        loop = self._link.loop
        worker = Worker(self, definition, work, ttl, loop.create_future())
        task = loop.create_task(worker.serve(), name=f"schedule-{definition.name}")
        self._workers[definition.name] = worker
        task.add_done_callback(worker.on_task_done)
        return task


def interval_of(every: Any) -> str:
    """Write down how often something runs, as the cluster reads it.

    Raises:
        InvalidRequest: It is neither text nor a time of whole seconds.
    """
    if isinstance(every, str):
        return every
    seconds = every.total_seconds() if isinstance(every, timedelta) else every
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or seconds != seconds // 1:
        raise InvalidRequest(
            f"every: expected a cron expression or whole seconds, got {every!r}", field="every"
        )
    return f"{int(seconds)}s"
