"""Lets long reads go on in turns, between which the member serves everybody else.

A long read does a bounded piece of work, awaits `Turns.next`, and does the next one. However many
there are, one of them goes on between two turns of the event loop. Only a few gather their answers
at the same time; the others wait in line, so that memory is bounded, too.
"""

from __future__ import annotations

import asyncio
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

READERS_MAX: Final = 4
"""Long reads that gather their answers at the same time."""


class Turns:
    """The turns of a member's long reads; a read takes place within ``async with``."""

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
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.soon(partial(_wake, turn))
        await turn

    def soon(self, work: Callable[[], object]) -> None:
        """Do a bounded piece of work when it is its turn."""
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


def _wake(turn: asyncio.Future[None]) -> None:
    if not turn.done():  # Else its client is gone.
        turn.set_result(None)
