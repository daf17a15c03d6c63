"""One running item of work, and how to tell which items the calling code belongs to."""

from __future__ import annotations

import asyncio
import contextlib
from contextvars import ContextVar
from threading import get_ident
from typing import TYPE_CHECKING, Any

from .reads import forget_reads, taken_slots

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence
    from contextvars import Context

CLEANUP_SECONDS = 0.4
"""How long a stop waits for work that it has cancelled."""


class Slot:
    """An item that is being handled; it stays occupied until its task and threads have ended.

    Attributes:
        task: The task that runs the item; None if a thread of the program does.
        thread: The identifier of the program's thread that runs the item; 0 if there is none.
        is_cancelled: Whether the grace period has ended for it.
        is_cut_off: Whether its cleanup was cancelled too, so that what it started may go on.
        threads: How many threads of `run_in_thread` still run for it.
        stops: How many stops its own code is waiting for.
    """

    __slots__ = (
        "_cancel",
        "_holds",
        "_is_ended",
        "_on_free",
        "_waiters",
        "is_cancelled",
        "is_cut_off",
        "stops",
        "task",
        "thread",
        "threads",
    )

    def __init__(
        self,
        on_free: Callable[[Slot], object],
        cancel: Callable[[], object] | None,
        task: asyncio.Task[Any] | None,
    ) -> None:
        self.task = task
        self.is_cancelled = self.is_cut_off = False
        self.thread = 0
        self.threads = 0
        self.stops = 0
        self._on_free = on_free
        self._cancel = cancel
        self._holds = 1
        self._is_ended = False
        self._waiters: list[asyncio.Future[None]] = []

    @property
    def is_free(self) -> bool:
        """Whether everything that ran for the item has ended."""
        return not self._holds

    def owns(self, context: Context) -> bool:
        """Return whether a context is that of the item's code."""
        return any(mark.slot is self for mark in context.get(_marks, ()))

    def end(self) -> None:
        """Report that the item is settled; further calls do nothing."""
        if not self._is_ended:
            self._is_ended = True
            self.release()

    def end_and_release(self) -> bool:
        """Do `end` and `release` in one step, and return whether the slot is free."""
        if not self._is_ended:
            self._is_ended = True
            self._holds -= 1
        self.release()
        return not self._holds

    def hold(self) -> None:
        """Keep the slot occupied until `release`, even after `end`."""
        self._holds += 1

    def release(self) -> None:
        """Undo one `hold`."""
        self._holds -= 1
        if not self._holds:
            self._on_free(self)
        if self._waiters:
            self.notify()

    def notify(self) -> None:
        """Wake those who wait in `changed`."""
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    async def changed(self) -> None:
        """Wait until it is released or cancelled, or its own code begins to wait for a stop."""
        waiter = asyncio.get_running_loop().create_future()
        self._waiters.append(waiter)
        await waiter

    def cancel(self) -> None:
        """Interrupt the item, once."""
        if self.is_cancelled or self.is_free:
            return
        self.is_cancelled = True
        if self._cancel is not None and not self._is_ended:
            self._cancel()
        elif self.task is not None:
            self.task.cancel("the worker was stopped")
        self.notify()

    @property
    def is_task_running(self) -> bool:
        """Whether a task still runs for it, as opposed to threads, which cannot be cancelled."""
        return self.task is not None and not self.task.done() and self._holds > self.threads


class CallerMark:
    """Marks the calling task or thread, and the tasks that it starts, as the work of a slot.

    A thread of the synchronous client creates its mark first, and the event loop fills it in.
    """

    __slots__ = ("slot", "thread")

    def __init__(self, slot: Slot | None = None) -> None:
        self.slot = slot
        self.thread = get_ident() if slot is None else 0
        live = [self]
        for mark in _marks.get():
            if mark.slot is not None and mark.slot._holds:
                live.insert(-1, mark)
        _marks.set(live)

    def adopt(self) -> None:
        """Give the marked thread the slot that the current task has just begun, if any."""
        task = asyncio.current_task()
        for slot in enclosing_slots():
            if slot.task is task:
                self.slot, slot.task = slot, None
                slot.thread = self.thread


_marks: ContextVar[Sequence[CallerMark]] = ContextVar("slots", default=())


def enclosing_slots() -> list[Slot]:
    """Return the occupied slots that the calling code belongs to, the innermost last."""
    marked = [mark.slot for mark in _marks.get() if mark.slot is not None and not mark.slot.is_free]
    return taken_slots() + marked


def leave_slots() -> None:
    """Declare that the current task is independent of the handler that started it."""
    _marks.set(())
    forget_reads()


async def finish_slots(slots: Collection[Slot], grace: float) -> None:
    """Wait until the slots are free, and cancel those that outlast the grace period.

    The caller's own slots are neither awaited nor cancelled. Nor do two handlers that both call
    this wait for each other.

    Args:
        slots: The occupied slots; the collection may change meanwhile.
        grace: The grace period in seconds.
    """
    own = enclosing_slots()

    def others() -> list[Slot]:
        return [slot for slot in slots if not (own and slot.stops)]

    for slot in own:
        slot.stops += 1
        slot.notify()
    try:
        try:
            if grace:
                await _wait_while(others, lambda slot: not slot.is_cancelled, grace)
        finally:
            for slot in others():
                slot.cancel()
        await _wait_while(others, lambda slot: slot.is_task_running, CLEANUP_SECONDS)
    finally:
        for slot in own:
            slot.stops -= 1


async def _wait_while(
    slots: Callable[[], list[Slot]], is_busy: Callable[[Slot], bool], seconds: float
) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while (busy := next(filter(is_busy, slots()), None)) is not None:
                await busy.changed()


async def run_in_thread(function: Callable[[], object], name: str) -> None:
    """Call a function in the task's thread, and keep the caller's slot occupied until it ends.

    Cancelling the call returns at once, so that the item can be settled, but frees no slot.
    """
    from .._base.work import call_in_thread  # Most programs have no handler.

    slots = enclosing_slots()
    if not slots:
        await call_in_thread(function, name)
        return
    slot = slots[-1]

    def on_end() -> None:
        slot.threads -= 1
        slot.release()

    slot.threads += 1
    slot.hold()
    await call_in_thread(function, name, on_end=on_end)


def time_limit_error(time_limit: float) -> TimeoutError:
    """Return the error with which work fails when its time limit has passed."""
    return TimeoutError(f"it took longer than time_limit={time_limit:g} s")
