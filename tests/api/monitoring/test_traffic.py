"""The counters behind the dashboard's charts of requests, write latency and errors."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import httpx
import pytest

from coordinator.api.monitoring.cluster_traffic import ClusterCounter
from coordinator_sdk import Client
from coordinator_sdk.errors import Exhausted, LeaseNotFound
from coordinator_sdk.testing import embedded


@pytest.mark.medium
async def test_writes_are_timed_and_server_errors_counted() -> None:
    """Batched and single writes are timed; a rejected write is an error, a missing lease is not."""
    with embedded() as server:
        async with Client(server.url) as client, httpx.AsyncClient() as http:
            for size in (1, 10):
                before = await client.cluster.status()
                async with asyncio.timeout(20):
                    while (await client.cluster.status()).timed_writes < before.timed_writes + 2:
                        await asyncio.gather(*(client.kv.put("k", b"v") for _ in range(size)))
                assert (await client.cluster.status()).timed_write_us > before.timed_write_us
            with pytest.raises(LeaseNotFound):
                await client.kv.put("k", b"v", lease=12345)
            assert (await client.cluster.status()).errors == 0
            await client.quotas.set(prefix="full/", max_objects=1)
            await client.kv.put("full/1", b"v")
            with pytest.raises(Exhausted):
                await client.kv.put("full/2", b"v")
            assert (await client.cluster.status()).errors == 1
            await http.post(f"{server.url}/v3/kv/put", json={"key": "ZnVsbC8z"})
            assert (await client.cluster.status()).errors == 2


@pytest.mark.medium
async def test_a_lookup_of_an_owner_counts_as_a_read() -> None:
    with embedded() as server:
        async with Client(server.url) as client, httpx.AsyncClient() as http:
            before = (await client.cluster.status()).reads
            await http.get(f"{server.url}/v1/services/rooms/owner?leader=plan")
            assert (await client.cluster.status()).reads == before + 1


def test_a_joining_or_restarting_member_causes_no_jump() -> None:
    """The cluster's total rises only by what the members served between two readings."""
    reads: dict[int, int] = {1: 10}

    def statuses() -> list[Any]:
        return [SimpleNamespace(member=member, reads=count) for member, count in reads.items()]

    total = ClusterCounter(statuses, lambda status: status.reads)
    assert total() == 0
    reads.update({1: 15, 2: 1_000_000})
    assert total() == 5
    reads[2] = 3
    assert total() == 8
