"""A virtual-time event loop, and simulated processes that can be paused and killed.

Members, disks, networks and clients all run on one `VirtualLoop`. A `Life` is one member's process.
Its tasks can be paused, as by SIGSTOP, or killed without any cleanup, as by a power failure.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from heapq import heappop, heappush
from typing import Any

from coordinator.wire.command import FORMAT

_LIFE: contextvars.ContextVar[Life | None] = contextvars.ContextVar("life", default=None)


class NothingLeft(Exception):
    """A task is waiting, but no callback or timer is scheduled."""


class NoEnd(Exception):
    """The run has exceeded its limit on events, which suggests a livelock."""


TURNS_MAX = 400_000
"""Turns of the event loop in one run; a run takes less than a quarter of that."""
PURGE_TIMERS_MIN = 1024
RESOLUTION_SECONDS = 1e-6
"""Timers that are due within this time of each other run in the same turn."""


class _Handle:
    """A scheduled callback. It is much cheaper than asyncio's, and a run has a million of them."""

    __slots__ = ("args", "callback", "context", "due")

    callback: Callable[..., Any] | None
    args: tuple[Any, ...]
    context: contextvars.Context
    due: float

    def cancel(self) -> None:
        self.callback, self.args = None, ()

    def cancelled(self) -> bool:
        return self.callback is None

    def when(self) -> float:
        return self.due


class VirtualLoop(asyncio.BaseEventLoop):
    """An event loop whose clock jumps to the next thing to do.

    A callback that was scheduled inside a `Life` runs only while that life lasts.

    Attributes:
        now: Virtual seconds.
    """

    def __init__(self, turns_max: int = TURNS_MAX) -> None:
        super().__init__()
        self.now = 1000.0
        self._turns_left = turns_max
        self._due: deque[_Handle] = deque()
        self._timers: list[tuple[float, int, _Handle]] = []
        self._timers_made = 0
        self._purge_size = PURGE_TIMERS_MIN
        self.set_exception_handler(_ignore)

    get_debug = staticmethod(bool)  # Every new future asks.

    def time(self) -> float:
        """Return the virtual time in seconds."""
        return self.now

    def call_soon(  # type: ignore[override]
        self,
        callback: Callable[..., Any],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> _Handle:
        """Run a callback in the next turn."""
        handle = _Handle()
        handle.callback, handle.args = callback, args
        handle.context = contextvars.copy_context() if context is None else context
        self._due.append(handle)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(  # type: ignore[override]
        self,
        delay: float,
        callback: Callable[..., Any],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> _Handle:
        """Run a callback after some virtual seconds."""
        return self.call_at(self.now + delay, callback, *args, context=context)

    def call_at(  # type: ignore[override]
        self,
        when: float,
        callback: Callable[..., Any],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> _Handle:
        """Run a callback at a virtual time."""
        # What is due at the same moment comes in the order in which it was asked for.
        self._timers_made = number = self._timers_made + 1
        handle = _Handle()
        handle.callback, handle.args, handle.due = callback, args, when + number * 1e-12
        handle.context = contextvars.copy_context() if context is None else context
        heappush(self._timers, (handle.due, number, handle))
        return handle

    def _run_once(self) -> None:
        """Run one turn: let time pass if nothing is due, and then run everything that is."""
        due, timers = self._due, self._timers
        if len(timers) > self._purge_size:
            timers[:] = sorted(timer for timer in timers if not timer[2].cancelled())
            self._purge_size = PURGE_TIMERS_MIN + 2 * len(timers)
        if not due and not self._stopping:  # type: ignore[attr-defined]
            while timers and timers[0][2].callback is None:
                heappop(timers)
            if not timers:
                raise NothingLeft
            self.now += max(0.0, timers[0][0] - self.now)
        self._turns_left -= 1
        if not self._turns_left:
            raise NoEnd
        end = self.now + RESOLUTION_SECONDS
        while timers and timers[0][0] < end:
            due.append(heappop(timers)[2])
        for _ in range(len(due)):
            handle = due.popleft()
            callback = handle.callback
            if callback is None:
                continue
            life = handle.context.get(_LIFE)
            try:
                if life is None or not (life.is_over or life.is_paused):
                    handle.context.run(callback, *handle.args)
                else:
                    handle.context.run(life.run, callback, *handle.args)
            except (SystemExit, KeyboardInterrupt):
                raise
            except BaseException as error:
                message = f"Exception in callback {callback!r}"
                self.call_exception_handler({"message": message, "exception": error})

    def close(self) -> None:
        """Close the loop, and drop what has not run."""
        super().close()
        self._due.clear()
        self._timers.clear()

    def run_in_executor(  # type: ignore[override]
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        """Run the function synchronously, because the simulation has no threads."""
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    def _write_to_self(self) -> None:
        pass


def _ignore(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Suppress errors about the tasks of killed processes."""


def current_life() -> Life | None:
    """Return the simulated process of the running code, or None outside any process."""
    return _LIFE.get()


class Life:
    """A member's simulated process, from its start until it stops or crashes.

    Args:
        loop: Where it runs.
        reads_format: The newest format of the log that its program knows.
    """

    def __init__(self, loop: VirtualLoop, reads_format: int = FORMAT) -> None:
        self.reads_format = reads_format
        self.is_over = False
        self._loop = loop
        self.is_paused = False
        self._waiting: deque[Callable[[], Any]] = deque()
        self._at_end: dict[object, Callable[[], None]] = {}
        self._kept: list[Any] = []
        self.context = contextvars.copy_context()
        self.context.run(_LIFE.set, self)

    def run(self, callback: Callable[..., Any], *args: Any) -> None:
        """Run a callback now, defer it if the process is paused, or drop it if it has ended."""
        if self.is_over:
            # Kept, because dropping a suspended coroutine would run its clean-up code.
            self._kept.append((callback, *args))
        elif self.is_paused:
            inside = contextvars.copy_context()
            self._waiting.append(partial(inside.run, self.run, callback, *args))
        else:
            callback(*args)

    def bury(self) -> None:
        """Run the process's cleanup code after the simulation, when it has no more effect."""
        self.is_over = self.is_paused = False
        left: list[Callable[[], Any]] = list(self._waiting)
        left += [partial(each[0], *each[1:]) for each in self._kept if isinstance(each, tuple)]
        self._waiting.clear()
        self._kept.clear()
        for callback in left:
            self._loop.call_soon(callback, context=contextvars.Context())

    def start(self, work: Any) -> asyncio.Task[Any]:
        """Start a task in this process."""
        task: asyncio.Task[Any] = self._loop.create_task(work, context=self.context)
        self._kept.append(task)
        return task

    def send(self, callback: Callable[..., Any], *args: Any) -> None:
        """Schedule a callback in this process."""
        self._loop.call_soon(callback, *args, context=self.context)

    def pause(self, seconds: float) -> None:
        """Pause the process for a while. Its clocks keep running."""
        if not self.is_paused and not self.is_over:
            self.is_paused = True
            self._loop.call_later(seconds, self._resume)

    def _resume(self) -> None:
        self.is_paused = False
        waiting, self._waiting = self._waiting, deque()
        while waiting:
            waiting.popleft()()

    def end(self) -> None:
        """Kill the process, so that none of its callbacks runs again."""
        if self.is_over:
            return
        self.is_over = True
        at_end, self._at_end = self._at_end, {}
        for callback in at_end.values():
            callback()

    def at_end(self, name: object, callback: Callable[[], None]) -> None:
        """Register a callback for the end of the process."""
        self._at_end[name] = callback

    def not_at_end(self, name: object) -> None:
        """Remove a callback that `at_end` has registered."""
        self._at_end.pop(name, None)


def end_loop(loop: VirtualLoop, lives: Iterable[Life]) -> None:
    """Let every task end, those of crashed members too, and close the loop."""
    asyncio.set_event_loop(loop)
    for life in lives:
        life.bury()
    tasks = asyncio.all_tasks(loop)
    for task in tasks:
        task.cancel()
    with contextlib.suppress(NothingLeft):
        loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
    asyncio.set_event_loop(None)
    loop.close()
