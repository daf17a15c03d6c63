"""Wakes those who follow a log as soon as there may be more of it."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

LISTENING_SECONDS: Final = 1.0
"""Between two looks while PostgreSQL tells of changes: a notification can be lost."""
POLL_SECONDS: Final = (0.005, 0.1)
"""The shortest and the longest pause between two looks while it does not."""


class Wakeup:
    """Tells those who wait that there may be more.

    Attributes:
        count: How often that was told.
    """

    def __init__(self) -> None:
        self.count = 0
        self._event = asyncio.Event()

    def notify(self) -> None:
        """Wake all who wait."""
        self.count += 1
        self._event.set()
        self._event = asyncio.Event()

    async def wait(self, count: int, seconds: float) -> None:
        """Wait until there may be more, or for so long.

        Args:
            count: What ``count`` was before the last look.
            seconds: The longest wait.
        """
        if self.count == count:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._event.wait()


class PollInterval:
    """How long to wait until the next look at a log that may not tell of changes."""

    def __init__(self) -> None:
        self._seconds = POLL_SECONDS[0]

    def after(self, *, is_notified: bool, had_batches: bool) -> float:
        """Give the pause in seconds.

        Args:
            is_notified: Whether PostgreSQL tells of changes.
            had_batches: Whether the last look has found any.
        """
        if had_batches:
            self._seconds = POLL_SECONDS[0]
        if is_notified:
            return LISTENING_SECONDS
        self._seconds, seconds = min(2 * self._seconds, POLL_SECONDS[1]), self._seconds
        return seconds
