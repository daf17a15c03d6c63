"""A handler ends after its time limit, even if it swallows a cancellation."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from coordinator_sdk._limited_work import run_limited
from tests.simulation.clock import VirtualLoop

HOUR = 3600


@pytest.mark.parametrize("swallowed", [0, 1, 3])
def test_an_overdue_handler_is_cancelled_until_it_ends(swallowed: int) -> None:
    async def work() -> None:
        for _ in range(swallowed):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(HOUR)
        await asyncio.sleep(HOUR)

    async def caller() -> None:
        with pytest.raises(TimeoutError):
            await run_limited(work(), 1)
        await asyncio.sleep(HOUR)  # The code after the handler is not cancelled.

    with contextlib.closing(VirtualLoop()) as loop:
        task = loop.create_task(caller())
        loop.run_until_complete(task)
    assert task.cancelling() == 0


def test_another_cancellation_is_not_taken_for_the_time_limit() -> None:
    async def work() -> None:
        try:
            await asyncio.sleep(HOUR)
        finally:
            task.cancel()
            await asyncio.sleep(HOUR)

    with contextlib.closing(VirtualLoop()) as loop:
        task = loop.create_task(run_limited(work(), 1))
        with pytest.raises(asyncio.CancelledError):
            loop.run_until_complete(task)
