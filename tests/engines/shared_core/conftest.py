"""Replicas of a new cluster, on every system that keeps logs."""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
import pytest_asyncio

from coordinator.engines.shared.core.ports import SharedLog
from tests.engines.shared_core.systems import SLOW, SYSTEMS, MakeLog

Join = Callable[[], Awaitable[SharedLog]]
"""Opens the log for one more replica of the cluster."""

_numbers = itertools.count()


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=[
        pytest.param(name, marks=[pytest.mark.slow, pytest.mark.process] if name in SLOW else [])
        for name in SYSTEMS
    ],
)
async def system(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, repository: Path
) -> AsyncIterator[MakeLog]:
    """Run what keeps the logs."""
    async with SYSTEMS[request.param](tmp_path_factory.mktemp("log"), repository) as make:
        yield make


@pytest_asyncio.fixture(loop_scope="module")
async def join(system: MakeLog) -> AsyncIterator[Join]:
    """Begin a cluster; gives what opens its log, once for each replica."""
    cluster = f"c{next(_numbers)}"
    logs: list[SharedLog] = []

    async def join() -> SharedLog:
        logs.append(system(cluster))
        await logs[-1].open()
        return logs[-1]

    yield join
    for log in logs:
        await log.close()
