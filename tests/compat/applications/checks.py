"""What an application does with a cluster, and which of it works."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

import msgspec

LIMIT_SECONDS = 120
"""How long a single check may take on a machine that is busy."""


class Checks(msgspec.Struct):
    """The outcome of one run, by the names of what was done.

    Attributes:
        passed: What worked.
        failed: What did not, each with its reason.
        skipped: What the application's own tests left out.
    """

    passed: list[str] = []
    failed: dict[str, str] = {}
    skipped: list[str] = []

    @contextlib.asynccontextmanager
    async def check(self, name: str) -> AsyncIterator[None]:
        """Do something that has to work; a failure is noted, and what follows is still done."""
        try:
            async with asyncio.timeout(LIMIT_SECONDS):
                yield
        except Exception as error:
            self.failed[name] = repr(error)
        else:
            self.passed.append(name)
