"""Which task or thread has taken an item, for items that the program settles without a ``with``.

Such an item gets a slot only when its worker stops, so that a read costs next to nothing.

An item belongs to the task or thread that read it or, if that was a helper task or a thread pool,
to the code that opened the worker. Closing does not wait for the items of its caller, a failed task
or a finished thread. An item that the program no longer references is returned at once.
"""

from __future__ import annotations

import asyncio
import threading
import weakref
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from .._connection.process import innermost_frames

if TYPE_CHECKING:
    from .slot import Slot

Taker: TypeAlias = "asyncio.Task[Any] | threading.Thread"

_POOL_PACKAGES = frozenset({"threading", "queue", "concurrent", "asyncio", "anyio"})
"""The packages whose code the thread of a pool runs between two calls."""


class Read(NamedTuple):
    """One request of a task or thread for an item.

    Attributes:
        taker: The task or thread; weak, because its own context refers to this.
        number: Counts the reads of the taker.
        slots: The slots of all the taker's reads, with their numbers.
    """

    taker: weakref.ref[Taker]
    number: int
    slots: list[tuple[int, Slot]]

    def add_slot(self, slot: Slot) -> None:
        """Make a slot belong to the taker, and to the tasks that it has started since this read."""
        while self.slots and self.slots[-1][1].is_free:
            self.slots.pop()
        self.slots.append((self.number, slot))


_reads: ContextVar[tuple[Read, ...]] = ContextVar("reads", default=())
"""The latest read of the calling task or thread, after those of the ones that started it."""


def current_taker() -> Taker:
    """Return the calling task, or else the calling thread."""
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # No event loop runs here.
        return threading.current_thread()


def record_read(taker: Taker) -> Read:
    """Record that the calling task or thread asks for an item."""
    reads = _reads.get()
    if reads and (last := reads[-1]).taker() is taker:
        read = Read(last.taker, last.number + 1, last.slots)
        _reads.set((*reads[:-1], read))
    else:
        read = Read(weakref.ref(taker), 0, [])
        _reads.set((*(each for each in reads if each.taker() is not None), read))
    return read


def last_read() -> Read:
    """Return the latest read in the calling context."""
    return _reads.get()[-1]


def taken_slots() -> list[Slot]:
    """Return the occupied slots of the items that the calling code has taken."""
    return [
        slot
        for read in _reads.get()
        for number, slot in read.slots
        if number <= read.number and not slot.is_free
    ]


def forget_reads() -> None:
    """Declare that the current task has none of the items of the code that started it."""
    _reads.set(())


def has_given_up(taker: Taker) -> bool:
    """Return whether a task has failed or was cancelled, or a thread has ended."""
    if not asyncio.isfuture(taker):  # The threads of eventlet have a class of their own.
        try:
            return not taker.is_alive()
        except RuntimeError:  # Since Python 3.12, that of an ended greenlet raises.
            return True
    # `exception()` would keep asyncio from logging a failure that the program never retrieves.
    return taker.cancelled() or getattr(taker, "_exception", None) is not None


def has_returned(taker: Taker, item: object) -> bool:
    """Return whether a taker that has not given up has returned an item to its caller.

    A task has if the item is its result, or part of a collection that is. The result of a pool's
    thread is not known, so any item counts once the thread is idle.
    """
    if not asyncio.isfuture(taker):
        return _is_idle(taker)
    if not taker.done():
        return False
    result = taker.result()
    if isinstance(result, dict):
        result = list(result.values())
    if isinstance(result, list | tuple | set | frozenset):
        return any(each is item for each in result)
    return result is item


def _is_idle(thread: threading.Thread) -> bool:
    """Return whether a thread runs none of the program's code."""
    frame = innermost_frames().get(thread.ident or 0)
    while frame is not None:
        if frame.f_globals.get("__name__", "").partition(".")[0] not in _POOL_PACKAGES:
            return False
        frame = frame.f_back
    return True
