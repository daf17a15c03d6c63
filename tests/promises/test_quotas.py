"""The promise about the quotas of namespaces and key prefixes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator.api.reading import fresh
from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace
from tests.promises.members import serving, url_of
from tests.support.usage import counters, recount

pytestmark = pytest.mark.production

QUOTA = 20_000


@pytest.mark.medium
@pytest.mark.guarantee("quota-isolation")
@pytest.mark.threat("resource-exhaustion-by-one-user")
async def test_a_quota_stops_only_its_owner(size: int, tmp_path: Path):
    """A flood through several members ends within one request of the quota on all of them. Locks
    and deletions go on, and so does another team."""
    settings = {"listen_peer_urls": ("http://127.0.0.1:0",)} if size == 1 else {}
    async with (
        serving(size, tmp_path, **settings) as members,
        Client(url_of(members[0]), namespace="shop") as shop,
        Client(url_of(members[-1]), namespace="shop") as writer,
        Client(url_of(members[-1]), namespace="pay") as other,
    ):
        assert await shop.quotas.set(max_bytes=QUOTA)
        assert await shop.quotas.set(prefix="shop/", namespace="shop")
        await shop.config.put("flags", {"new": True})
        await shop.topics.create("orders", max_age=3600)  # It does not yield to the quota.
        await shop.topics.publish("orders", b"first")
        outcomes = await asyncio.gather(
            *(shop.topics.publish("orders", b"x" * 500) for _ in range(60)),
            *(writer.kv.put(f"shop/{number}", b"x" * 500) for number in range(60)),
            return_exceptions=True,
        )
        assert {type(each) for each in outcomes if isinstance(each, Exception)} == {NoSpace}
        usage = await shop.quotas.usage()
        assert QUOTA <= usage.bytes < QUOTA + QUOTA // 16 + 2 * 1000  # Keys have room of their own.
        for member in members:
            await fresh(member.node)
            machine = member.node.machine
            assert machine.usage.namespaces["shop"].view() == usage
            assert counters(machine) == recount(machine)

        with pytest.raises(NoSpace, match=f"namespace 'shop' .* {QUOTA} bytes; .* (messages|keys)"):
            await shop.kv.put("shop/more", "x")
        async with shop.locks.lock("backup"):
            await other.topics.publish("orders", b"x" * 2 * QUOTA)
            await other.kv.put("pay/1", "x")
        assert await other.cluster.alarms() == []
        await shop.topics.delete("orders")
        await shop.kv.delete(prefix="shop/")
        await shop.kv.put("shop/more", "x")
        assert await shop.quotas.remove()
