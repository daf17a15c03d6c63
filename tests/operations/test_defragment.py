"""Defragmentation releases disk space."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from coordinator_sdk import Client
from tests.support.member import running


async def fill(client: Client, database: Path) -> None:
    """Write ten megabytes of which nothing is kept."""
    for _ in range(10):
        await client.kv.put("a", os.urandom(1_000_000))
    await client.cluster.defragment()  # Which writes what waits: else it might never be written.
    assert os.stat(database).st_size > 10_000_000
    written = await client.kv.put("a", "small")
    await client.kv.compact(written.revision, physical=True)


@pytest.mark.medium
@pytest.mark.parametrize("face", ["sdk", "http", "grpc"])
async def test_defragmenting_releases_disk_space(tmp_path: Path, face: str):
    """On every interface, the database has shrunk when the response arrives."""
    async with running(tmp_path) as member:
        async with Client(f"http://127.0.0.1:{member.port}") as client:
            await fill(client, tmp_path / "state.db")
            if face == "sdk":
                assert await client.cluster.defragment() > 0
            else:
                path = "/v1" if face == "http" else "/v3"
                answer = await member.request("POST", f"{path}/maintenance/defragment", b"{}")
                assert answer.status == 200
            assert os.stat(tmp_path / "state.db").st_size < 1_000_000
            found = await client.kv.get("a")
            assert found is not None
            assert found.value == b"small"
