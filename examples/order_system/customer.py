"""Places orders with the instances of ``store``, a few times a second."""

from __future__ import annotations

import asyncio
import random
import uuid

import httpx

from coordinator_sdk import Client

from . import common

ITEMS = ("tea", "coffee", "sugar", "milk", "bread", "honey")
PAUSE_SECONDS = 0.4


async def work(client: Client) -> None:
    """Place orders indefinitely, retrying each failed order with the same ID."""
    async with client.services.watch(common.SERVICE) as changes:
        while not await anext(changes):
            pass  # No instance has started yet.
    async with httpx.AsyncClient(transport=client.services.transport()) as http:
        while True:
            order = {"id": uuid.uuid4().hex[:12], "item": random.choice(ITEMS)}
            while True:
                try:
                    answer = await http.post(f"http://{common.SERVICE}/orders", json=order)
                    answer.raise_for_status()
                    break
                except httpx.HTTPError as error:
                    common.say(f"order {order['id']} failed: {error}")
                    await asyncio.sleep(PAUSE_SECONDS)
            await asyncio.sleep(PAUSE_SECONDS * random.uniform(0.5, 1.5))


if __name__ == "__main__":
    common.run(work)
