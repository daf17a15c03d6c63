"""Tries again what a shared log did not answer: every call of one may be repeated."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.sharedlog.ports import LogUnreachable

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable

    from coordinator.sharedlog.ports import LogError

_log = logging.getLogger("coordinator.node.shared_log")

PAUSE_SECONDS_MIN: Final = 0.02
PAUSE_SECONDS_MAX: Final = 1.0
"""How long to wait before the next try; doubled with every failure."""

QUIET_SECONDS: Final = 10.0
"""How long nothing more is said of a log that does not answer."""

Result = TypeVar("Result")


class LogRetry:
    """Pauses between tries: longer each time, and not the same for all replicas.

    Args:
        draw: Where chance comes from.
        timeout_seconds: After how long `call` gives up.
        on_failure: Told of each try that failed.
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
        """Begin with a short pause again, as it has worked."""
        self._seconds = PAUSE_SECONDS_MIN

    async def wait(self) -> None:
        """Wait until the next try."""
        seconds, self._seconds = self._seconds, min(2 * self._seconds, PAUSE_SECONDS_MAX)
        await asyncio.sleep(seconds * (0.5 + self._draw.random()))

    async def call(self, operation: Callable[[], Awaitable[Result]]) -> Result:
        """Call a shared log until it answers.

        Raises:
            LogUnreachable: It has not for too long.
            LogError: It will not do it.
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
    """Tells operators of a log that does not answer, but not with every try."""

    def __init__(self) -> None:
        self._warned_at = -QUIET_SECONDS

    def warn(self, error: LogError) -> None:
        """Log what went wrong, unless something was said a moment ago."""
        now = asyncio.get_running_loop().time()
        if now - self._warned_at >= QUIET_SECONDS:
            self._warned_at = now
            then = "; trying again" if isinstance(error, LogUnreachable) else ""
            _log.warning("the shared log: %s%s", error, then)
