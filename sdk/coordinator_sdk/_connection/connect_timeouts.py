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
LOGIN_SECONDS_MAX: Final = 10.0
"""The most that logins add to one timeout."""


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

    @asynccontextmanager
    async def after(self, seconds: float) -> AsyncIterator[None]:
        """Like `asyncio.timeout`, but logins extend the time."""
        now = asyncio.get_running_loop().time()
        latest = now + seconds + LOGIN_SECONDS_MAX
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
