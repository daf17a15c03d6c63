"""How soon a health check notices a fault, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk._base.health import HealthCheck
from tests.simulation.clock import VirtualLoop

EVERY = 5.0


def seconds_until_noticed(after: float, failures: int, *, hangs: bool) -> float:
    """Let what is checked break some time after a check, and tell how long nobody knows."""
    loop = VirtualLoop()

    async def check() -> None:
        if loop.now >= broken_at:
            if hangs:
                await asyncio.Event().wait()
            raise OSError("broken")

    async def judge(reason: str) -> None:
        if reason and not noticed.done():
            noticed.set_result(loop.now)

    async def run() -> float:
        health = HealthCheck(check, EVERY, failures)
        health.start(judge)
        noticed_at = await noticed
        health.stop()
        await asyncio.sleep(0)
        return noticed_at

    broken_at, noticed = loop.now + 2 * EVERY + after, loop.create_future()
    try:
        return loop.run_until_complete(run()) - broken_at
    finally:
        loop.close()


@pytest.mark.parametrize("failures", [1, 2, 3, 10])
@pytest.mark.parametrize("hangs", [False, True])
def test_a_fault_is_noticed_in_time(failures: int, hangs: bool) -> None:
    """It takes `every` × `failures` seconds at most; a single hanging check takes half more."""
    longest = EVERY * (1.5 if hangs and failures == 1 else failures)
    for after in (0.001, 1.0, EVERY - 0.001):
        seconds = seconds_until_noticed(after, failures, hangs=hangs)
        assert EVERY * (failures - 1) / 2 <= seconds <= longest
