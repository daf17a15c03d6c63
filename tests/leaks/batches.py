"""The sizes of the leak tests, and how they repeat their work."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from typing import Final

import pytest

from tests.leaks.census import Census

SIZES: Final = [
    pytest.param(200, marks=[pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(300)]),
    pytest.param(3000, marks=[pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(1800)]),
]
"""The number of repetitions in the batch that is measured."""
AT_ONCE: Final = 20
"""Repetitions that overlap, so that their changes share log writes."""
WARM_UP: Final = AT_ONCE
"""The size of the first batch. It is small, so that a cache that has no name cannot fill up."""
SETTLING_SECONDS: Final = (0, 0.5, 2)
"""Pauses before each count; short timers, such as that of a closing socket, fire meanwhile."""

_numbers = itertools.count(1)


def new_name() -> str:
    """Return a name that has not been used; it is also a valid discovery token."""
    return f"{next(_numbers):a>32}"


async def repeat(
    work: Callable[[str], Awaitable[None]], count: int, at_once: int = AT_ONCE
) -> None:
    """Call ``work`` so many times, each time with a new name."""
    left = iter(range(count))

    async def run() -> None:
        for _ in left:
            await work(new_name())

    async with asyncio.TaskGroup() as group:
        for _ in range(at_once):
            group.create_task(run())


async def assert_stops_growing(
    run_batch: Callable[[int], Awaitable[None]], take_census: Callable[[], Census], size: int
) -> None:
    """Check that a batch of work adds nothing, after a first batch has warmed the process up.

    A batch that adds something counts as a warm-up too, once: some things are built on first use,
    such as when a request is slow for the first time. A leak shows in every batch.
    """
    await run_batch(WARM_UP)
    for _ in range(2):
        census = take_census()
        await run_batch(size)
        for seconds in SETTLING_SECONDS:
            await asyncio.sleep(seconds)
            if not census.growth():
                return
    census.assert_no_growth()
