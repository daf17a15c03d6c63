"""Identify the code that acquires something, and tell whether it is a test's own."""

from __future__ import annotations

import asyncio
import sys
import threading
import traceback
from typing import TYPE_CHECKING, Any

from .._base import lineage
from .._blocking.background import Background
from .._connection.process import innermost_frames
from .._workers.slot import enclosing_slots
from .._workers.worker import Worker

if TYPE_CHECKING:
    from types import FrameType

    from .._workers.slot import Slot

LIBRARY_MODULES = frozenset(
    {"anyio", "asyncio", "concurrent", "contextlib", "coordinator_sdk", "functools", "threading"}
)
"""Modules whose frames are skipped in the search for the program's own line."""


class Boundary:
    """Separates the work that has begun so far from the work that the calling thread begins next.

    Attributes:
        position: Work that began at a lower position is earlier.
        thread: The calling thread.
    """

    def __init__(self) -> None:
        self.position = lineage.next_position()
        self.thread = threading.current_thread()


class Acquirer:
    """The code that is acquiring something at this moment.

    Attributes:
        call_site: The file and line of the program; empty if the SDK acts by itself.
        functions: The code of the program's calls that are in progress.
    """

    def __init__(self) -> None:
        self._beginning = lineage.beginning()
        self._handlers = [slot for slot in enclosing_slots() if _is_handler(slot)]
        self._task = task = asyncio.current_task()
        self._thread, waiting = _blocked_caller()
        callers = _program_frames(waiting)
        self._is_blocking = waiting is not None
        # Frames above the task's own coroutine belong to the event loop's runner.
        end = None if task is None else getattr(task.get_coro(), "cr_frame", None)
        frames = _program_frames(sys._getframe(1), end) or callers
        self._outermost = (callers or frames)[-1] if frames else None
        """The outermost call of the program in the task, or in a synchronous client's caller."""
        self.functions = {frame.f_code for frame in frames + callers}
        self.call_site = f"{frames[0].f_code.co_filename}:{frames[0].f_lineno}" if frames else ""

    def is_background(self, boundary: Boundary) -> bool:
        """Whether it is still running, or part of work that began before a boundary."""
        if not all(slot.is_free for slot in self._handlers):
            return True
        if self._beginning is not None and self._beginning < boundary.position:
            return True
        if self._is_blocking and self._thread is boundary.thread:
            return False  # Its outermost call is the test runner.
        return self._is_running()

    def _is_running(self) -> bool:
        """Whether the program's call is in progress; a thread or a task may be reused after it."""
        if self._outermost is None:
            return self._task is not None and not self._task.done()
        # The task may start or stop running in its own thread between two of these checks.
        return self._is_suspended() or self._is_on_stack() or self._is_suspended()

    def _is_on_stack(self) -> bool:
        innermost = innermost_frames().get(self._thread.ident or 0)
        return self._outermost in _program_frames(innermost)

    def _is_suspended(self) -> bool:
        awaited: object = None if self._task is None else self._task.get_coro()
        while awaited is not None and getattr(awaited, "cr_frame", None) is not self._outermost:
            awaited = getattr(awaited, "cr_await", None)
        return awaited is not None


def _is_handler(slot: Slot) -> bool:
    """Whether the client has started an item by itself, as opposed to a program that reads it."""
    coroutine = None if slot.task is None else slot.task.get_coro()
    return getattr(coroutine, "cr_code", None) is Worker._repeat.__code__


def _program_frames(frame: FrameType | None, end: FrameType | None = None) -> list[FrameType]:
    """Return the program's own frames from ``frame`` up to ``end``, the innermost first."""
    frames = []
    while frame is not None:
        module = str(frame.f_globals.get("__name__", ""))
        if module.partition(".")[0] not in LIBRARY_MODULES:
            frames.append(frame)
        frame = None if frame is end else frame.f_back
    return frames


def _blocked_caller() -> tuple[threading.Thread, FrameType | None]:
    """Return the thread that waits for the current task in a synchronous client, and its frame.

    Without such a thread, return the current one and no frame.
    """
    task, innermost = asyncio.current_task(), innermost_frames()
    for thread in threading.enumerate():
        if thread.ident not in innermost:
            continue
        for frame, _ in traceback.walk_stack(innermost[thread.ident]):
            if frame.f_code is Background.run.__code__:
                job: Any = frame.f_locals.get("job")
                if job is not None and job.task is task:
                    return thread, frame
                break
    return threading.current_thread(), None
