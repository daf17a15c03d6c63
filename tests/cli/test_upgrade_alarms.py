"""A rolling restart is the remedy for a full quota, but a danger with a full disk."""

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from coordinator.node.node import Node
from coordinator_sdk import Client, NoSpace
from coordinator_sdk.testing import free_port
from tests.support.ctl import Ctl
from tests.support.member import running
from tests.support.waiting import PATIENCE_SECONDS

pytestmark = pytest.mark.process


@pytest.mark.medium
async def test_only_a_full_disk_prevents_the_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both raise the same alarm."""
    url = f"http://127.0.0.1:{free_port()}"
    words = ("upgrade", "--all", "--restart", "exit 3")
    async with (
        running(
            tmp_path,
            listen_client_urls=(url,),
            advertise_client_urls=(url,),
            quota_backend_bytes=1 << 20,
        ),
        Client(url) as client,
    ):
        with suppress(NoSpace):
            for number in range(9):
                await client.kv.put(str(number), bytes(300_000))
        assert (await client.cluster.status()).alarms == ["NOSPACE"]
        assert "exited with status 3" in (await asyncio.to_thread(Ctl(url).run, *words)).stderr
        monkeypatch.setattr(Node, "is_disk_full", True)
        async with asyncio.timeout(PATIENCE_SECONDS):
            while not any(each.member for each in await client.cluster.findings()):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        assert "has the alarm NOSPACE" in (await asyncio.to_thread(Ctl(url).run, *words)).stderr
