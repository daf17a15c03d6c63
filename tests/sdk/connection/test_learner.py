"""A learner serves clients like any other member; it only does not vote."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from coordinator_sdk import Client, RetryPolicy
from coordinator_sdk.testing import ClusterProcess

pytestmark = [pytest.mark.production, pytest.mark.process, pytest.mark.timeout(120)]

QUICK = ("--heartbeat-interval", "20", "--election-timeout", "200")


@pytest.mark.medium
async def test_a_learner_serves_streams_and_reads(tmp_path: Path) -> None:
    """Watches, subscriptions, lists of services and writes go through a learner; without any voter
    it still answers `serializable` reads, and its streams resume once there is one."""
    cluster = ClusterProcess(tmp_path, 1, options=QUICK)
    voter = cluster.members[0]
    try:
        await asyncio.to_thread(cluster.start, 60.0)
        learner = cluster.joiner()
        assert learner.peer_url is not None
        async with Client(voter.url) as client:
            added = await client.cluster.add_member([learner.peer_url])
            assert added.member.is_learner
        await asyncio.to_thread(learner.start, 60.0)
        async with AsyncExitStack() as stack:
            patience = RetryPolicy(patience=60.0)
            reader = await stack.enter_async_context(Client(learner.url, retry=patience))
            watch = await stack.enter_async_context(reader.kv.watch(prefix="k"))
            messages = await stack.enter_async_context(reader.topics.subscribe("news"))
            lists = await stack.enter_async_context(reader.services.watch("web"))
            assert await anext(lists) == []
            await stack.enter_async_context(
                reader.services.register("web", address="127.0.0.1", port=80, ttl=30)
            )
            assert [instance.port for instance in await anext(lists)] == [80]
            await reader.kv.put("k", "1")
            await reader.topics.publish("news", b"first")
            assert (await anext(watch)).value == b"1"
            assert (await anext(messages)).payload == b"first"

            await asyncio.to_thread(voter.kill)
            record = await reader.kv.get("k", serializable=True)
            assert record is not None
            assert record.value == b"1"
            assert len(await reader.services.discover("web", serializable=True)) == 1
            await asyncio.to_thread(voter.start, 60.0)

            await reader.kv.put("k", "2")
            await reader.topics.publish("news", b"second")
            assert (await anext(watch)).value == b"2"
            assert (await anext(messages)).payload == b"second"
            statuses = {one.name: one.is_learner for one in await reader.cluster.members()}
            assert statuses[learner.name or ""]
    finally:
        await asyncio.to_thread(cluster.kill)
