"""Interleaves long reads with all other requests.

A long read does a bounded piece of work, awaits `Turns.next`, and continues. However many there
are, only one advances per iteration of the event loop. Only a few may build their responses at a
time, to bound memory; the others queue.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

READERS_MAX: Final = 4
"""Long reads that may build their responses at the same time."""


class Turns:
    """Round-robin scheduler for long reads; each read runs inside ``async with``."""

    def __init__(self) -> None:
        self._waiting: deque[Callable[[], object]] = deque()
        self._readers = asyncio.Semaphore(READERS_MAX)
        self._is_scheduled = False

    async def __aenter__(self) -> None:
        await self._readers.acquire()

    async def __aexit__(self, *exc_info: object) -> None:
        self._readers.release()

    async def next(self) -> None:
        """Wait until it is this read's turn."""
        turn = asyncio.Event()
        self.soon(turn.set)
        await turn.wait()

    def soon(self, work: Callable[[], object]) -> None:
        """Queue a bounded piece of work for its turn."""
        self._waiting.append(work)
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._run_next)

    def _run_next(self) -> None:
        work = self._waiting.popleft()
        self._is_scheduled = bool(self._waiting)
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._run_next)
        work()
