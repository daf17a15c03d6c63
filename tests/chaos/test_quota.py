"""A full quota needs no operator: deleting keys makes writes possible again."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.testing import CoordinatorProcess

QUOTA_BYTES = 2 << 20
VALUE = b"v" * 16_384


@pytest.mark.slow
async def test_a_full_quota_needs_no_operator(tmp_path: Path):
    """At the quota, writes are refused while reads, locks and deletions work; after keys are
    deleted, writes succeed again at once and the alarm is gone."""
    server = CoordinatorProcess(
        tmp_path / "data", options=["--quota-backend-bytes", str(QUOTA_BYTES)]
    )
    with server:
        async with Client(server.url) as client:
            count = await fill(client)
            with pytest.raises(NoSpace) as refused:
                await client.kv.put("one more", VALUE)
            assert refused.value.details["limit"] == "quota"
            assert [alarm.alarm for alarm in await client.cluster.alarms()] == ["NOSPACE"]
            assert (await client.kv.range(prefix="full/", count_only=True)).count == count
            async with client.locks.lock("still granted"):
                pass
            await client.kv.delete(prefix="full/")
            assert not await client.cluster.alarms()
            await client.kv.put("again", VALUE)
            kept = await client.kv.get("again")
            assert kept is not None
            assert kept.value == VALUE


async def fill(client: Client) -> int:
    """Write keys until no more are taken; give how many there are."""
    count = 0
    while True:
        try:
            await client.kv.put(f"full/{count}", VALUE)
        except NoSpace:
            return count
        count += 1
