"""The server is killed repeatedly while clients work, and every promise holds."""

from pathlib import Path

import pytest

from coordinator_sdk.testing import CoordinatorProcess
from tests.chaos.load import Load

pytestmark = [pytest.mark.production, pytest.mark.process]


async def killed_under_load(directory: Path, kills: int, changes: int) -> Load:
    """Kill a server under load that often, after so many changes each time, and judge."""
    server = CoordinatorProcess(directory / "data")
    server.start()
    try:
        async with Load(server.url) as load:
            for _ in range(kills):
                await load.until_acknowledged(changes)
                server.kill()
                server.spawn()
            await load.until_acknowledged(changes)
            assert await load.finish() == []
        return load
    finally:
        server.kill()


@pytest.mark.slow
async def test_one_kill_under_load_loses_nothing(tmp_path: Path):
    """After a SIGKILL under load every acknowledged write is there, no lock had two live tokens,
    and the watch delivered exactly the history."""
    load = await killed_under_load(tmp_path, kills=1, changes=100)
    assert load.notes.guarded > 0


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_twenty_kills_under_load_lose_nothing(tmp_path: Path):
    """Twenty SIGKILLs under load: every acknowledged write is found, no lock has two live tokens,
    watch events equal history."""
    load = await killed_under_load(tmp_path, kills=20, changes=300)
    assert load.notes.guarded > 0
    assert load.notes.acknowledged >= 20 * 300
