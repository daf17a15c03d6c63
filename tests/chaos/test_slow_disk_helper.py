"""The helper for slow disks reaches the syncs of a real member."""

import asyncio
import urllib.request
from pathlib import Path

import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.testing import CoordinatorProcess
from tests.support import slow_disk

pytestmark = pytest.mark.medium


async def test_write_waits_until_a_hung_disk_recovers(tmp_path: Path) -> None:
    """The member keeps answering meanwhile, because delayed syncs run in a thread."""
    member = CoordinatorProcess(tmp_path / "member")
    disk = slow_disk.SlowDisk(member)
    with member:
        async with Client(member.url) as client:
            for _ in range(20):
                await client.kv.put("key", "before")
            disk.hang(slow_disk.LOG)
            write = asyncio.ensure_future(client.kv.put("key", "after"))
            done, _ = await asyncio.wait([write], timeout=0.2)
            assert not done
            with urllib.request.urlopen(f"{member.url}/metrics", timeout=30) as response:  # noqa: ASYNC210
                slow_disk.verify(response.read().decode())
            disk.recover()
            await write


def test_stop_waits_for_a_hung_state_database(tmp_path: Path) -> None:
    """A member commits its state before it exits."""
    member = CoordinatorProcess(tmp_path / "member")
    disk = slow_disk.SlowDisk(member)
    with member:
        disk.hang(slow_disk.DATABASE)
        with sync.Client(member.url) as client:
            client.kv.put("key", "value")
        member.terminate()
        with pytest.raises(TimeoutError):
            member.wait_until_ended(1)
        disk.recover()
        assert member.wait_until_ended(30) == 0
