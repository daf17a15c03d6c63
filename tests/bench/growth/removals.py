"""What goes in large numbers: keys, the versions that they had, and messages."""

from __future__ import annotations

import asyncio
from functools import partial

from coordinator.domains.topics import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk import Client
from coordinator_sdk.ops import put
from coordinator_sdk.protocol.kv import Range
from coordinator_sdk.protocol.publishing import PUBLISHED_MAX
from tests.bench.growth.calls import NS, Call, Sizes, do_all, open_client

PUTS_PER_TXN = 128
TRIMMED, DELETED = "trimmed", "deleted"
"""The topics of which one has a lower retention in the end, and the other one goes."""
POLL_SECONDS = 0.02


async def removals(port: int, sizes: tuple[int, ...]) -> Sizes:
    """So many keys, and as many messages in each of two topics, all of which go together."""
    async with open_client(port) as (client, ask):

        async def until_stored(topic: str, most: int) -> None:
            """Wait until a topic has no more messages on the disk: they count as gone before."""
            asked = Range(*model.messages(NS, topic), count_only=True, space=SYSTEM)
            while (await ask(asked)).count > most:  # noqa: ASYNC110 - nobody tells
                await asyncio.sleep(POLL_SECONDS)

        async def delete_keys(number: int) -> None:
            await client.kv.delete(prefix="k/")

        async def compact(number: int) -> None:
            now = await client.kv.range(prefix="k/", limit=1)
            await client.kv.compact(now.revision, physical=True)

        async def trim(number: int) -> None:
            await client.topics.create(TRIMMED, max_messages=1)
            await until_stored(TRIMMED, 1)

        async def delete_topic(number: int) -> None:
            await client.topics.delete(DELETED)
            await until_stored(DELETED, 0)

        for size in sizes:
            await do_all(map(partial(_put, client, size), range(0, size, PUTS_PER_TXN)))
            for topic in (TRIMMED, DELETED):
                await client.topics.create(topic, max_messages=0)
                await do_all(
                    client.topics.publish_many([(topic, b"x")] * min(PUBLISHED_MAX, size - first))
                    for first in range(0, size, PUBLISHED_MAX)
                )
            yield [
                Call("bulk delete, per key", delete_keys, 1, size),
                Call("compact deleted keys, per key", compact, 1, size),
                Call("trim a topic, per message", trim, 1, size),
                Call("delete a topic, per message", delete_topic, 1, size),
            ]


async def _put(client: Client, size: int, first: int) -> None:
    """Write some of the keys."""
    numbers = range(first, min(first + PUTS_PER_TXN, size))
    await client.kv.txn(success=[put(f"k/{number:07}", b"v" * 100) for number in numbers])
