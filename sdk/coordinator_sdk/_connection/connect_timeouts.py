"""Timeouts of connecting, which do not count the time in which a member verifies a password.

That takes long on purpose, and much longer on a busy member, which nevertheless answers.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

ATTEMPT_SECONDS_MAX: Final = 20.0
"""How long a connection that is established, but has no answer yet, stays open."""
EXTENSION_SECONDS_MAX: Final = 10.0
"""The most that logins and a busy event loop add to one timeout."""
STEP_SECONDS: Final = 0.1
"""The most that one iteration of the event loop takes from the caller's timeout."""


class ConnectTimeouts:
    """The running connect timeouts of one client."""

    def __init__(self) -> None:
        self._logins = 0
        self._paused_at = 0.0
        self._deadlines: dict[asyncio.Timeout, tuple[float, float]] = {}
        """For each timeout, its deadline between logins, and its latest possible one."""

    @property
    def is_logging_in(self) -> bool:
        """Whether a member is verifying the client's password."""
        return self._logins > 0

    async def wait(self, ready: asyncio.Future[None], seconds: float) -> None:
        """Wait until the first connection is ready, or the caller's timeout has passed.

        A handshake takes many iterations of the event loop. If the application keeps the loop busy,
        the answers of a healthy member lie unread, and giving up would only waste its work. So the
        time is counted in steps, each with the length that it should have had.
        """
        now = asyncio.get_running_loop().time
        latest = now() + seconds + EXTENSION_SECONDS_MAX
        while seconds > 0 and now() < latest and not ready.done():
            step = min(seconds, STEP_SECONDS)
            await asyncio.wait([ready], timeout=step)
            if not self.is_logging_in:
                seconds -= step

    @asynccontextmanager
    async def after(self, seconds: float) -> AsyncIterator[None]:
        """Like `asyncio.timeout`, but logins extend the time."""
        now = asyncio.get_running_loop().time()
        latest = now + seconds + EXTENSION_SECONDS_MAX
        async with asyncio.timeout_at(latest if self.is_logging_in else now + seconds) as timeout:
            self._deadlines[timeout] = now + seconds, latest
            try:
                yield
            finally:
                del self._deadlines[timeout]

    @contextmanager
    def login(self) -> Iterator[None]:
        """Pause the timeouts while a member verifies the password."""
        loop = asyncio.get_running_loop()
        if not self._logins:
            self._paused_at = loop.time()
        self._logins += 1
        for timeout, (_, latest) in self._deadlines.items():
            if not timeout.expired():
                timeout.reschedule(latest)
        try:
            yield
        finally:
            self._logins -= 1
            if not self._logins:
                self._extend(loop.time() - self._paused_at)

    def _extend(self, seconds: float) -> None:
        for timeout, (deadline, latest) in self._deadlines.items():
            extended = min(deadline + seconds, latest)
            self._deadlines[timeout] = extended, latest
            if not timeout.expired():
                timeout.reschedule(extended)
