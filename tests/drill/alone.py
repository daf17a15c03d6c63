"""Two of three members are killed, and programs go on finding each other."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.support.waiting import PATIENCE_SECONDS, poll

ROUNDS = 20
MILLISECONDS_MAX = 100.0
"""How long the slowest answer may take, connecting included."""


async def _discover(client: Client) -> float:
    """Ask once; returns the milliseconds that it took."""
    began = time.monotonic()
    [found] = await client.services.discover("web", serializable=True)
    assert found.port == 80
    return 1000 * (time.monotonic() - began)


async def _age_of_answer(client: Client) -> float:
    await _discover(client)
    return client.age


async def _meet(urls: list[str]) -> float:
    """Connect and ask once; returns the milliseconds that both took."""
    began = time.monotonic()
    async with Client(*urls) as client:
        await _discover(client)
        return 1000 * (time.monotonic() - began)


async def alone(scratch: Path, rounds: int = ROUNDS) -> dict[str, Any]:
    """Kill the leader and another member, and discover through old and new clients."""
    cluster = ClusterProcess(scratch / "cluster", 3)
    try:
        await asyncio.to_thread(cluster.start)
        async with Client(*cluster.urls) as client:
            await client.services.register("web", address="127.0.0.1", port=80, ttl=600)
            leader = await asyncio.to_thread(cluster.leader)
            other = next(one for one in cluster.members if one is not leader)
            for member in (leader, other):
                await asyncio.to_thread(member.kill)
            connected = [await _discover(client) for _ in range(rounds)]
            new = [await _meet(cluster.urls) for _ in range(rounds)]
            # The survivor reports an age only once it has noticed that the leader is gone.
            age = await poll(lambda: _age_of_answer(client), deadline=PATIENCE_SECONDS)
    finally:
        await asyncio.to_thread(cluster.kill)
    slowest = {"connected": round(max(connected), 1), "new": round(max(new), 1)}
    return {
        "rounds": rounds,
        "slowest_ms": slowest,
        "age_seconds": round(age, 1),
        "passed": max(slowest.values()) < MILLISECONDS_MAX and age > 0,
    }
