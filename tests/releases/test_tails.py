"""Entries that a killed release left in its log alone keep the meaning that they had."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from coordinator.wire.command import FORMAT
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.releases.engines import Engine, etcd, postgres
from tests.releases.released import RELEASES, Release, release_id, release_of, today
from tests.releases.stored import check, contents, fill
from tests.releases.upgrade import check_hash_chains
from tests.support.marks import VARIANT
from tests.support.processes import START_SECONDS

pytestmark = [
    pytest.mark.process,
    pytest.mark.slow,
    pytest.mark.timeout(180),
    pytest.mark.guarantee("data-compatibility"),
]

RETRY = """
import asyncio, sys
from coordinator_sdk import Client

async def main():
    async with Client(sys.argv[1]) as client:
        await client.topics.publish("orders", b"one")
        async with client.topics.consume("orders", group="billing", start="earliest") as group:
            await (await anext(group)).retry()
            async with await anext(group) as message:
                message.put("handled", message.payload)

asyncio.run(main())
"""
"""Later formats delay the second delivery, so their rules would refuse its acknowledgment."""


@contextmanager
def unapplied(*members: CoordinatorProcess) -> Iterator[None]:
    """Kill the members after the block, as if their state databases had stored nothing of it."""
    for member in members:
        member.stop()
    states = [path for member in members for path in member.data_dir.rglob("state.db")]
    saved = {path: path.read_bytes() for path in states}
    assert len(saved) == len(members)
    for member in members:
        member.spawn()
    for member in members:
        member.wait_until_ready(START_SECONDS)
    yield
    for member in members:
        member.kill()
        today(member)
    for path, content in saved.items():
        for each in path.parent.glob("state.db-*"):
            each.unlink()
        path.write_bytes(content)


def retry_in_the_tail(server: CoordinatorProcess) -> None:
    """Leave a write of release 0.5.2 in the log alone, after a message's second delivery."""
    release = release_of(5)
    release.take(server)
    with server, unapplied(server):
        done = release.run("-c", RETRY, server.url)
        assert done.returncode == 0, done.stderr


def check_handled(server: CoordinatorProcess) -> None:
    with server, Client(server.url) as client:
        assert server.status(START_SECONDS)["format"] == FORMAT
        assert [each.value for each in client.kv.range(prefix="handled").kvs] == [b"one"]


def test_a_write_after_a_retry_survives(tmp_path: Path) -> None:
    server = CoordinatorProcess(tmp_path / "data")
    retry_in_the_tail(server)
    check_handled(server)


@pytest.mark.parametrize("engine", [postgres, etcd])
async def test_a_write_after_a_retry_survives_on_a_shared_log(
    engine: Engine, repository: Path, tmp_path: Path
) -> None:
    """A replica finds it with the old state database, and without any."""
    async with engine(tmp_path, repository) as options:
        server = CoordinatorProcess(tmp_path / "data", options=options)
        retry_in_the_tail(server)
        check_handled(server)
        shutil.rmtree(server.data_dir)
        check_handled(server)


@pytest.mark.parametrize(
    "release",
    [pytest.param(key, marks=() if key == 5 else VARIANT) for key in RELEASES],
    indirect=True,
    ids=release_id,
)
def test_a_majority_of_a_killed_cluster_serves_everything(release: Release, tmp_path: Path) -> None:
    """Two of three members suffice, and the third reaches the same state when it returns."""
    cluster = ClusterProcess(tmp_path, options=release.options)
    *majority, late = cluster.members
    for member in cluster.members:
        release.take(member)
    with cluster:
        with unapplied(*cluster.members):
            fill(release, majority[0], 0, 60)
            before = contents(majority[0].url, release)
        for member in majority:
            member.spawn()
        for member in majority:
            member.wait_until_ready(START_SECONDS)
            check(release, before, contents(member.url, release))
        with Client(majority[0].url) as client:
            client.groups.latch("new", ["a"]).arrive("a")
        late.start(START_SECONDS)
        check_hash_chains(cluster)
        assert late.status(START_SECONDS)["format"] == FORMAT
