"""Runs log handlers outside a client's event loop, which must never wait for one.

A handler may be slow, or may itself call the client. So a filter takes each record that the loop
logs, and another thread passes it to its logger again, in the context in which it was logged. That
thread exists only while records are queued. The records of all other threads are left alone.
"""

from __future__ import annotations

import contextlib
import logging
import math
import threading
import time
from collections import deque
from contextvars import Context, copy_context
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from .. import _green
from .._connection.calls import contained
from .._workers.worker import log_backlog

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")
RECORDS_MAX = 10_000
"""How many records wait for a blocked handler; later ones are dropped and counted."""
CATCH_UP_SECONDS = 0.1
"""How long after a record was logged a call may still wait for its handlers."""
_POLL_SECONDS = 0.0005
_LOGGERS = ("coordinator_sdk", "asyncio", "websockets.client")
"""The loggers that the loop uses."""

_log = logging.getLogger("coordinator_sdk")


class _Entry(NamedTuple):
    record: logging.LogRecord
    context: Context
    queued_at: float


class LogQueue:
    """The records of one event loop that the program's handlers have yet to finish.

    Args:
        start: Calls a function in a new thread or greenlet.
    """

    def __init__(self, start: Callable[[Callable[[], None]], object]) -> None:
        self.entries: deque[_Entry] = deque()
        self._start = start
        self._delivering = _green.native_lock()
        self._deliverer: int | None = None
        # Looking one up takes a lock that, under gevent, two native threads cannot safely share.
        self._loggers = {name: logging.getLogger(name) for name in _LOGGERS}
        # Each of these has one writer, so that they need no lock.
        self._dropped = 0
        self._dropped_reported = 0

    def capture(self, function: Callable[[], T]) -> T:
        """Call a function, and queue the records that its thread logs meanwhile.

        This is no context manager, because a signal handler could interrupt the exit of one.
        """
        for logger in self._loggers.values():
            filters = logger.filters
            if _divert not in filters:
                filters.insert(0, _divert)  # The program's filters run once, with its handlers.
        former = getattr(_green.this_thread, "log_queue", None)
        try:
            _green.this_thread.log_queue = self
            return function()
        finally:
            _green.this_thread.log_queue = former

    def put(self, record: logging.LogRecord) -> None:
        """Queue a record without waiting."""
        log_backlog.set(self.entries)
        if len(self.entries) < RECORDS_MAX:
            self.entries.append(_Entry(record, copy_context(), time.monotonic()))
        else:
            self._dropped += 1
        if self._delivering.acquire(blocking=False):
            try:
                self._start(self._deliver)
            except RuntimeError:  # An exiting process cannot start a thread; `flush` steps in.
                self._delivering.release()

    def _deliver(self, deadline: float = math.inf) -> None:
        """Empty the queue, or stop at a deadline; the caller has acquired ``_delivering``."""
        while True:
            self._deliverer = threading.get_ident()
            try:
                while self.entries and time.monotonic() < deadline:
                    self._deliver_first()
            finally:
                self._deliverer = None
                self._delivering.release()
            is_due = self.entries and time.monotonic() < deadline
            if not (is_due and self._delivering.acquire(blocking=False)):
                return

    def _deliver_first(self) -> None:
        record, context, _ = self.entries[0]
        try:
            with contained("handling a log record"):
                context.run(self._loggers.get(record.name, _log).handle, record)
                if count := self._dropped - self._dropped_reported:
                    self._dropped_reported += count
                    _log.warning("%d log records were dropped because a handler is too slow", count)
        finally:
            self.entries.popleft()

    def catch_up(self) -> None:
        """Give quick handlers a moment, so that a call's records are out when it returns."""
        if _green.library() is not None:  # The hub runs the handlers before it wakes the caller.
            return
        first = self._first()
        deadline = 0.0 if first is None else first.queued_at + CATCH_UP_SECONDS
        while self.entries and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)

    def flush(self, patience: float, deadline: float) -> None:
        """Wait for the queued records until a deadline, or until one takes ``patience`` seconds.

        Without the second limit, a caller that holds a handler's lock could wait forever.
        """
        if self.entries and self._delivering.acquire(blocking=False):
            self._deliver(deadline)
        for _ in range(len(self.entries)):
            first = self._first()
            give_up_at = min(time.monotonic() + patience, deadline)
            while first is not None and self._first() is first:
                if time.monotonic() >= give_up_at:
                    return
                _pause()

    def _first(self) -> _Entry | None:
        """Return the oldest entry; None if there is none, or the caller is its handler."""
        with contextlib.suppress(IndexError):
            return None if self._deliverer == threading.get_ident() else self.entries[0]
        return None


def _pause() -> None:
    if _green.library() is None:
        time.sleep(_POLL_SECONDS)
    else:  # Unlike a patched sleep, this also works in a signal handler.
        _green.Wakeup().acquire(timeout=_POLL_SECONDS)


def _divert(record: logging.LogRecord) -> bool:
    queue: LogQueue | None = getattr(_green.this_thread, "log_queue", None)
    if queue is not None:
        queue.put(record)
    return queue is None
