"""A million messages pass through a default consumer group in a namespace with a quota.

The consumers are killed and paused, get malformed messages, and are absent until the quota is full.
"""

from __future__ import annotations

import asyncio
import random
import time
from array import array
from collections import Counter
from pathlib import Path
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace, TopicFull
from tests.chaos.load import RETRY
from tests.drill.backlog_worker import GROUP, NAMESPACE, PATTERN, TTL
from tests.drill.processes import Workers
from tests.support.processes import resident_bytes, running

MESSAGES = 1_000_000
PER_REQUEST = 250
TOPICS = 4
PAYLOAD_BYTES = 200
MALFORMED_EVERY = 100_000
NAMESPACE_QUOTA = 100 << 20
CLUSTER_QUOTA = 256 << 20
RESIDENT_MAX = (256 << 20) + 5.5 * CLUSTER_QUOTA
"""The memory that docs/operating/sizing.md gives a member with this quota."""
STALL_SECONDS = 180.0
"""Only a group that hangs makes no progress for so long."""


def is_malformed(number: int) -> bool:
    """Return whether the consumers cannot parse a message; the very first one is such."""
    return number % MALFORMED_EVERY == 0


class Publisher:
    """Publishes numbered messages.

    Attributes:
        count: How many were accepted.
        refusals: The number of refused requests, by the group that the error names.
    """

    def __init__(self, client: Client) -> None:
        self.count = 0
        self.refusals: Counter[str] = Counter()
        self._client = client

    async def publish_until_refused(self) -> None:
        """Publish the next messages, as far as they are accepted."""
        while self.count < MESSAGES:
            topic = f"orders.{self.count // PER_REQUEST % TOPICS}"
            numbers = range(self.count, self.count + PER_REQUEST)
            texts = (f"{'?' * is_malformed(each)}{each}".ljust(PAYLOAD_BYTES) for each in numbers)
            try:
                await self._client.topics.publish_many([(topic, text) for text in texts])
            except (NoSpace, TopicFull) as error:
                self.refusals[error.details.get("group", "")] += 1
                return
            self.count += PER_REQUEST

    async def finish(self) -> None:
        """Refill the quota whenever half of the backlog is gone, until all messages are settled."""
        groups, last, deadline, held = self._client.consumers, None, 0.0, self.count
        while True:
            behind = sum(position.behind for position in await groups.positions(GROUP))
            group = await groups.get(GROUP)
            left = MESSAGES - self.count + behind + group.under_way + group.waiting
            if not left:
                return
            if left != last:
                last, deadline = left, time.monotonic() + STALL_SECONDS
            assert time.monotonic() < deadline, f"{left} messages are left: {group}"
            if behind < held // 2:
                await self.publish_until_refused()
            await asyncio.sleep(0.5)


async def backlog(scratch: Path, seed: int = 0) -> dict[str, Any]:
    """Fill the quota without consumers, and then disturb the consumers until all is settled."""
    rng, started = random.Random(seed), time.monotonic()
    notes = [scratch / f"worker-{number}.notes" for number in range(2)]
    options = ("--quota-backend-bytes", str(CLUSTER_QUOTA))
    faults, used_max, resident_max = Counter[str](), 0, 0.0
    async with (
        running(scratch / "cluster", options=options) as cluster,
        Client(*cluster.urls, namespace=NAMESPACE, retry=RETRY, connect_timeout=60) as client,
    ):
        await client.quotas.set(namespace=NAMESPACE, max_bytes=NAMESPACE_QUOTA)
        await client.consumers.set(GROUP, PATTERN)
        publisher = Publisher(client)
        await publisher.publish_until_refused()
        held = publisher.count
        await client.kv.put(f"config/{NAMESPACE}/beside", b"")  # It counts toward the quota.
        arguments = [[str(path), *cluster.urls] for path in notes]
        with Workers("tests.drill.backlog_worker", arguments, scratch / "log", TTL) as workers:
            finishing = asyncio.create_task(publisher.finish())
            while not finishing.done():
                used_max = max(used_max, (await client.quotas.usage(NAMESPACE)).bytes)
                for url in cluster.urls:
                    resident_max = max(resident_max, await asyncio.to_thread(resident_bytes, url))
                faults += await workers.trouble(rng, time.monotonic() + 1)
            await finishing
            workers.check()
        letters = await client.consumers.dead_letters(GROUP)
    handled = {number for path in notes for number in array("I", path.read_bytes())}
    dead = {int(letter.payload.lstrip(b"?")) for letter in letters}
    checks = {
        "messages were lost": len(handled | dead) != MESSAGES,
        "the dead letters are not the malformed ones": dead
        != {*range(0, MESSAGES, MALFORMED_EVERY)},
        "a refusal did not name the group": publisher.refusals.keys() != {GROUP},
        "the namespace exceeded its quota": used_max > NAMESPACE_QUOTA + (1 << 20),
        "a member used too much memory": resident_max > RESIDENT_MAX,
    }
    violations = [text for text, has_failed in checks.items() if has_failed]
    return {
        "messages": MESSAGES,
        "held_without_consumers": held,
        "handled": len(handled),
        "dead_letters": len(dead),
        "refusals": dict(publisher.refusals),
        "faults": dict(faults),
        "namespace_bytes_max": used_max,
        "resident_bytes_max": int(resident_max),
        "seconds": round(time.monotonic() - started),
        "violations": violations,
        "passed": not violations,
    }
