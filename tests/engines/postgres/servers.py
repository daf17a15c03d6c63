"""Finds the PostgreSQL servers that tests run on, and injects faults into them."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import asyncpg
import psutil
import pytest

from coordinator.engines.shared.core.ports import LogUnreachable
from tests.shape.source import ROOT
from tools.postgres import LocalPostgres, installed, release

Result = TypeVar("Result")
RELEASES = (15, 16, 17, 18)
"""Those that are said to work."""


def programs() -> list[Path]:
    """Give the folders with programs of each release there is; the test skips if there is none.

    Most tests run on the last one: that of ``POSTGRES_VERSION``, or else the system's.
    """
    fetched = Path(os.environ.get("COMPAT_CLIENTS", ROOT / ".data/compat-clients"))
    folders = [*sorted(fetched.glob("postgresql-*/bin")), *installed()]
    if not folders:
        pytest.skip("PostgreSQL is not installed: make system-deps")
    if wanted := os.environ.get("POSTGRES_VERSION"):
        folders.sort(key=lambda folder: release(folder) == int(wanted))
        assert release(folders[-1]) == int(wanted), f"PostgreSQL {wanted} is not installed"
    return folders


def programs_of(version: int) -> Path:
    """Give the folder with programs of a release; the test skips if it is missing."""
    for folder in programs():
        if release(folder) == version:
            return folder
    pytest.skip(f"PostgreSQL {version} is not installed: make compat-clients system-deps")


@contextlib.contextmanager
def open_folder(place: str = "/dev/shm") -> Iterator[Path]:
    """Make a folder that other users may pass, as PostgreSQL does not run as root.

    In memory unless told otherwise: whether PostgreSQL syncs its files is not to be tested here.
    """
    place = place if Path(place).is_dir() else "/tmp"
    made = Path(tempfile.mkdtemp(dir=place, prefix="postgres-"))
    made.chmod(0o755)
    try:
        yield made
    finally:
        shutil.rmtree(made)


def pause(server: LocalPostgres) -> list[psutil.Process]:
    """Have all processes of a server stand still; gives them, to be resumed."""
    assert server.process is not None
    main = psutil.Process(server.process.pid)
    processes = [main, *main.children(recursive=True)]
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.suspend()
    return processes


async def administer(server: LocalPostgres, *statements: str) -> Any:
    """Run statements as the administrator, each on its own; gives the first value of the last."""
    connection = await asyncpg.connect(server.admin_url)
    try:
        for statement in statements:
            value = await connection.fetchval(statement)
        return value
    finally:
        await connection.close()


async def end_sessions(server: LocalPostgres) -> None:
    """End all connections of the user, as a restart does, and wait until they are gone."""
    sessions = "pg_stat_activity WHERE usename = 'coordinator'"
    ended = await administer(
        server, f"SELECT array_agg(pid) FILTER (WHERE pg_terminate_backend(pid)) FROM {sessions}"
    )
    while ended and await administer(
        server, f"SELECT count(*) FROM {sessions} AND pid = ANY(ARRAY{ended})"
    ):
        pass


async def interrupt_commits(server: LocalPostgres, function: str = "pg_cancel_backend") -> int:
    """Cancel or terminate the sessions that wait for the standby, and return their number."""
    waiting = "pg_stat_activity WHERE usename = 'coordinator' AND wait_event = 'SyncRep'"
    return int(await administer(server, f"SELECT count({function}(pid)) FROM {waiting}"))


@contextlib.asynccontextmanager
async def locked_log(server: LocalPostgres, schema: str = "coordinator") -> AsyncIterator[None]:
    """Hold the lock on the log's table that VACUUM FULL takes."""
    connection = await asyncpg.connect(server.admin_url)
    try:
        await connection.execute(f'BEGIN; LOCK TABLE "{schema}".log')
        yield
    finally:
        await connection.close()


@contextlib.asynccontextmanager
async def take_no_changes(server: LocalPostgres) -> AsyncIterator[None]:
    """Have a server refuse changes, as hosting services do it when the disk is nearly full."""
    await administer(server, "ALTER ROLE coordinator SET default_transaction_read_only = on")
    await end_sessions(server)
    try:
        yield
    finally:
        await administer(server, "ALTER ROLE coordinator RESET default_transaction_read_only")


@contextlib.asynccontextmanager
async def put_back(server: LocalPostgres) -> AsyncIterator[None]:
    """Take back what has come into the log meanwhile, as restoring the database does."""
    await administer(server, "CREATE TABLE former AS SELECT * FROM coordinator.log")
    yield
    await administer(
        server,
        "BEGIN",
        # Without the lock, a concurrent append would survive behind a hole that no restore leaves.
        "LOCK TABLE coordinator.log",
        "DELETE FROM coordinator.log WHERE position > (SELECT max(position) FROM former)",
        "COMMIT",
        "DROP TABLE former",
    )


class Pair:
    """A primary and its standby, which can take each other's place.

    Args:
        folder: For both.
        is_synchronous: Whether a commit waits for the standby.
    """

    def __init__(self, folder: Path, *, is_synchronous: bool = True) -> None:
        self.primary = LocalPostgres(folder / "a", programs()[-1])
        self.standby = LocalPostgres(folder / "b", programs()[-1])
        self._is_synchronous = is_synchronous

    @property
    def url(self) -> str:
        """Where users connect, whichever is the primary."""
        ports = sorted((self.primary.port, self.standby.port))
        hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
        return self.primary.url.replace(f"127.0.0.1:{self.primary.port}", hosts)

    async def start(self) -> None:
        """Make and start both."""
        await asyncio.to_thread(self.primary.make)
        await asyncio.to_thread(self.primary.start)
        if self._is_synchronous:  # Before it is copied: the standby will be the primary.
            names = "ALTER SYSTEM SET synchronous_standby_names = '*'"
            await administer(self.primary, names, "SELECT pg_reload_conf()")
        await self.add_standby()

    async def add_standby(self) -> None:
        """Copy the primary anew, and have the copy follow it."""
        await asyncio.to_thread(shutil.rmtree, self.standby.data, ignore_errors=True)
        await asyncio.to_thread(self.standby.make_standby, self.primary)
        await asyncio.to_thread(self.standby.start)

    async def caught_up(self) -> None:
        """Wait until the standby has all that the primary has."""
        query = "SELECT count(*) FROM pg_stat_replication WHERE flush_lsn = pg_current_wal_lsn()"
        while not await administer(self.primary, query):
            pass

    async def promote(self) -> None:
        """Have the standby take the place of the primary, which has ended."""
        self.primary, self.standby = self.standby, self.primary
        # A statement that waits for the promotion can block the replay that has to precede it.
        await administer(self.primary, "SELECT pg_promote(wait => false)")
        while await administer(self.primary, "SELECT pg_is_in_recovery()"):  # noqa: ASYNC110
            await asyncio.sleep(0.05)

    async def fail_over(self) -> None:
        """Cut the primary's power, and put the standby into its place, with a new standby."""
        self.primary.stop(signal.SIGQUIT)
        await self.promote()
        await self.add_standby()

    async def promote_stopped_standby(self) -> None:
        """Cut the primary's power, and promote the standby without what it has missed."""
        self.primary.stop(signal.SIGQUIT)
        await asyncio.to_thread(self.standby.start)
        await self.promote()

    def stop(self) -> None:
        """End both."""
        for server in (self.standby, self.primary):
            server.stop(signal.SIGQUIT)


async def reached(call: Callable[[], Awaitable[Result]]) -> Result:
    """Repeat a call until the log can be reached."""
    while True:
        try:
            return await call()
        except LogUnreachable:
            await asyncio.sleep(0.01)


def url_at_port(postgres: LocalPostgres, port: int) -> str:
    """Return a server's URL with another port, such as that of a proxy."""
    return postgres.url.replace(f":{postgres.port}/", f":{port}/")
