"""Usage and quotas across the upgrade from format 5, and across a backup."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.domains import DOMAINS
from coordinator.node.snapshots.loading import load_machine
from coordinator.storage.state import StateStore
from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace, UpgradeNeeded
from coordinator_sdk.testing import ClusterProcess
from tests.releases.released import release_of, today
from tests.support.usage import counters, recount
from tests.support.waiting import until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]


async def test_what_an_earlier_release_stored_is_counted(tmp_path: Path) -> None:
    """A member that counts the stored records agrees with one that has followed their changes."""
    cluster = ClusterProcess(tmp_path / "cluster", 2)
    old, new = cluster.members
    release_of(5).take(old)
    with cluster:
        async with Client(new.url, namespace="shop") as client:
            for number in range(20):
                await client.kv.put(f"shop/{number % 15}", b"x" * number)
                await client.topics.publish("orders", b"x" * number, id=str(number))
            await client.topics.publish("orders", b"later", delay=3600)
            await client.consumers.set("workers", "orders")
            await client.services.register("api", ttl=120)
            await client.config.put("flags", {"new": True})
            with pytest.raises(UpgradeNeeded):
                await client.quotas.set(max_bytes=1)

            old.stop()
            today(old)
            old.start()
            await until(lambda: new.status()["format"] >= 6)
            await client.quotas.set(prefix="shop/", namespace="shop")
            await client.quotas.set(max_bytes=1)
            with pytest.raises(NoSpace):
                await client.kv.put("shop/more", "x")
            usage = await client.quotas.usage()
            objects = {each.kind: each.objects for each in usage.kinds}
            # An instance with a session is overhead.
            assert objects == {"keys": 15, "messages": 20, "instances": 0} | dict.fromkeys(
                ("topics", "planned messages", "consumer groups", "config"), 1
            )
            async with Client(old.url) as upgraded:
                assert await upgraded.quotas.usage("shop") == usage
                await upgraded.cluster.snapshot(tmp_path / "backup.db")
    store = await StateStore.open(tmp_path / "backup.db")
    try:
        machine = await load_machine(DOMAINS, store)
    finally:
        await store.close()
    assert machine.usage.namespaces["shop"].view() == usage
    assert counters(machine) == recount(machine)
