"""The systems that can keep a shared log, one line each: `test_contract.py` tests them all."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path

from coordinator.config import Config
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.postgres.log import PostgresLog
from coordinator.engines.shared.core.ports import SharedLog
from tests.compat.etcd import CONDA, DEBIAN, EtcdServer, etcd_program, running_etcd
from tests.engines.postgres.servers import RELEASES, open_folder, programs_of
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.support.member import running
from tools.postgres import LocalPostgres

MakeLog = Callable[[str], SharedLog]
"""Gives one more replica the log of the cluster of that name; it is still to be opened."""


def etcd_log(url: str, cluster: str) -> EtcdLog:
    """Give a replica its log in an etcd."""
    return EtcdLog(
        Config(etcd_endpoints=(url,), etcd_prefix=f"/contract/{cluster}/", etcd_allow_faulty=True)
    )


@contextlib.asynccontextmanager
async def memory(folder: Path, repository: Path) -> AsyncIterator[MakeLog]:
    """Keep logs in this process, as the tests of replicas do."""
    systems: dict[str, MemorySystem] = {}

    def make(cluster: str) -> SharedLog:
        if cluster not in systems:
            systems[cluster] = MemorySystem(len(systems) + 1)
        return MemoryLog(systems[cluster])

    yield make


@contextlib.asynccontextmanager
async def own_face(folder: Path, repository: Path) -> AsyncIterator[MakeLog]:
    """Keep logs in a member of ours, which speaks etcd's API."""
    async with running(folder) as member:
        yield partial(etcd_log, f"http://127.0.0.1:{member.port}")


@contextlib.asynccontextmanager
async def real_etcd(program: str, folder: Path, repository: Path) -> AsyncIterator[MakeLog]:
    """Keep logs in an etcd, which need not sync as nobody pulls the plug."""
    server = EtcdServer(etcd_program(repository, program), folder, "--unsafe-no-fsync")
    async with running_etcd(server):
        yield partial(etcd_log, server.url)


@contextlib.asynccontextmanager
async def real_postgres(version: int, folder: Path, repository: Path) -> AsyncIterator[MakeLog]:
    """Keep logs in a PostgreSQL, each in a schema of its own."""
    with open_folder() as place:
        server = LocalPostgres(place, programs_of(version))
        server.make()
        server.start("max_connections=500")
        try:
            yield lambda cluster: PostgresLog(server.url, f"contract_{cluster}")
        finally:
            server.stop(signal.SIGQUIT)


SYSTEMS: dict[str, Callable[[Path, Path], contextlib.AbstractAsyncContextManager[MakeLog]]] = {
    "memory": memory,
    "coordinator": own_face,
    "etcd": partial(real_etcd, DEBIAN),
    "etcd-3.4": partial(real_etcd, CONDA),
    **{f"postgres-{version}": partial(real_postgres, version) for version in RELEASES},
}
"""Each is run with a folder for its data and the root of the checkout."""
SLOW = SYSTEMS.keys() - {"memory", "coordinator"}
"""Those that are left to `make test-full`."""
