"""Measures three members while a team's backlog fills its quota, and publishes are refused."""

from __future__ import annotations

import asyncio
import contextlib
import time
from itertools import count, cycle, islice
from pathlib import Path

import uvloop

from coordinator_sdk import Client, NoSpace
from coordinator_sdk.protocol.auth import AuthInit
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from coordinator_sdk.protocol.publishing import PUBLISHED_MAX, MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import TopicPublish
from coordinator_sdk.testing import ClusterProcess
from tests.bench.pauses import table
from tests.bench.pauses.bystander import PASSWORD, Pause, bystander, root_client
from tests.bench.pauses.driver import Driver, Loads

NAMESPACE = "shop"
QUOTA_BYTES = 100 << 20
TOPICS = 20_000
PAYLOAD = bytes(2000)
REFUSALS_PER_SECOND = 1000
SECONDS = 20
SURVEY_SECONDS = 3
"""A refusal that outlasts this is not one of those while the leader is late."""


async def _loads(driver: Driver) -> Loads:
    topics, quota = driver.scaled(TOPICS), driver.scaled(QUOTA_BYTES)
    names = cycle([f"readings.{number}" for number in range(topics)])
    batches = (
        TopicPublishMany(
            NAMESPACE, [MessageDraft(name, PAYLOAD) for name in islice(names, PUBLISHED_MAX)]
        )
        for _ in count()
    )
    quotas_worth = quota // len(PAYLOAD) // PUBLISHED_MAX
    await driver.ask(QuotaPut(NAMESPACE, "", quota))
    title = f"On three members, publish 1.5 times a quota to {topics:,} topics"
    yield title, driver.ask_all(islice(batches, quotas_worth * 3 // 2), in_flight=3)

    async def fill() -> None:
        await driver.ask(ConsumerGroupSet(NAMESPACE, "archive", "readings.>", "latest"))
        for number, batch in enumerate(islice(batches, 2 * quotas_worth)):
            try:
                await driver.ask(batch)
            except NoSpace:
                print(f"refused after {number / quotas_worth:.0%} of the quota", flush=True)
                await asyncio.sleep(SURVEY_SECONDS)
                if await _is_refused(driver, next(names)):
                    return
        raise AssertionError("the backlog was never refused")

    yield f"On three members, fill the quota with a backlog in {topics:,} topics", fill()

    async def refuse() -> None:
        began, calls = time.monotonic(), []
        for hundredth in range(driver.scaled(100 * SECONDS)):
            await asyncio.sleep(began + hundredth / 100 - time.monotonic())
            for name in islice(names, REFUSALS_PER_SECOND // 100):
                calls.append(asyncio.ensure_future(_is_refused(driver, name)))
        assert all(await asyncio.gather(*calls)), "a publish for the lagging group was accepted"

    yield f"On three members, refuse {REFUSALS_PER_SECOND:,} publishes a second for it", refuse()


async def _is_refused(driver: Driver, topic: str) -> bool:
    try:
        await driver.ask(TopicPublish(NAMESPACE, topic, PAYLOAD))
    except NoSpace:
        return True
    return False


async def _run(cluster: ClusterProcess, part: int) -> dict[str, Pause]:
    async with Client(*cluster.urls) as client:
        await client._connection.call(AuthInit(PASSWORD))
    pauses = {}
    async with contextlib.AsyncExitStack() as stack:
        client, other_team = [
            await stack.enter_async_context(root_client(url)) for url in cluster.urls[:2]
        ]
        lock = await stack.enter_async_context(other_team.locks.lock("report"))
        probes = [
            await stack.enter_async_context(bystander(member.url, member.pid))
            for member in cluster.members
        ]
        async for title, work in _loads(Driver(client, cluster.urls[0], part)):
            await asyncio.gather(*(probe() for probe in probes))
            await work
            measured = await asyncio.gather(*(probe() for probe in probes))
            pauses[title] = Pause(
                max(each.write_ms for each in measured), max(each.renewal_ms for each in measured)
            )
            print(table.row(title, pauses[title]), flush=True)
            await other_team.kv.put("report", b"", guard=lock)  # It fails if the lock was lost.
    return pauses


def measure(folder: Path, part: int) -> dict[str, Pause]:
    """Return the longest pause of any member in each load; ``part`` divides the sizes."""
    with ClusterProcess(folder) as cluster:
        return uvloop.run(_run(cluster, part))
