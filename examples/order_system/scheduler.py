"""Reports the settled orders every second while it leads; otherwise waits to be elected."""

from __future__ import annotations

import asyncio
import json

from coordinator_sdk import Client, ClusterMismatch, CoordinatorError, Leadership

from . import common

PAUSE_SECONDS = 1.0


async def work(client: Client) -> None:
    """Campaign, and campaign again whenever the leadership is lost."""
    common.say("is campaigning")
    while True:
        try:
            async with client.elections.lead(
                common.ELECTION, value=common.name(), ttl=common.TTL_SECONDS
            ) as term:
                common.say(f"leads, token {term.token}")
                await lead(client, term)
        except ClusterMismatch:
            raise
        except CoordinatorError as error:
            common.say(f"lost the leadership: {error}")
            await asyncio.sleep(PAUSE_SECONDS)


async def lead(client: Client, term: Leadership) -> None:
    """Report for as long as the leadership lasts; a stale leader's writes are rejected."""
    while True:
        last = await client.kv.get(common.REPORT_KEY)
        number = int(last.value) + 1 if last else 1
        await client.kv.put(common.REPORT_KEY, str(number), guard=term)
        receipts = await client.kv.range(prefix=common.SETTLED_PREFIX, count_only=True)
        news = {"number": number, "by": common.name(), "settled": receipts.count}
        await client.topics.publish(common.REPORTS, json.dumps(news), guard=term)
        await asyncio.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    common.run(work)
