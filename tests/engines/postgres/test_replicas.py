"""Whole replicas on a PostgreSQL that refuses writes, fails over, or was rolled back."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import httpx
import pytest

from coordinator.engines.postgres.log import PostgresLog
from coordinator.engines.shared.core.ports import LogRefused
from coordinator_sdk import Client
from coordinator_sdk.errors import Compacted, NoSpace, OutcomeUnknown
from coordinator_sdk.testing import CoordinatorProcess
from tests.engines.postgres.servers import Pair, put_back, take_no_changes
from tests.releases.answers import ask
from tests.support.ctl import Ctl
from tests.support.waiting import block_until
from tools.postgres import LocalPostgres

MAY_LOSE = ("--postgres-allow-async-standbys", "--skip-recovery-wait")
pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(120)]


@pytest.fixture
def replica(postgres: LocalPostgres, tmp_path: Path) -> Iterator[CoordinatorProcess]:
    """Run a replica."""
    options = ["--engine=postgres", f"--postgres-url={postgres.url}"]
    with CoordinatorProcess(tmp_path / "replica", options=options) as process:
        yield process


@pytest.fixture
async def client(replica: CoordinatorProcess) -> AsyncIterator[Client]:
    """Connect to it."""
    async with Client(replica.url) as made:
        yield made


async def is_refused(client: Client) -> None:
    """Write until a database that takes no changes has refused it.

    A change may meet the end of the connection; its outcome is in doubt for as long as that lasts.
    """
    while True:
        try:
            await client.kv.put("meanwhile", b"2")
        except OutcomeUnknown:
            continue
        except NoSpace:
            return
        pytest.fail("it was written")


async def value_of(client: Client, key: str) -> bytes | None:
    """Read a key; None if it is absent."""
    found = await client.kv.get(key)
    return found.value if found else None


async def test_a_read_only_database_refuses_writes_and_loses_no_lock(
    client: Client, postgres: LocalPostgres
) -> None:
    """Writes are refused as on a full disk while reads work; then everything resumes, and no lock
    is lost."""
    async with client.locks.lock("held", ttl=60) as lock:
        await client.kv.put("before", b"1")
        async with take_no_changes(postgres):
            await is_refused(client)
            assert await value_of(client, "before") == b"1"
        while True:
            try:
                await client.kv.put("after", b"3", guard=lock)
                break
            except NoSpace:
                continue


async def test_a_new_client_can_read_from_a_read_only_database(
    client: Client, replica: CoordinatorProcess, postgres: LocalPostgres
) -> None:
    """A new client reads at once, and writes as soon as there is space."""
    await client.kv.put("before", b"1")
    async with AsyncExitStack() as stack:
        async with take_no_changes(postgres):
            await is_refused(client)
            newcomer = Client(replica.url)
            await stack.enter_async_context(newcomer)
            assert await value_of(newcomer, "before") == b"1"
        await newcomer.kv.put("after", b"3")


async def test_a_rolled_back_database_stops_the_replica(
    client: Client, replica: CoordinatorProcess, postgres: LocalPostgres
) -> None:
    """A replica that has seen lost batches exits and says what to do; with its data wiped, it
    serves again."""
    await client.kv.put("kept", b"1")
    async with put_back(postgres):
        await client.kv.put("lost", b"2")
    assert replica.wait_until_ended(30) == 1
    assert "was rolled back to an earlier state" in replica.output()
    replica.wipe()
    replica.start()
    assert await value_of(client, "kept") == b"1"
    assert await value_of(client, "lost") is None


async def token_of(url: str) -> int:
    """Take a lock once, and return its fencing token."""
    async with Client(url) as client:
        async with client.locks.lock("prices", ttl=2) as lock:
            return lock.token


async def test_tokens_rise_across_failovers(folder: Path, tmp_path: Path) -> None:
    """A failover that loses nothing keeps locks, watches and history. After one that loses commits,
    a replica with an empty directory issues only higher tokens."""
    pair = Pair(folder, is_synchronous=False)
    try:
        await pair.start()
        options = ["--engine=postgres", f"--postgres-url={pair.url}", *MAY_LOSE]
        with CoordinatorProcess(tmp_path / "replica", options=options) as replica:
            async with (
                Client(replica.url) as client,
                client.locks.lock("held", ttl=60) as lock,
            ):
                before = (await client.kv.put("key", b"1")).revision
                assert ask(replica.url, "GET", "/metrics")[0] == 200  # Tallies follow from now on.
                async with client.kv.watch("key", start_revision=before) as watch:
                    await asyncio.to_thread(pair.primary.stop)  # It sends all WAL first.
                    await pair.promote()
                    await client.kv.put("key", b"2", guard=lock)
                    assert [(await anext(watch)).kv.value for _ in range(2)] == [b"1", b"2"]
                assert (await client.kv.range("key", revision=before)).kvs[0].value == b"1"
                assert ask(replica.url, "GET", "/metrics")[0] == 200
                assert "Traceback" not in replica.output()
            await pair.add_standby()
            pair.standby.stop(signal.SIGQUIT)
            highest = max([await token_of(replica.url) for _ in range(5)])
            await pair.promote_stopped_standby()
            assert replica.wait_until_ended(30) == 1
            replica.wipe()
            replica.start()
            assert await token_of(replica.url) > highest
    finally:
        pair.stop()


async def test_readers_drop_what_a_failover_lost(folder: Path, tmp_path: Path) -> None:
    """A local copy and a resyncing watch return to the kept value, and other streams are told."""
    pair = Pair(folder, is_synchronous=False)
    try:
        await pair.start()
        options = ["--engine=postgres", f"--postgres-url={pair.url}", *MAY_LOSE]
        with CoordinatorProcess(tmp_path / "replica", options=options) as replica:
            async with Client(replica.url) as client:
                await client.kv.put("key", b"kept")
                await asyncio.to_thread(pair.primary.stop)  # It sends all WAL first.
                await pair.promote()
                await client.kv.put("other", b"")
                await pair.add_standby()
                pair.standby.stop(signal.SIGQUIT)
                async with (
                    client.cache("key") as cache,
                    client.kv.watch("key", resync=True) as watch,
                ):
                    lost = (await client.kv.put("key", b"lost")).revision
                    assert (await anext(watch)).value == b"lost"
                    await cache.reached(lost)
                    await pair.promote_stopped_standby()
                    assert await asyncio.to_thread(replica.wait_until_ended, 30) == 1
                    await asyncio.to_thread(replica.start)
                    await cache.reached((await client.kv.put("other", b"")).revision, timeout=30)
                    assert [record.value for record in cache.range(prefix="key")] == [b"kept"]
                    assert (await anext(watch)).value == b"kept"
                with pytest.raises(Compacted):
                    async with client.topics.subscribe("t", start="revision", position=lost):
                        pass
    finally:
        pair.stop()


async def test_a_standby_that_is_added_later_is_reported_and_blocks_no_restart(
    folder: Path, tmp_path: Path
) -> None:
    """A new log on that database is still refused."""
    pair = Pair(folder, is_synchronous=False)
    await asyncio.to_thread(pair.primary.make)
    await asyncio.to_thread(pair.primary.start)
    options = ["--engine=postgres", f"--postgres-url={pair.primary.url}"]

    def is_reported() -> bool:
        metrics = httpx.get(f"{replica.url}/metrics", trust_env=False).text
        if "coordinator_async_standby 1" not in metrics:
            return False
        return "--postgres-allow-async-standbys" in Ctl(replica.url).ok("doctor")

    try:
        with CoordinatorProcess(tmp_path / "replica", options=options) as replica:
            assert not await asyncio.to_thread(is_reported)
            await pair.add_standby()
            await asyncio.to_thread(block_until, "the report", is_reported)
            await asyncio.to_thread(replica.stop)
            await asyncio.to_thread(replica.start)
            await asyncio.to_thread(block_until, "the report", is_reported)
        log = PostgresLog(pair.primary.url, "another")
        with pytest.raises(LogRefused, match="commits do not wait for a standby"):
            await log.open()
        await log.close()
    finally:
        pair.stop()
