"""Adds deliveries to the stock. A lock lets only one supplier at a time update the count."""

from __future__ import annotations

import asyncio

from coordinator_sdk import Client, ClusterMismatch, CoordinatorError

from . import common

ITEMS_PER_DELIVERY = 10
UNLOADING_SECONDS = 3.0
"""Simulated time to unload a delivery, during which the other supplier waits for the lock."""
RETRY_SECONDS = 1.0


async def work(client: Client) -> None:
    """Deliver indefinitely. The lock's queue is fair, so the suppliers take turns."""
    while True:
        try:
            await deliver(client)
        except ClusterMismatch:
            raise
        except CoordinatorError as error:
            common.say(f"could not deliver: {error}")
            await asyncio.sleep(RETRY_SECONDS)


async def deliver(client: Client) -> None:
    """Add one delivery to the stock; the write is rejected if the lock was lost meanwhile."""
    async with client.locks.lock(
        common.STOCK_LOCK, reason="unloading a delivery", ttl=common.TTL_SECONDS
    ) as lock:
        stock = await client.kv.get(common.STOCK_KEY)
        await asyncio.sleep(UNLOADING_SECONDS)
        items = (int(stock.value) if stock else 0) + ITEMS_PER_DELIVERY
        await client.kv.put(common.STOCK_KEY, str(items), guard=lock)
        common.say(f"raised the stock to {items} items, lock token {lock.token}")


if __name__ == "__main__":
    common.run(work)
