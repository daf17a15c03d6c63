"""Tests a schedule by advancing the clock, and the loss of a lock in an asynchronous block."""

import asyncio
from datetime import datetime

import pytest

from coordinator_sdk import Client, LockLost, ScheduledRun
from coordinator_sdk.testing import EmbeddedCoordinator


async def test_a_report_every_hour(
    coordinator_server: EmbeddedCoordinator, coordinator_client: Client
) -> None:
    reports: asyncio.Queue[datetime] = asyncio.Queue()

    @coordinator_client.schedules.every("1h", "report")
    async def report(run: ScheduledRun) -> None:
        await reports.put(run.planned)

    await coordinator_client.schedules.ready()
    coordinator_server.clock.advance(3600)
    first = await reports.get()
    coordinator_server.clock.advance(3600)
    assert (await reports.get() - first).seconds == 3600


async def test_losing_the_lock_interrupts_the_block(
    coordinator_server: EmbeddedCoordinator, coordinator_client: Client
) -> None:
    with pytest.raises(LockLost):
        async with coordinator_client.locks.lock("report") as lock:
            coordinator_server.session(lock).expire()
            await asyncio.Event().wait()
