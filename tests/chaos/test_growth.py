"""A cluster that grows and shrinks under load."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator_sdk import Client
from tests.chaos.load import Load
from tests.support.application_role import ROOT, add_application, grow, remove_newest_as_leader
from tests.support.processes import running

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(600)]

CHANGES = 200


async def test_growing_and_shrinking_fails_no_call(tmp_path: Path):
    """From one member to three, to five and back to three under load, with each removal that of
    the leader. Then the only member that the applications were given crashes. No call of the SDK
    fails, and every promise holds."""
    async with running(tmp_path, 1) as cluster:
        [first] = cluster.members
        application = await add_application(first.url, "chaos")
        async with Load(first.url, **application) as load, Client(first.url, auth=ROOT) as root:
            await load.until_acknowledged(CHANGES)
            for size in (3, 5):
                await grow(cluster, root, size)
                await load.until_acknowledged(CHANGES)
            for _ in range(2):
                await remove_newest_as_leader(cluster, root)
            await load.until_acknowledged(CHANGES)
            assert len(await root.cluster.members()) == 3
            cluster.remove(first)
            await load.until_all_write()
            assert await load.finish(cluster.url) == []
            assert load.notes.sessions_lost == 0
