"""A worker that settles the orders that its consumer group delivers to it.

Every order is settled exactly once, even if a worker crashes. The receipt commits together
with the order's acknowledgement, and only while this worker still holds the order.
"""

from __future__ import annotations

import asyncio
import json

from coordinator_sdk import Client, ReceivedMessage

from . import common

SECONDS_PER_ORDER = 0.03
"""Simulated time to settle an order."""


async def work(client: Client) -> None:
    """Settle orders in parallel with the other workers."""
    common.say("is waiting for orders")
    async with client.topics.consume(
        common.CREATED, group=common.WORKERS, ttl=common.TTL_SECONDS
    ) as orders:
        await orders.handle(settle)


async def settle(order: ReceivedMessage) -> None:
    """Settle one order."""
    order_id = order.headers.get(common.ORDER_ID, f"message-{order.sequence}")
    await asyncio.sleep(SECONDS_PER_ORDER)
    order.put(
        common.SETTLED_PREFIX + order_id,
        json.dumps({"by": common.name(), "sequence": order.sequence}),
    )
    order.publish(common.SETTLED, json.dumps({"id": order_id, "by": common.name()}))


if __name__ == "__main__":
    common.run(work)
