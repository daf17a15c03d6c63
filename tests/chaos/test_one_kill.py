"""The quick fault test: the leader of three members is killed under load."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.chaos.load import Load
from tests.support.processes import leader_of, running, start

pytestmark = [pytest.mark.production, pytest.mark.process, pytest.mark.timeout(180)]


async def test_killing_the_leader_under_load_loses_nothing(tmp_path: Path):
    """After a SIGKILL of the leader under load nothing acknowledged is lost or duplicated, writes
    continue, no watch has a gap, no lock had two live tokens, no session ended, and the member
    rejoins."""
    async with running(tmp_path) as cluster, Load(cluster.url) as load:
        await load.until_acknowledged(100)
        leader = await leader_of(cluster)
        leader.kill()
        await load.until_acknowledged(100)
        await load.until_all_write()
        assert (await leader_of(cluster)) is not leader
        await start(leader)
        await load.until_acknowledged(100)
        assert await load.finish() == []
        assert load.notes.sessions_lost == 0
        assert load.notes.guarded > 0
