"""The background thread with the client's event loop, and the jobs that other threads submit.

An exception from a signal handler, such as `KeyboardInterrupt`, can hit a thread between any two
steps. So a calling thread never acquires or releases anything itself: the loop does, and it undoes
a job when it sees that the caller no longer waits for it.
"""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # noqa: F401 - or the loop imports it later; see `reaching`
import contextlib
import sys
import threading
import weakref
from collections import deque
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from .. import _green
from .._base.waiting import SLICE_SECONDS, join_in_slices
from .._connection.calls import note_failure
from .._connection.process import PROCESS
from ..errors import ClientClosed
from .log_queue import LogQueue
from .native import NativeLoop, NativeThread

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

T = TypeVar("T")
SWEEP_SECONDS = 0.25
"""Longest delay before an object that was dropped without its exit is cleaned up."""


class CleanupRef(weakref.ref[Any]):
    """A weak reference that queues a cleanup for the loop when its referent is collected.

    Its callback is ``deque.append``, which runs no line of Python, so no exception can interrupt
    it.
    """

    __slots__ = ("cleanup", "is_in_use")
    cleanup: Callable[[], None]
    is_in_use: Callable[[], bool]


class Job(Generic[T]):
    """A piece of work for the loop, and its outcome for the waiting thread.

    Attributes:
        value: The result.
        error: The exception, if it failed.
    """

    value: T

    def __init__(
        self,
        work: Callable[[], Any],
        undo: Callable[[T], Coroutine[Any, Any, Any] | None] | None,
        must_finish: bool,
        wakeup: _green.Wakeup | None = None,
    ) -> None:
        self.error: BaseException | None = None
        self._work = work
        self._undo = undo
        self._must_finish = must_finish
        self._is_abandoned = False
        self._is_begun = False
        self._is_finished = False
        self._is_answered = False
        self.task: asyncio.Task[T] | None = None
        # A bare lock for each job: an interrupted thread cannot keep the loop from releasing it.
        self._unanswered = wakeup or _green.native_lock()
        if wakeup is None:
            self._unanswered.acquire()

    def wait(self) -> None:
        """Wait for the outcome; runs in the calling thread."""
        while not self._unanswered.acquire(timeout=SLICE_SECONDS):
            pass  # An exception that another thread has set for this one is raised here.

    def begin(self, background: Background) -> None:
        """Start the work; runs in the loop."""
        background.jobs.discard(self)
        if self._is_begun or self._is_abandoned:
            return
        self._is_begun = True
        background.sweep()
        if background.is_stopped:
            self.fail(closed_error())
            return
        try:
            outcome = self._work()
        except Exception as error:
            self.fail(error)
            return
        if asyncio.iscoroutine(outcome):
            background.jobs.add(self)
            self.task = background.loop.create_task(outcome)
            self.task.add_done_callback(lambda task: self._finish(background, task))
        else:
            self.value = outcome
            self._answer()

    def fail(self, error: BaseException) -> None:
        """Answer with an error, unless already answered."""
        if not self._is_answered:
            self.error = error
            self._answer()

    def _answer(self) -> None:
        self._is_answered = True
        self._unanswered.release()

    def abandon(self, background: Background) -> None:
        """Cancel or undo the work of an interrupted thread, unless it must finish; in the loop."""
        if self._must_finish:
            self.begin(background)
        elif not self._is_abandoned:
            background.jobs.discard(self)
            self._is_abandoned = True
            if self._is_answered:
                if self.error is None:
                    self._run_undo(background)
            elif self.task is not None and self.task.done():
                # Its callback may come after the thread's next call, which must see it undone.
                self._finish(background, self.task)
            elif self.task is not None:
                self.task.cancel()

    def _finish(self, background: Background, task: asyncio.Task[T]) -> None:
        if self._is_finished:
            return
        self._is_finished = True
        background.jobs.discard(self)
        if task.cancelled():
            self.fail(closed_error())
            return
        error = task.exception()
        if error is not None:
            self.fail(error)
            return
        self.value = task.result()
        if self._is_abandoned:
            self._run_undo(background)
        self._answer()

    def _run_undo(self, background: Background) -> None:
        undoing = None if self._undo is None else self._undo(self.value)
        if undoing is not None:
            background.spawn(undoing)


def closed_error() -> ClientClosed:
    """Return the error for a call that comes after the client was closed."""
    return ClientClosed("the client has been closed")


class ClientThread(threading.Thread):
    """A client's background thread; the class tells it from the program's threads at exit."""


def _start_log_thread(deliver: Callable[[], None]) -> None:
    if _green.library() is None:
        ClientThread(target=deliver, name="coordinator-log", daemon=True).start()
    elif (hub := _green.program_hub()) is not None:
        hub.spawn(deliver)  # Log handlers use patched locks and sockets.
    else:
        _green.start_native(deliver)


class Background:
    """A thread with an event loop.

    It holds no reference to its users, so that a dropped client can be garbage collected.

    Attributes:
        loop: Its event loop.
        thread: The thread.
        ident: The thread's native id, while it runs.
        hub: Runs the program's functions under gevent or eventlet.
        generation: Identifies the process that created it; a forked child has another one.
        logs: The log records of the loop.
        jobs: The jobs that threads are waiting for.
        is_stopped: Whether the loop has stopped accepting work.
        is_serving: Whether the client has been given a handler, a callback or a service instance.
    """

    def __init__(self, has_work: Callable[[], bool]) -> None:
        """Create the thread; ``has_work`` returns whether the client holds anything right now."""
        self._has_work = has_work
        self._is_keeping_hub = False
        self.is_serving = False
        self.generation = PROCESS.generation
        self.jobs: set[Job[Any]] = set()
        self.is_stopped = False
        self._is_ending = False
        self._collected: deque[CleanupRef] = deque()
        self._cleanup_refs: dict[int, CleanupRef] = {}
        self._tasks: set[asyncio.Task[Any]] = set()
        self._sweeper: asyncio.TimerHandle | None = None
        self.ident: int | None = None
        self.hub: _green.Hub | None = None
        self.logs = LogQueue(_start_log_thread)
        self.thread: ClientThread | NativeThread
        if _green.library() is None:
            self.thread = ClientThread(target=self._serve, name="coordinator-client", daemon=True)
            # This logs, and a handler that calls the client would create another loop, and so on.
            self.loop = self.logs.capture(asyncio.new_event_loop)
        else:
            self.thread = NativeThread(self._serve)
            self.loop = NativeLoop()

    @property
    def is_inherited(self) -> bool:
        """Whether it belongs to the parent of this forked process."""
        return self.generation != PROCESS.generation

    def run(
        self,
        work: Callable[[], Coroutine[Any, Any, T]],
        undo: Callable[[T], Coroutine[Any, Any, Any] | None] | None = None,
        *,
        must_finish: bool = False,
    ) -> T:
        """Run work in the loop, and wait for its result.

        Args:
            work: The function to call; if it returns a coroutine, that is awaited.
            undo: Undoes the result if the waiting thread is interrupted.
            must_finish: Whether the work runs even if the waiting thread is interrupted.

        Raises:
            ClientClosed: The client has been closed, or the interpreter is shutting down.
        """
        if sys.is_finalizing():
            raise ClientClosed("the interpreter is shutting down: no more requests can be sent")
        if _green.native_ident() == self.ident:
            if not must_finish:
                raise ClientClosed(
                    "the sync client cannot be used from its own event loop: move the call out "
                    "of the callback, or into another thread"
                )
            # A finalizer that the garbage collector runs here cannot wait.
            Job(work, undo, must_finish).begin(self)
            return cast("T", None)
        wakeup = None if _green.library() is None else self._green_wakeup()
        job = Job(work, undo, must_finish, wakeup)
        try:
            self._submit(job)
            job.wait()
            if self.logs.entries:
                self.logs.catch_up()
            error = job.error
            if error is None:
                return job.value
        except BaseException:
            with contextlib.suppress(RuntimeError):  # the loop has been closed
                self.loop.call_soon_threadsafe(job.abandon, self)
            raise
        try:
            raise error
        finally:
            del job, error  # break the reference cycle through the traceback

    def _green_wakeup(self) -> _green.Wakeup:
        """Return what the calling greenlet waits for, and adopt the hub of the main thread."""
        if self.hub is None and not self.is_stopped and (hub := _green.current_hub()).is_main:
            self.hub = hub
        if self.hub is not None and not self._is_keeping_hub:
            self._is_keeping_hub = True
            self.hub.keep_alive_while(self._needs_hub)
        return _green.Wakeup()

    def _needs_hub(self) -> bool:
        """Return whether the client works for a program that may have nothing else to wait for."""
        is_busy = bool(self.jobs) or self.is_serving or self._has_work() or self._is_any_in_use()
        self._is_keeping_hub = is_busy and not (self.is_stopped or self.is_inherited)
        return self._is_keeping_hub

    def _submit(self, job: Job[Any]) -> None:
        self.jobs.add(job)
        try:
            self.loop.call_soon_threadsafe(job.begin, self)
        except RuntimeError:
            if not self.loop.is_closed():
                raise
            self.jobs.discard(job)
            raise closed_error() from None

    def spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        """Start a task that nobody waits for; runs in the loop."""
        if self.is_stopped:
            work.close()
            return
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(note_failure)

    # ------------------------------------------------------------- cleanup of dropped objects

    def on_collected(
        self, referent: object, cleanup: Callable[[], None], is_in_use: Callable[[], bool] = bool
    ) -> CleanupRef:
        """Run a cleanup in the loop once ``referent`` has been garbage collected.

        Args:
            referent: The object to track.
            cleanup: The function to call.
            is_in_use: Returns whether it may be dropped at any moment, so that sweeping must
                continue; by default never.
        """
        ref = CleanupRef(referent, self._collected.append)
        ref.cleanup, ref.is_in_use = cleanup, is_in_use
        self._cleanup_refs[id(ref)] = ref
        return ref

    def cancel_cleanup(self, ref: CleanupRef) -> None:
        """Undo `on_collected`."""
        self._cleanup_refs.pop(id(ref), None)

    def start_sweeping(self) -> None:
        """Call `sweep` periodically while a tracked object is in use; runs in the loop."""
        if self._sweeper is None:
            self._sweeper = self.loop.call_later(SWEEP_SECONDS, self._tick)

    def start_sweeping_threadsafe(self) -> None:
        """Call `start_sweeping` from any thread."""
        with contextlib.suppress(RuntimeError):  # the loop has been closed
            self.loop.call_soon_threadsafe(self.start_sweeping)

    def _tick(self) -> None:
        self._sweeper = None
        self.sweep()
        if self._is_any_in_use():
            self.start_sweeping()

    def _is_any_in_use(self) -> bool:
        return any(ref.is_in_use() for ref in list(self._cleanup_refs.values()))

    def sweep(self) -> None:
        """Run the cleanups of collected objects; runs in the loop."""
        while self._collected:
            ref = self._collected.popleft()
            if self._cleanup_refs.pop(id(ref), None) is not None:
                ref.cleanup()

    # ------------------------------------------------------------- shutdown

    def end(self, close: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Close the client, then end the thread; does not wait."""
        with contextlib.suppress(RuntimeError):
            self.loop.call_soon_threadsafe(self._end, close)

    def join(self, within: float, *, may_yield: bool = True) -> None:
        """Wait for the thread to end, unless that is impossible from here."""
        if self.is_inherited or sys.is_finalizing():
            return
        if _green.native_ident() == self.ident or not self.thread.ident:
            return
        if isinstance(self.thread, NativeThread):
            self.thread.join(within, may_yield=may_yield)
        else:
            join_in_slices(self.thread, within)

    def flush_logs(self, patience: float, deadline: float) -> None:
        """See `LogQueue.flush`; does nothing where waiting is impossible."""
        is_in_loop = hasattr(_green.this_thread, "background")
        if not (self.is_inherited or is_in_loop or sys.is_finalizing()):
            self.logs.flush(patience, deadline)

    def _end(self, close: Callable[[], Coroutine[Any, Any, None]]) -> None:
        if not self._is_ending:
            self._is_ending = True
            self.sweep()
            self.spawn(self._close_and_stop(close))

    async def _close_and_stop(self, close: Callable[[], Coroutine[Any, Any, None]]) -> None:
        try:
            await close()
        finally:
            self.loop.stop()

    def _serve(self) -> None:
        self.logs.capture(self._run_loop)

    def _run_loop(self) -> None:
        self.ident = _green.native_ident()
        _green.this_thread.background = self
        loop = self.loop
        asyncio.set_event_loop(loop)
        try:
            loop.run_forever()
        finally:
            self.is_stopped = True
            left = asyncio.all_tasks(loop)
            for task in left:
                task.cancel()
            if left:
                loop.run_until_complete(asyncio.gather(*left, return_exceptions=True))
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.close()
            for job in list(self.jobs):
                job.fail(closed_error())
            self.ident = None
