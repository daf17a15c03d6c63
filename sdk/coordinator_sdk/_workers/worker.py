"""One source of background work: a consumer, a schedule, a request server or a job.

A handler can close its own worker without a deadlock, because closing does not wait for the handler
that calls it.
"""

from __future__ import annotations

import asyncio
from contextvars import ContextVar
from typing import TYPE_CHECKING

from .._connection.clock import now
from ..errors import ClientClosed
from .slot import CLEANUP_SECONDS, CallerMark, Slot, enclosing_slots, finish_slots

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sized

    from .._connection.connection import ClusterConnection
    from .registry import Workers

TURN_SECONDS = 0.005
"""How long handlers may run back to back before the event loop gets a turn.

Yielding after every item would send each acknowledgement in a request of its own.
"""
_NO_TURN = float("-inf")
LOG_BACKLOG_MAX = 4
"""How many queued log records a worker leaves behind; they must fit into the exit of a process."""
_LOG_POLL_SECONDS = 0.005

log_backlog: ContextVar[Sized | None] = ContextVar("log_backlog", default=None)
"""The synchronous client's log queue, if the current task has added to it since its last wait."""


class Worker:
    """Tracks the running items of one source of work, and stops it gracefully.

    It is registered with its client, weakly, from its creation until `stop` or `close`.

    Attributes:
        is_stopping: Whether it must take no more items.
    """

    def __init__(
        self, connection: ClusterConnection, on_stop: Callable[[], object] | None = None
    ) -> None:
        """Register a worker; it is stopping from the start if its client is.

        Args:
            connection: The connection of its client.
            on_stop: Called once, when `is_stopping` becomes true later. It stops taking, returns
                the items that have not started, and wakes waiting readers.
        """
        self._workers: Workers = connection.workers
        self._on_stop = on_stop
        self._slots: set[Slot] = set()
        self._lanes: dict[asyncio.Task[None] | None, list[Slot]] = {}
        """The tasks of `serve`, each with the slots that its current step has begun."""
        self._on_idle: Callable[[], object] | None = None
        self._turn_ends = _NO_TURN
        self.is_stopping = self._workers.is_stopping
        self._workers.add(self)

    # ------------------------------------------------------------- running

    def begin(self, cancel: Callable[[], object] | None = None, *, is_here: bool = True) -> Slot:
        """Count an item as running until `Slot.end`.

        Args:
            cancel: Interrupts the item after the grace period; by default its task is cancelled.
            is_here: Whether the current task runs the item, as opposed to handing it to another.
        """
        slot = Slot(self._free, cancel, asyncio.current_task() if is_here else None)
        self._slots.add(slot)
        self._workers.slots.add(slot)
        if not is_here:
            return slot
        CallerMark(slot)
        begun = self._lanes.get(slot.task)
        if begun is not None:
            slot.hold()
            begun.append(slot)
        return slot

    def is_busy(self) -> bool:
        """Return whether any item is running."""
        return bool(self._slots)

    def _free(self, slot: Slot) -> None:
        self._slots.discard(slot)
        self._workers.slots.discard(slot)
        if self._on_idle is not None:
            self.when_idle(self._on_idle)

    def when_idle(self, callback: Callable[[], object]) -> None:
        """Call a function once no item runs that has not been canceled; now, if none does."""
        self._on_idle = callback
        if all(slot.is_cancelled for slot in self._slots):
            self._on_idle = None
            callback()

    async def serve(self, step: Callable[[], Awaitable[object]], slots: int = 1) -> None:
        """Repeat a step in ``slots`` tasks, until the worker stops or this call is cancelled.

        A step takes one item, calls `begin`, runs the item and settles it. Its slot ends with the
        step, and the next step starts once the slot's threads have ended too. A stop cancels the
        steps that have not called `begin`. A step ends its task by raising `StopAsyncIteration`;
        any other exception cancels the other tasks, and is raised.
        """
        is_over = asyncio.Event()
        try:
            async with asyncio.TaskGroup() as group:
                lanes = [group.create_task(self._repeat(step, is_over)) for _ in range(slots)]
                for lane in lanes:
                    self._lanes.setdefault(lane, [])
                    lane.add_done_callback(self._lanes.pop)
                try:
                    # Before Python 3.13, a group that fails while it waits by itself leaves the
                    # caller marked as cancelled.
                    await asyncio.wait(lanes)
                finally:
                    is_over.set()
        except ExceptionGroup as errors:  # All tasks fail for the same reason.
            raise errors.exceptions[0] from None

    async def _repeat(self, step: Callable[[], Awaitable[object]], is_over: asyncio.Event) -> None:
        lane = asyncio.current_task()
        assert lane is not None
        begun = self._lanes.setdefault(lane, [])  # An eager task starts before `serve` lists it.
        while not (self.is_stopping or is_over.is_set()):  # A handler can swallow a cancellation.
            while lane.cancelling():  # What one handler has left must not disturb the next.
                lane.uncancel()
            try:
                await step()
            except StopAsyncIteration:
                return
            finally:
                occupied = []
                while begun:
                    slot = begun.pop()
                    if not slot.end_and_release():
                        occupied.append(slot)
            for slot in occupied:
                while not (slot.is_free or self.is_stopping):
                    await slot.changed()
            if (backlog := log_backlog.get()) is not None:
                await self._wait_for_log_handlers(backlog)
            if now() > self._turn_ends:
                await self.pace()

    async def _wait_for_log_handlers(self, backlog: Sized) -> None:
        """Keep a burst of failures from filling the queue with tracebacks and their variables."""
        log_backlog.set(None)
        while len(backlog) > LOG_BACKLOG_MAX and not self.is_stopping:  # noqa: ASYNC110
            await asyncio.sleep(_LOG_POLL_SECONDS)  # Another thread empties the queue.

    async def pace(self) -> None:
        """Yield if handlers have kept the event loop from sending renewals and acknowledgements."""
        while _NO_TURN < self._turn_ends < now():  # noqa: ASYNC110
            await asyncio.sleep(0)
        if self._turn_ends == _NO_TURN:
            self._turn_ends = now() + TURN_SECONDS
            asyncio.get_running_loop().call_soon(self._end_turn)

    def _end_turn(self) -> None:
        self._turn_ends = _NO_TURN

    # ------------------------------------------------------------- stopping

    def stop_taking(self) -> None:
        """Take no more items, and return those that have not started; does not wait."""
        if self.is_stopping:
            return
        self.is_stopping = True
        if self._on_stop is not None:
            self._on_stop()
        for lane in self._idle_lanes():
            lane.cancel()

    def _idle_lanes(self) -> list[asyncio.Task[None]]:
        caller = asyncio.current_task()
        return [
            lane for lane, begun in self._lanes.items() if lane and lane is not caller and not begun
        ]

    async def stop(self, grace: float | None = None) -> None:
        """Stop taking, let running items finish within the grace period, then cancel them.

        It never waits for the item that calls it. If it is cancelled, so are the items.

        Args:
            grace: The grace period in seconds; by default the client's.
        """
        self.stop_taking()
        try:
            await finish_slots(self._slots, self._workers.grace if grace is None else grace)
            await self.wait_for_idle_lanes()
        finally:
            self.close()

    async def wait_for_idle_lanes(self) -> None:
        """Give the steps that a stop has cancelled a moment to withdraw their requests."""
        if lanes := self._idle_lanes():
            await asyncio.wait(lanes, timeout=CLEANUP_SECONDS)

    def close(self) -> None:
        """Unregister it; the client still waits for its occupied slots."""
        self._workers.discard(self)

    async def end_of_items(self) -> None:
        """Wait until a reader may learn that the stopping worker has no more items.

        Whatever follows the reader's loop usually ends the program, so this waits until the
        client's running items have finished and a held SIGTERM has been passed on.

        Raises:
            ClientClosed: The worker stops because its client is being closed.
        """
        await asyncio.sleep(0)  # A program that reads again at once must not block the loop.
        if not enclosing_slots():
            await self._workers.wait_until_drained()
        if self._workers.is_closing:
            raise ClientClosed("the client has been closed")


def grace_after(*exc: object) -> float | None:
    """Return the grace period for leaving a ``with`` with these arguments; None for the default.

    Cancellation, `KeyboardInterrupt` and `SystemExit` ask for an immediate stop.
    """
    is_urgent = any(isinstance(e, BaseException) and not isinstance(e, Exception) for e in exc)
    return 0.0 if is_urgent else None
