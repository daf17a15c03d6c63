"""``python -m tests.drill.backlog_worker NOTES URLS``: handle messages in batches, until killed.

The numbers of a batch are appended to the notes before the batch is acknowledged.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from array import array

from coordinator_sdk import Client, CoordinatorError

NAMESPACE, GROUP, PATTERN = "shop", "billing", "orders.>"
TTL = 5.0
BATCH = 200


async def main(notes: str, urls: list[str]) -> None:
    """Run the manual's batch loop, and start it again whenever a malformed message ends it."""
    file = os.open(notes, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    async with Client(*urls, namespace=NAMESPACE, connect_timeout=60) as client:
        while True:
            consumer = client.topics.consume(PATTERN, group=GROUP, ttl=TTL, backoff=0.05)
            with contextlib.suppress(ValueError, CoordinatorError):
                async with consumer:
                    async for first in consumer:
                        batch = [first]
                        while len(batch) < BATCH and (message := await consumer.receive(0)):
                            batch.append(message)
                        os.write(file, array("I", [int(each.payload) for each in batch]))
                        await asyncio.gather(*(each.ack() for each in batch))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2:]))
