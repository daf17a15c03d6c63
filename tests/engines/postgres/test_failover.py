"""A log in a PostgreSQL whose primary is lost, or waits for its standby."""

from __future__ import annotations

import asyncio
import operator
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from coordinator.engines.postgres.log import PostgresLog
from coordinator.engines.shared.core.ports import LoggedBatch, LogRewound, LogUnreachable
from tests.engines.postgres.servers import Pair, reached
from tests.engines.shared_core.batches import read
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(300)]


@asynccontextmanager
async def running(pair: Pair, logs: int = 1) -> AsyncIterator[list[PostgresLog]]:
    """Run both servers, and open logs of one cluster."""
    opened: list[PostgresLog] = []
    try:
        await pair.start()
        opened = [
            PostgresLog(pair.url, "coordinator", allow_async_standbys=True) for _ in range(logs)
        ]
        for log in opened:
            await log.open()
        yield opened
    finally:
        for log in opened:
            await log.close()
        pair.stop()


async def append_all(log: PostgresLog, writer: str, count: int) -> list[int]:
    """Append a number of batches, and return their positions."""
    positions: list[int] = []
    await append_until(log, writer, positions, lambda: len(positions) == count)
    return positions


async def append_until(
    log: PostgresLog, writer: str, positions: list[int], is_done: Callable[[], bool]
) -> None:
    """Append batches one after the other, each until it is there, and record their positions."""
    seen = 0
    while not is_done():
        name = f"{writer}.{len(positions)}"
        appended = await reached(partial(log.append, name, seen, name.encode()))
        batches = [LoggedBatch(appended.position, name, seen)]
        if not appended.is_new:
            batches = await reached(partial(read, log, seen, appended.position))
        positions += [batch.position for batch in batches if batch.name == name]
        seen = appended.position


async def read_all(log: PostgresLog) -> list[LoggedBatch]:
    """Read a log that is not long."""
    return await reached(partial(read, log, 0, 1 << 40))


async def all_advance(written: list[list[int]]) -> None:
    """Wait until every writer has appended some more batches."""
    wanted = [len(positions) + 20 for positions in written]
    await until(lambda: all(map(operator.ge, map(len, written), wanted)), interval=0.01)


async def test_a_failover_loses_nothing_with_a_synchronous_standby(folder: Path) -> None:
    """Writers that never pause continue on each new primary; every batch is there once, at its
    acknowledged position."""
    pair = Pair(folder)
    async with running(pair, logs=3) as logs:
        written: list[list[int]] = [[] for _ in logs]
        stop = asyncio.Event()
        async with asyncio.TaskGroup() as writers:
            for writer, log in enumerate(logs):
                writers.create_task(append_until(log, f"{writer}", written[writer], stop.is_set))
            for _ in range(2):
                await all_advance(written)
                await pair.fail_over()
            await all_advance(written)
            stop.set()
        acknowledged = sorted(
            (position, f"{writer}.{number}")
            for writer, positions in enumerate(written)
            for number, position in enumerate(positions)
        )
        batches = await read_all(logs[0])
        assert [(batch.position, batch.name) for batch in batches] == acknowledged
        assert [batch.position for batch in batches] == list(range(1, len(batches) + 1))


async def test_a_standby_without_the_last_commits_is_recognised(folder: Path) -> None:
    """A replica that has seen more than the new primary has stops instead of continuing on a
    different history."""
    pair = Pair(folder, is_synchronous=False)
    async with running(pair, logs=2) as (writer, other):
        await append_all(writer, "kept", 3)
        assert len(await read_all(other)) == 3
        await pair.caught_up()
        pair.standby.stop()
        await append_all(writer, "lost", 2)
        pair.primary.stop()
        await asyncio.to_thread(pair.standby.start)
        await pair.promote()
        with pytest.raises(LogRewound, match="no longer has batch 5"):
            await append_all(writer, "more", 1)
        assert [batch.name for batch in await read_all(other)] == ["kept.0", "kept.1", "kept.2"]
        assert other.timeline == 2  # A read reveals the failover, without any append.


async def test_a_batch_is_invisible_until_the_standby_has_it(folder: Path) -> None:
    """While the synchronous standby is down, a new batch is neither acknowledged nor read;
    afterwards it is there."""
    pair = Pair(folder)
    async with running(pair, logs=2) as (writer, other):
        await append_all(writer, "a", 1)
        assert await other.end() == 1
        pair.standby.stop()
        with pytest.raises(LogUnreachable):
            await writer.append("b", 1, b"b")
        for _ in range(300):
            assert await other.end() == 1
        await asyncio.to_thread(pair.standby.start)
        assert await append_all(writer, "b", 1) == [3]
        assert [batch.name for batch in await read_all(other)] == ["a.0", "b", "b.0"]
