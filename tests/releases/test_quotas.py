"""Usage and quotas across the upgrade from format 5, and across a backup."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.node.snapshots.loading import load_machine
from coordinator.storage.state import StateStore
from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import release_of, today
from tests.support.processes import START_SECONDS
from tests.support.usage import counters, recount

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

FILL = """
import asyncio, os, sys
from coordinator_sdk import Client

async def main():
    client = await Client(sys.argv[1], namespace="shop").__aenter__()
    for number in range(20):
        await client.kv.put(f"shop/{number % 15}", b"x" * number)
        await client.topics.publish("orders", b"x" * number, id=str(number))
    await client.topics.publish("orders", b"later", delay=3600)
    await client.consumers.set("workers", "orders")
    await client.services.register("api", ttl=120)
    await client.config.put("flags", {"new": True})
    os._exit(0)  # The instance stays registered.

asyncio.run(main())
"""


async def test_what_an_earlier_release_stored_is_counted(tmp_path: Path) -> None:
    """Members that open the stored records agree with each other, and with a recount."""
    cluster = ClusterProcess(tmp_path / "cluster", 2)
    one, other = cluster.members
    release = release_of(5)
    for member in cluster.members:
        release.take(member)
    with cluster:
        done = release.run("-c", FILL, one.url)
        assert done.returncode == 0, done.stderr
        one.kill()
        other.stop()
        for member in cluster.members:
            today(member)
        cluster.start(START_SECONDS)
        async with Client(other.url, namespace="shop") as client:
            await client.quotas.set(prefix="shop/", namespace="shop")
            await client.quotas.set(max_bytes=100 << 20)
            usage = await client.quotas.usage()
            objects = {each.kind: each.objects for each in usage.kinds}
            # An instance with a session is overhead.
            assert objects == {"keys": 15, "messages": 20, "instances": 0} | dict.fromkeys(
                ("topics", "planned messages", "consumer groups", "config"), 1
            )
            async with Client(one.url) as upgraded:
                assert await upgraded.quotas.usage("shop") == usage
                await upgraded.cluster.snapshot(tmp_path / "backup.db")
            # This comes last, because the leader trims default topics to fit a full quota.
            await client.quotas.set(max_bytes=1)
            with pytest.raises(NoSpace):
                await client.kv.put("shop/more", "x")
    store = await StateStore.open(tmp_path / "backup.db")
    try:
        machine = await load_machine(DOMAINS, store)
    finally:
        await store.close()
    assert machine.usage.namespaces["shop"].view() == usage
    assert counters(machine) == recount(machine)
