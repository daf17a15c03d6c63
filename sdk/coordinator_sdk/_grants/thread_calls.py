"""Delays the release of a grant until the calls that its holder has left in threads have ended.

Canceling ``asyncio.to_thread`` does not stop its call. A *thread call* is one that a pool's thread
runs for an asyncio future. It belongs to the grants that its context variables list.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys
import threading
import time
import weakref
from contextvars import Context, ContextVar
from types import FrameType, FunctionType
from typing import TYPE_CHECKING, Any, Final

from .. import _green
from .._connection.clock import now
from .._connection.process import innermost_frames
from .._connection.renewal import margin
from .._parts.release_retry import release_in_background
from .._workers.sigterm import POLL_SECONDS
from .callers import EXECUTOR_CALL, current_task_ref, is_abandoned

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Set

    from .._workers.slot import Slot
    from ..protocol.requests import BaseRequest
    from ..sessions import Session

ThreadCall = tuple[FrameType, asyncio.Future[Any]]
"""The frame of a pool's worker function, and the future of the call that it was running."""
_CANCELLING: Final = (asyncio.CancelledError, TimeoutError, BaseExceptionGroup)
_MARKS_MAX: Final = 64
"""Bounds the marks of grants that a task never releases itself."""
_ANYIO: Final = "anyio._backends._asyncio"
_WORKERS: Final = {EXECUTOR_CALL[1], "WorkerThread._run_job", "WorkerThread.run"}
_FEW_THREADS: Final = 10
_PAUSE_SECONDS: Final = 0.001
"""How long each thread beyond `_FEW_THREADS` delays the next search for earlier calls."""

_marks: ContextVar[tuple[object, ...]] = ContextVar("coordinator_grants", default=())
_last_search: tuple[float, Set[object]] = 0.0, frozenset()
"""Until when `earlier_thread_calls` reuses its result, and that result."""


class _Mark(str):
    """A grant's mark, which lives as long as a context that was copied under the grant."""


def begin_thread_calls(mark: object) -> None:
    """Attribute the calls that this task and its children start from now on to a grant or task."""
    if mark is not None and mark not in (marks := _marks.get()):
        _marks.set((*marks[-_MARKS_MAX:], _Mark(mark) if isinstance(mark, str) else mark))


@contextlib.contextmanager
def thread_calls_under(ticket: str) -> Iterator[object]:
    """Attribute the calls of a ``with`` to a grant that another task holds."""
    mark = _Mark(ticket)
    _marks.set((*_marks.get(), mark))
    try:
        yield mark
    finally:
        _marks.set(tuple(each for each in _marks.get() if each is not mark))


def steps_marked(marks: Iterable[object]) -> set[ThreadCall]:
    """Return the running calls of the blocks of `thread_calls_under` with these marks."""
    ids = set(map(id, marks))
    return {
        (frame, future)
        for frame, future, context in _running_thread_calls()
        if context is not None and not ids.isdisjoint(map(id, context.get(_marks, ())))
    }


def earlier_thread_calls() -> Set[object]:
    """Return weak references to the futures of calls that are running already.

    With many threads, the result is reused for a while. It can then only lack some.
    """
    global _last_search
    if (moment := time.monotonic()) >= _last_search[0]:
        pause = (len(_threads()) - _FEW_THREADS) * _PAUSE_SECONDS
        _last_search = (
            moment + pause,
            {weakref.ref(future) for _, future, _ in _running_thread_calls()},
        )
    return _last_search[1]


def end_thread_calls(
    mark: str, earlier: Set[object], has_failed: bool, has_served: bool = False
) -> set[ThreadCall]:
    """Return the calls for which a grant's release must wait; none of them is ``earlier``.

    These are the holder's calls that were abandoned. After a failure, they include its other calls,
    and the abandoned calls of unknown origin if that failure may have canceled them. A grant that
    ``has_served`` also has the calls of its requests, which carry marks of their own.
    """
    copies = [weakref.ref(each) for each in _marks.get() if each == mark]
    if is_marked := bool(copies):
        _marks.set(tuple(each for each in _marks.get() if each != mark))
    may_have_cancelled = has_failed and _may_have_cancelled(sys.exception())
    if is_marked and copies[0]() is None and not (may_have_cancelled or has_served):
        return set()  # No context has the mark any more, so no call has it.
    # Another task may have acquired it for this one, as `wait_for` does before Python 3.12.
    own = [mark] if is_marked else [mark, current_task_ref()]
    calls = set()
    for frame, future, context in _running_thread_calls():
        if context is not None and any(each in own for each in context.get(_marks, ())):
            if (has_failed and not future.done()) or _was_abandoned(frame, future):
                calls.add((frame, future))
        elif may_have_cancelled and (context is None or not is_marked) and future.cancelled():
            calls.add((frame, future))
    return {call for call in calls if weakref.ref(call[1]) not in earlier}


def thread_calls_of(slot: Slot) -> set[ThreadCall]:
    """Return the calls that a worker's item is running."""
    return {
        call[:2] for call in _running_thread_calls() if call[2] is not None and slot.owns(call[2])
    }


def _may_have_cancelled(error: BaseException | None) -> bool:
    """Whether a failure stems from a cancellation, timeout or task group, or is unknown."""
    if error is None:
        return True
    while error is not None and not isinstance(error, _CANCELLING):
        error = error.__context__
    return error is not None


def _was_abandoned(frame: FrameType, future: asyncio.Future[Any]) -> bool:
    # AnyIO cancels no future. Only with `run_in_executor` can a program await one later.
    is_executor = frame.f_code.co_qualname == EXECUTOR_CALL[1]
    return future.cancelled() if is_executor else is_abandoned(future)


def _running_thread_calls() -> Iterator[tuple[FrameType, asyncio.Future[Any], Context | None]]:
    """Yield each running call, and its submitter's context if that is known."""
    pooled = [thread.ident or 0 for thread in _threads() if _is_pooled(thread)]
    for frame in map(innermost_frames().get, pooled) if pooled else ():
        while frame is not None:
            if frame.f_code.co_qualname in _WORKERS:
                future, context = _thread_call_in(frame)
                if isinstance(future, asyncio.Future):
                    yield frame, future, context if isinstance(context, Context) else None
            frame = frame.f_back


def _threads() -> list[threading.Thread]:
    return [] if _green.library() else threading.enumerate()  # Greenlets have no listed frames.


def _is_pooled(thread: threading.Thread) -> bool:
    target = getattr(thread, "_target", None) or thread
    return getattr(target, "__module__", "") in (EXECUTOR_CALL[0], _ANYIO)


def _thread_call_in(frame: FrameType) -> tuple[object, object]:
    """Return the future and the context of the call that a pool's worker function is running."""
    module = frame.f_globals.get("__name__")
    if module == _ANYIO:
        worker, job = frame.f_locals.get("self"), frame.f_locals.get("item")
        # In older releases, a stopped or idle worker keeps its last future.
        if job is None or worker in getattr(worker, "idle_workers", ()):
            return None, None
        return frame.f_locals.get("future"), frame.f_locals.get("context")
    item = frame.f_locals.get("self") if module == EXECUTOR_CALL[0] else None
    call = getattr(item, "future", None)
    for callback in () if call is None or call.done() else getattr(call, "_done_callbacks", ()):
        if isinstance(callback, FunctionType) and callback.__module__ == "asyncio.futures":
            # `inspect.getclosurevars` would disassemble the function for each release.
            names = callback.__code__.co_freevars
            cells = dict(zip(names, callback.__closure__ or (), strict=True))
            future = getattr(cells.get("destination"), "cell_contents", None)
            if callbacks := getattr(future, "_callbacks", None):
                return future, callbacks[0][1]
            # A canceled future has no callbacks left, but `to_thread` submits `Context.run`.
            function = getattr(item, "fn", None) or getattr(item, "task", [None])[0]
            return future, getattr(getattr(function, "func", None), "__self__", None)
    return None, None


def is_running(calls: Collection[ThreadCall]) -> bool:
    """Return whether any of these calls is still running."""
    return any(_thread_call_in(frame)[0] is future for frame, future in calls)


class LateRelease:
    """Stands in for a grant in its session, which therefore expires if the client closes first.

    It waits for calls, and for the task and the threads of a ``slot``. A program may have given up
    on a call because it hangs. So the wait ends after the TTL or the grace period, whichever is
    longer. Work that ``is_overdue`` is expected to hang, and gets only as long as in a partition.
    """

    token = 1  # It is held, not queued.
    _title = ""
    holder_is_beside: Callable[[object], bool] | None = None
    """While it waits for the holder itself, returns whether that is other code than a closer."""

    def __init__(
        self,
        name: str,
        session: Session,
        request: BaseRequest[Any],
        calls: Collection[ThreadCall],
        on_end: Callable[[], None] | None = None,
        slot: Slot | None = None,
        *,
        is_overdue: bool = False,
    ) -> None:
        self._name, self._session, self._request, self._on_end = name, session, request, on_end
        self._is_overdue, self._is_sent = is_overdue, False
        patience = max(session.ttl, session._connection.workers.grace or 0)
        self._deadline = now() + (margin(session.ttl) if is_overdue else patience)
        session.attach(self)
        self.wait_for(calls, slot)

    def wait_for(self, calls: Collection[ThreadCall], slot: Slot | None) -> None:
        """Replace what it waits for; its deadline stays."""
        self._thread_calls, self._slot = calls, slot
        self._release_if_due()

    def _release_if_due(self) -> None:
        if self._is_sent:
            return
        connection, slot = self._session._connection, self._slot
        is_working = slot is not None and (slot.is_cut_off or not slot.is_free)
        is_working |= is_running(self._thread_calls)
        if now() >= self._deadline or not is_working:
            if is_working and not self._is_overdue:
                logging.getLogger("coordinator_sdk").error(
                    "%s has expired while its work is still running, so that work may "
                    "overlap the next holder: keep it shorter than the TTL, or let it call check()",
                    self._name,
                )
            self._is_sent = True
            release_in_background(connection, self._request, on_end=self._on_end)
            self._session.detach(self)
        elif not connection.closed:
            connection.own_loop.call_later(POLL_SECONDS, self._release_if_due)

    @property
    def _ends_on_sigterm(self) -> bool:
        """Whether the end of the process ends its work; a cleanup may have left a child behind."""
        return self._slot is None or not self._slot.is_cut_off

    def _is_in_use(self, closer: object) -> bool:
        return self.holder_is_beside is None or self.holder_is_beside(closer)

    def _make_cancel(self) -> BaseRequest[Any]:
        return self._request

    def session_lost(self, reason: str) -> None:
        """Do nothing, because the program no longer holds the grant."""
