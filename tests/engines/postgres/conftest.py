"""PostgreSQL servers for tests, and logs in them."""

from __future__ import annotations

import signal
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest

from coordinator.engines.postgres.log import PostgresLog
from tests.engines.postgres.servers import open_folder, programs
from tools.postgres import LocalPostgres

MakeLog = Callable[..., PostgresLog]


@pytest.fixture
def folder() -> Iterator[Path]:
    """Make a folder for servers."""
    with open_folder() as made:
        yield made


@pytest.fixture(scope="module")
def postgres() -> Iterator[LocalPostgres]:
    """Run a server for the tests of one file."""
    with open_folder() as made:
        server = LocalPostgres(made, programs()[-1])
        server.make()
        server.start("shared_buffers=16MB", "wal_writer_delay=10s")
        try:
            yield server
        finally:
            server.stop(signal.SIGQUIT)


@pytest.fixture
async def make_log(
    postgres: LocalPostgres, request: pytest.FixtureRequest
) -> AsyncIterator[MakeLog]:
    """Make logs in a schema of the test's own, unless another one is named; not opened yet."""
    logs = []

    def make(url: str = "", schema: str = "") -> PostgresLog:
        log = PostgresLog(
            url or postgres.url, schema or request.node.name[:63], allow_async_standbys=True
        )
        logs.append(log)
        return log

    yield make
    for log in logs:
        await log.close()
