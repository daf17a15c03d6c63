"""Runs the PostgreSQL or the etcd that replicas of two releases share."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from tests.compat.etcd import EtcdServer, etcd_program, running_etcd
from tests.engines.postgres.servers import open_folder, programs
from tools.postgres import LocalPostgres

Engine = Callable[[Path, Path], contextlib.AbstractAsyncContextManager[list[str]]]


@contextlib.asynccontextmanager
async def postgres(folder: Path, repository: Path) -> AsyncIterator[list[str]]:
    """Run a PostgreSQL; gives the options of its replicas."""
    with open_folder() as place:
        server = LocalPostgres(place, programs()[-1])
        server.make()
        server.start()
        try:
            yield ["--engine=postgres", f"--postgres-url={server.url}"]
        finally:
            server.stop(signal.SIGQUIT)


@contextlib.asynccontextmanager
async def etcd(folder: Path, repository: Path) -> AsyncIterator[list[str]]:
    """Run an etcd; gives the options of its replicas."""
    server = EtcdServer(etcd_program(repository), folder / "etcd", "--unsafe-no-fsync")
    async with running_etcd(server):
        yield ["--engine=etcd", f"--etcd-endpoints={server.url}"]
