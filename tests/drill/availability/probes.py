"""Measures the service that a client gets. The same code runs for both systems.

Calls start at a fixed rate, whether or not earlier ones have been answered. A call that hangs
therefore delays no other, and the timeout does not add to a gap.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Protocol

INTERVAL_SECONDS = 0.25
TIMEOUT_SECONDS = 5.0
CONFIRM_SECONDS = 15.0


class Holder(Protocol):
    """A client with a lock and a key of its own."""

    errors: tuple[type[Exception], ...]
    """What a failed call raises."""

    async def connect(self) -> None:
        """Connect to any member."""

    async def member(self) -> object:
        """Return the ID of the member that receives its renewals."""

    async def acquire(self) -> None:
        """Acquire the lock, and keep it."""

    async def write(self) -> None:
        """Write the key."""

    async def read(self) -> None:
        """Read the key linearizably."""

    async def holds_lock(self) -> bool:
        """Whether both the client and the cluster consider the lock held."""

    async def close(self) -> None:
        """Disconnect."""


class Probe:
    """Repeats one call, and records when it succeeded and when it failed."""

    def __init__(
        self, call: Callable[[], Awaitable[None]], errors: tuple[type[Exception], ...]
    ) -> None:
        self._call = call
        self._errors: tuple[type[Exception], ...] = (TimeoutError, *errors)
        self.successes: list[float] = []
        self.failures: list[float] = []

    async def run(self, interval: float | None = None) -> None:
        """Start calls until canceled."""
        async with asyncio.TaskGroup() as calls:
            while True:
                calls.create_task(self._attempt())
                await asyncio.sleep(interval or INTERVAL_SECONDS)

    async def _attempt(self) -> None:
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await self._call()
        except self._errors:
            self.failures.append(time.monotonic())
        else:
            self.successes.append(time.monotonic())


def longest_gap(successes: Iterable[float], start: float, end: float) -> tuple[float, float]:
    """Return the longest part of a period without a success: its length, and its offset."""
    moments = [start, *(moment for moment in successes if start < moment < end), end]
    return max((later - earlier, earlier - start) for earlier, later in itertools.pairwise(moments))


def service(probes: Sequence[Probe], start: float, end: float) -> dict[str, float]:
    """Return the longest gap of any one probe during a period, and the calls of all probes."""
    gap, offset = max(longest_gap(probe.successes, start, end) for probe in probes)
    return {
        "gap_s": round(gap, 1),
        "gap_began_s": round(offset, 1),
        "successful_calls": sum(start < at < end for probe in probes for at in probe.successes),
        "failed_calls": sum(start < at < end for probe in probes for at in probe.failures),
    }


async def has_lost_lock(holder: Holder) -> bool:
    """Whether a lock is lost. One that the cluster does not confirm in time counts as lost."""
    errors: tuple[type[Exception], ...] = (TimeoutError, *holder.errors)
    try:
        async with asyncio.timeout(CONFIRM_SECONDS):
            return not await holder.holds_lock()
    except errors:
        return True
