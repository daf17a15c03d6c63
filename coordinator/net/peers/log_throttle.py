"""Limit how many log lines unwanted connections can cause."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio

logger: Final = logging.getLogger("coordinator.transport")


def log_failure(task: asyncio.Task[None]) -> None:
    """Log the exception of a task that is never awaited; meant as a done callback."""
    if not task.cancelled() and (error := task.exception()):
        logger.error("task %s failed: %r", task.get_coro(), error, exc_info=error)


class LogThrottle:
    """Logs at most one warning per interval, and counts the ones that it suppresses.

    Args:
        interval_s: The minimum time between two lines.
        log: The logger; by default that of the transport.
    """

    def __init__(self, interval_s: float, log: logging.Logger = logger) -> None:
        self._interval_s = interval_s
        self._log = log
        self._next_at: float | None = None
        self._suppressed = 0

    def warn(self, text: str, now_s: float) -> None:
        """Log a warning, unless the previous one was less than the interval ago.

        Args:
            text: The message.
            now_s: The time on any monotonic clock.
        """
        if self._next_at is not None and now_s < self._next_at:
            self._suppressed += 1
            return
        more = f" ({self._suppressed} more since the last such line)" if self._suppressed else ""
        self._log.warning("%s%s", text, more)
        self._next_at = now_s + self._interval_s
        self._suppressed = 0
