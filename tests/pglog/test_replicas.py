"""Whole replicas on a PostgreSQL that refuses writes, or was rolled back."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from coordinator_sdk import Client, RetryPolicy
from coordinator_sdk.errors import NoSpace, OutcomeUnknown
from coordinator_sdk.testing import CoordinatorProcess
from tests.pglog.servers import put_back, take_no_changes
from tools.postgres import LocalPostgres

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
    async with Client(replica.url, retry=RetryPolicy(deadline=30)) as made:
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
            newcomer = Client(replica.url, retry=RetryPolicy(deadline=30))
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
    assert "was put back to an earlier state" in replica.output()
    replica.wipe()
    replica.start()
    assert await value_of(client, "kept") == b"1"
    assert await value_of(client, "lost") is None
