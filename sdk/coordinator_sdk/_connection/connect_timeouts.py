"""Timeouts of connecting, which do not count the time in which a member verifies a password.

That takes long on purpose, and much longer on a busy member, which nevertheless answers.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

LOGIN_SECONDS_MAX: Final = 10.0
"""The most that logins add to one timeout."""


class ConnectTimeouts:
    """The running connect timeouts of one client.

    Attributes:
        is_logging_in: Whether a member is verifying the client's password.
    """

    def __init__(self) -> None:
        self.is_logging_in = False
        self._deadlines: dict[asyncio.Timeout, tuple[float, float]] = {}
        """For each timeout, its deadline between logins, and its latest possible one."""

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
        began, self.is_logging_in = loop.time(), True
        for timeout, (_, latest) in self._deadlines.items():
            if not timeout.expired():
                timeout.reschedule(latest)
        try:
            yield
        finally:
            self.is_logging_in = False
            for timeout, (deadline, latest) in self._deadlines.items():
                extended = min(deadline + loop.time() - began, latest)
                self._deadlines[timeout] = extended, latest
                if not timeout.expired():
                    timeout.reschedule(extended)
