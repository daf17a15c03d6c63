"""A log in a PostgreSQL that makes it wait: for a synchronous standby, or for a lock."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from coordinator.engines.postgres.log import SESSIONS_MAX, PostgresLog
from coordinator.engines.shared.core.ports import LogUnreachable, SnapshotManifest
from tests.engines.postgres.pooler import pooler
from tests.engines.postgres.servers import Pair, administer, interrupt_commits, locked_log, reached
from tests.engines.shared_core.batches import read

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(120)]

SESSIONS = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'coordinator'"
OpenLog = Callable[[], Awaitable[PostgresLog]]


@pytest.fixture
async def pair(folder: Path) -> AsyncIterator[Pair]:
    """Run a primary with a synchronous standby, for a user whose settings hide warnings."""
    servers = Pair(folder)
    try:
        await servers.start()
        await administer(servers.primary, "ALTER ROLE coordinator SET client_min_messages = error")
        yield servers
    finally:
        servers.stop()


@pytest.fixture(params=["direct", "pooled"])
def url(pair: Pair, repository: Path, request: pytest.FixtureRequest) -> Iterator[str]:
    """Return the URL of the primary, or of a pooler in front of it."""
    if request.param == "direct":
        yield pair.primary.url
    else:
        with pooler(pair.primary, repository, sessions=20) as pooled:
            yield pooled


@pytest.fixture
async def open_log(url: str) -> AsyncIterator[OpenLog]:
    """Open logs of one cluster, and close them after the test."""
    logs = []

    async def opened() -> PostgresLog:
        logs.append(log := PostgresLog(url, "coordinator"))
        await log.open()
        return log

    yield opened
    for log in logs:
        await log.close()


async def interrupted(pair: Pair, call: Awaitable[Any], function: str) -> None:
    """Interrupt a call's wait for the standby, and check that it gets no answer."""
    task, count = asyncio.ensure_future(call), 0
    while not task.done():
        count += await interrupt_commits(pair.primary, function)
    with pytest.raises(LogUnreachable):
        await task
    assert count


async def test_an_interrupted_commit_is_shown_to_nobody(pair: Pair, open_log: OpenLog) -> None:
    """Batches and snapshots whose wait was cancelled or terminated are visible in PostgreSQL, but
    no running or fresh replica gets them until the standby has them."""
    writer, reader = await open_log(), await open_log()
    await writer.append("0", 0, b"x")
    await writer.save_piece("snapshot", 0, b"x")
    manifest = SnapshotManifest("snapshot", 1, 1, 1, b"")
    pair.standby.stop(signal.SIGQUIT)
    await interrupted(pair, writer.publish_snapshot(manifest, None), "pg_cancel_backend")
    for end, function in enumerate(("pg_cancel_backend", "pg_terminate_backend"), 2):
        await interrupted(pair, writer.append(function, 1, b"x"), function)
        assert await administer(pair.primary, "SELECT count(*) FROM coordinator.log") == end
        await interrupted(pair, writer.append(function, 1, b"x"), function)
        for log in (writer, reader):
            await interrupted(pair, anext(log.follow(1)), function)
            await interrupted(pair, log.end(), function)
            await interrupted(pair, log.snapshot(), function)
        await interrupted(pair, open_log(), function)
    await asyncio.to_thread(pair.standby.start)
    assert len(await reached(lambda: read(reader, 0, 3))) == 3
    assert await reached(reader.snapshot) == manifest


async def attempt(*calls: Awaitable[Any]) -> list[str]:
    """Run calls that must all go unanswered, and return their errors."""
    errors = await asyncio.gather(*calls, return_exceptions=True)
    assert all(isinstance(error, LogUnreachable) for error in errors), errors
    return list(map(str, errors))


async def test_waiting_uses_a_fixed_number_of_sessions(pair: Pair, open_log: OpenLog) -> None:
    """Behind a table lock, and without the standby, retries leave no more statements waiting than
    the first attempts did, nor does a restarted replica; afterwards the log works again."""
    log = await open_log()
    await log.append("1", 0, b"x")
    waiting = f"{SESSIONS} AND (wait_event_type = 'Lock' OR wait_event = 'SyncRep')"
    restarted = await open_log()
    async with locked_log(pair.primary):
        await attempt(log.end(), anext(log.follow(5)))
        for _ in range(10):
            errors = await attempt(log.end(), anext(log.follow(5)))
            assert all("an earlier statement is waiting for a lock" in error for error in errors)
        assert await administer(pair.primary, waiting) == 2
    assert await reached(log.end) == 1
    pair.standby.stop(signal.SIGQUIT)
    await attempt(log.append("2", 1, b"x"))
    for _ in range(10):
        (error,) = await attempt(log.append("2", 1, b"x"))
        assert "is waiting for a synchronous standby" in error
    overdue = f"{waiting} AND query_start < now() - interval '3 s'"
    while not await administer(pair.primary, overdue):
        pass
    (error,) = await attempt(restarted.append("3", 1, b"x"))
    assert "is waiting for a synchronous standby" in error
    assert await administer(pair.primary, waiting) == 1
    assert await administer(pair.primary, SESSIONS) <= SESSIONS_MAX
    await asyncio.to_thread(pair.standby.start)
    assert (await reached(lambda: log.append("3", 1, b"x"))).position == 3
