"""Today's checks for damage accept what a crash of any earlier release leaves behind."""

import asyncio

import pytest

from coordinator.storage.errors import REMEDY
from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import some_releases_nightly, today
from tests.support.processes import START_SECONDS
from tests.support.waiting import until

pytestmark = [pytest.mark.process, pytest.mark.slow]

VALUE = b"x" * 50_000


@some_releases_nightly
async def test_a_cluster_that_was_killed_at_a_segment_change_starts(release, tmp_path):
    cluster = ClusterProcess(tmp_path)
    acknowledged = set()

    async def write(client):
        for number in range(200):
            await client.kv.put(key := b"key/%d" % number, VALUE)
            acknowledged.add(key)

    for member in cluster.members:
        release.take(member)
    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with Client(cluster.url, connect_timeout=START_SECONDS) as client:
            writer = asyncio.create_task(write(client))
            await until(lambda: any(tmp_path.glob("*/log/*2.log")), interval=0.005)
            cluster.kill()
            writer.cancel()
        for member in cluster.members:
            today(member)
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with Client(cluster.url, connect_timeout=START_SECONDS) as client:
            stored = await client.kv.range(prefix="key/", keys_only=True)
        assert acknowledged
        assert acknowledged <= {each.key for each in stored.kvs}
        assert REMEDY not in cluster.output()
    finally:
        cluster.kill()
