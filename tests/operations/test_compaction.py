"""A compaction that is asked to wait returns once the compacted versions are deleted."""

from __future__ import annotations

import asyncio
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.ops import put
from coordinator_sdk.testing import free_port
from tests.support.member import Running, running

pytestmark = pytest.mark.medium

KEYS, ROUNDS = 100, 40


async def fill(client: Client) -> int:
    """Write a hundred keys again and again; gives the revision at which that was done."""
    for _ in range(ROUNDS):
        written = await client.kv.txn(success=[put(f"k{n}", "v") for n in range(KEYS)])
    return written.revision


def versions(path: Path) -> int:
    """Count the versions of these keys in the state database."""
    with closing(sqlite3.connect(f"file:{path / 'state.db'}?mode=ro", uri=True)) as database:
        found = database.execute("SELECT count(*) FROM versions WHERE space = 0").fetchone()
    return int(found[0])


async def compact(member: Running, client: Client, face: str, revision: int) -> None:
    """Compact, and wait until the space is free."""
    if face == "sdk":
        await client.kv.compact(revision, physical=True)
        return
    path = "/v1/kv/compact" if face == "http" else "/v3/kv/compaction"
    answer = await member.request("POST", path, {"revision": revision, "physical": True})
    assert answer.status == 200


@pytest.mark.parametrize("face", ["sdk", "http", "etcd"])
async def test_a_compaction_waits_until_the_space_is_free(tmp_path: Path, face: str):
    """On every interface, no compacted version is left when the response arrives."""
    async with running(tmp_path) as member:
        async with Client(f"http://127.0.0.1:{member.port}") as client:
            revision = await fill(client)
            await compact(member, client, face, revision)
            assert not member.node.keyspace.is_sweepable
            assert versions(tmp_path) == KEYS


async def test_history_never_uses_up_the_quota(tmp_path: Path):
    """Overwriting one key with several times the quota is never refused, and raises no alarm."""
    quota, value = 1 << 20, b"v" * 100_000
    peers = (f"http://127.0.0.1:{free_port()}",)
    async with running(tmp_path, quota_backend_bytes=quota, listen_peer_urls=peers) as member:
        async with Client(f"http://127.0.0.1:{member.port}") as client:
            for _ in range(10):
                await asyncio.gather(*(client.kv.put("key", value) for _ in range(5)))
                status = await client.cluster.status()
                assert not status.alarms
                assert status.bytes_used < quota + 2 * len(value)
