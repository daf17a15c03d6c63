"""A backup contains every acknowledged write, or is refused."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.storage.backup import verify_backup
from coordinator.storage.errors import DiskFull
from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace
from tests.storage.batches import end_retry_pause
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium

PATHS = ("/v1/maintenance/snapshot", "/v3/maintenance/snapshot")


async def ask(member: Running, path: str) -> tuple[int, bytes]:
    method = "GET" if path.startswith("/v1") else "POST"
    answer = await member.request(method, path, b"" if method == "GET" else b"{}")
    return answer.status, answer.body


async def test_a_member_that_is_cut_off_makes_no_backup(tmp_path: Path):
    """A member that can't know what was acknowledged refuses a backup on every interface; a member
    of the majority returns a complete one."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        others = [cluster.url(other) for other in cluster.members if other != name]
        async with Client(*others) as client:
            await client.kv.put("a", "1")
            cluster.cut_off(name)
            await client.kv.put("b", "2")
            for path in PATHS * 2:
                status, body = await ask(member, path)
                assert status == 503
                assert b"leader" in body
            await client.cluster.snapshot(tmp_path / "backup")
            assert verify_backup(tmp_path / "backup").keys == 2


async def test_a_backup_to_a_full_disk_fails_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """With a full disk a backup is refused with `no_space` instead of waiting for room."""
    async with running(tmp_path / "data") as member, asyncio.timeout(30):
        store = member.node._persistence._store

        async def write(batch: object) -> None:
            raise DiskFull("full")

        with monkeypatch.context() as patch:
            patch.setattr(store, "write", write)
            assert (await member.request("PUT", "/v1/kv/a", b"1")).status == 200
            for path in PATHS * 2:
                status, body = await ask(member, path)
                assert status >= 400
                assert b"space" in body
            async with Client(f"http://127.0.0.1:{member.port}") as client:
                with pytest.raises(NoSpace):
                    await client.cluster.snapshot(tmp_path / "backup")
        end_retry_pause(member.node._persistence._write_behind)
        await until(lambda: not member.node._persistence.is_disk_full)
        assert (await ask(member, PATHS[0]))[0] == 200
