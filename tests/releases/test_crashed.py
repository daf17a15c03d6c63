"""Today's checks for damage accept what a crash of any earlier release leaves behind."""

import asyncio
import contextlib
import os
import sys

import pytest

from coordinator.storage.errors import REMEDY
from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import some_releases_nightly, today
from tests.support.processes import START_SECONDS
from tests.support.waiting import until

pytestmark = [pytest.mark.process, pytest.mark.slow]

WRITE = """
import asyncio, sys
from coordinator_sdk import Client

async def write():
    async with Client(sys.argv[1], connect_timeout=60) as client:
        for number in range(200):
            await client.kv.put(f"key/{number}", b"x" * 50_000)
            print(f"key/{number}", flush=True)

asyncio.run(write())
"""


@some_releases_nightly
async def test_a_cluster_that_was_killed_at_a_segment_change_starts(release, tmp_path):
    cluster = ClusterProcess(tmp_path)
    for member in cluster.members:
        release.take(member)
    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        command = [sys.executable, "-Pc", WRITE, cluster.url]
        writer = await asyncio.create_subprocess_exec(
            *command, env=os.environ | release.environment, stdout=asyncio.subprocess.PIPE
        )
        try:
            await until(lambda: any(tmp_path.glob("*/log/*2.log")), interval=0.005)
            cluster.kill()
        finally:
            with contextlib.suppress(ProcessLookupError):
                writer.kill()
            acknowledged = set((await writer.communicate())[0].split())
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
