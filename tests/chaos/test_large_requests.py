"""The largest requests that a cluster can be configured to accept."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(200)]

SECONDS = 60
"""The limit of each step, connecting included: a member answers nobody while it copies the value,
which on a busy machine can take longer than the default connect timeout."""


async def test_a_large_value_reaches_every_member(tmp_path: Path):
    """With a raised request limit, a value of that size is stored by all members, including one
    that was down when it was written; none of them stops."""
    cluster = ClusterProcess(tmp_path, options=("--max-request-bytes", "64MiB"))
    value = b"v" * (60 << 20)
    try:
        await asyncio.to_thread(cluster.start, SECONDS)
        absent, present = cluster.followers()
        await asyncio.to_thread(absent.stop)
        async with asyncio.timeout(SECONDS), Client(present.url, connect_timeout=SECONDS) as client:
            await client.kv.put("large", value)
        await asyncio.to_thread(absent.start, SECONDS)
        for member in cluster.members:
            async with (
                asyncio.timeout(SECONDS),
                Client(member.url, connect_timeout=SECONDS) as client,
            ):
                found = await client.kv.get("large")
                assert found is not None
                assert found.value == value
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()
