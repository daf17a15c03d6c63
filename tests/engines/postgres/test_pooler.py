"""A log behind PgBouncer, which gives every transaction another session."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.engines.postgres.conftest import MakeLog
from tests.engines.postgres.pooler import pooler
from tools.postgres import LocalPostgres

pytestmark = [pytest.mark.slow, pytest.mark.process]


@pytest.fixture(scope="module")
def pooled_url(postgres: LocalPostgres, repository: Path) -> Iterator[str]:
    """Put a pooler with two sessions for everybody before the server."""
    with pooler(postgres, repository, sessions=2) as url:
        yield url


async def test_nothing_is_lost_behind_a_pooler(make_log: MakeLog, pooled_url: str) -> None:
    """Six replicas that share two sessions see every batch once, in order."""
    logs = [make_log(pooled_url) for _ in range(6)]
    assert len({await log.open() for log in logs}) == 1
    count = 40

    async def write(number: int) -> None:
        for batch in range(count):
            assert (await logs[number].append(f"{number}.{batch}", 0, b"x" * 3000)).is_new

    async def follow(number: int) -> list[str]:
        names: list[str] = []
        async for batches in logs[number].follow(0):
            names += [batch.name for batch in batches]
            if len(names) == count * len(logs):
                return names
        raise AssertionError

    following = [asyncio.create_task(follow(number)) for number in range(len(logs))]
    await asyncio.gather(*map(write, range(len(logs))))
    first, *others = await asyncio.gather(*following)
    assert len(set(first)) == count * len(logs)
    assert all(names == first for names in others)
    assert await logs[0].end() == len(first)
