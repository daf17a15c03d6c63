"""Retries calls that a shared log did not answer; all of its calls are safe to repeat."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.engines.shared.core.ports import LogUnreachable

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable

    from coordinator.engines.shared.core.ports import LogError

_log = logging.getLogger("coordinator.node.shared_log")

PAUSE_SECONDS_MIN: Final = 0.02
PAUSE_SECONDS_MAX: Final = 1.0
"""Bounds of the pause before a retry; it doubles with every failure."""

QUIET_SECONDS: Final = 10.0
"""Minimum interval between two warnings about the log."""

Result = TypeVar("Result")


class LogRetry:
    """Retries with exponential backoff, and with jitter so that replicas do not retry in step.

    Args:
        draw: Source of the jitter.
        timeout_seconds: How long `call` keeps retrying.
        on_failure: Called with the error of each failed attempt.
    """

    def __init__(
        self,
        draw: random.Random,
        timeout_seconds: float = float("inf"),
        on_failure: Callable[[LogUnreachable], None] = lambda error: None,
    ) -> None:
        self._draw = draw
        self._timeout_seconds = timeout_seconds
        self._on_failure = on_failure
        self._seconds = PAUSE_SECONDS_MIN

    def reset(self) -> None:
        """Return to the shortest pause after a success."""
        self._seconds = PAUSE_SECONDS_MIN

    async def wait(self) -> None:
        """Sleep until the next attempt."""
        seconds, self._seconds = self._seconds, min(2 * self._seconds, PAUSE_SECONDS_MAX)
        await asyncio.sleep(seconds * (0.5 + self._draw.random()))

    async def call(self, operation: Callable[[], Awaitable[Result]]) -> Result:
        """Call a shared log until it answers.

        Raises:
            LogUnreachable: The timeout has passed.
            LogError: The log answered with another error.
        """
        now = asyncio.get_running_loop().time
        started = now()
        while True:
            try:
                result = await operation()
            except LogUnreachable as error:
                self._on_failure(error)
                if now() - started >= self._timeout_seconds:
                    raise
                await self.wait()
            else:
                self.reset()
                return result


class ThrottledWarnings:
    """Logs errors of the shared log, at most one per `QUIET_SECONDS`."""

    def __init__(self) -> None:
        self._warned_at = -QUIET_SECONDS

    def warn(self, error: LogError) -> None:
        """Log an error, unless one was logged recently."""
        now = asyncio.get_running_loop().time()
        if now - self._warned_at >= QUIET_SECONDS:
            self._warned_at = now
            then = "; retrying" if isinstance(error, LogUnreachable) else ""
            _log.warning("the shared log: %s%s", error, then)
