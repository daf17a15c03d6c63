"""The largest requests that a cluster can be configured to accept."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(200)]


async def test_a_large_value_reaches_every_member(tmp_path: Path):
    """With a raised request limit, a value of that size is stored by all members, including one
    that was down when it was written; none of them stops."""
    cluster = ClusterProcess(tmp_path, options=("--max-request-bytes", "64MiB"))
    value = b"v" * (60 << 20)
    try:
        await asyncio.to_thread(cluster.start, 60)
        absent, present = cluster.followers()
        await asyncio.to_thread(absent.stop)
        async with Client(present.url) as client, asyncio.timeout(60):
            await client.kv.put("large", value)
        await asyncio.to_thread(absent.start, 60)
        for member in cluster.members:
            async with Client(member.url) as client, asyncio.timeout(60):
                found = await client.kv.get("large")
                assert found is not None
                assert found.value == value
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()
