"""Wakes the follower of a log when there may be new batches."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

LISTENING_SECONDS: Final = 1.25
"""Poll interval while notifications work, because one can be lost; heartbeats are more frequent."""
POLL_SECONDS: Final = (0.005, 0.1)
"""The shortest and the longest poll interval without notifications."""


class Wakeup:
    """An event that does not miss a notification between a read and the following wait.

    Attributes:
        count: The number of notifications so far.
    """

    def __init__(self) -> None:
        self.count = 0
        self._event = asyncio.Event()

    def notify(self) -> None:
        """Wake all waiters."""
        self.count += 1
        self._event.set()
        self._event = asyncio.Event()

    async def wait(self, count: int, seconds: float) -> None:
        """Wait for a notification or a timeout.

        Args:
            count: The value of ``count`` before the last read.
            seconds: The timeout.
        """
        if self.count == count:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._event.wait()


class PollInterval:
    """The time until the next poll of the log; without notifications, it backs off when idle."""

    def __init__(self) -> None:
        self._seconds = POLL_SECONDS[0]

    def after(self, *, is_notified: bool, had_batches: bool) -> float:
        """Return the pause in seconds.

        Args:
            is_notified: Whether notifications work.
            had_batches: Whether the last poll found batches.
        """
        if had_batches:
            self._seconds = POLL_SECONDS[0]
        if is_notified:
            return LISTENING_SECONDS
        self._seconds, seconds = min(2 * self._seconds, POLL_SECONDS[1]), self._seconds
        return seconds
