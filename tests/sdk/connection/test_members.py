"""Membership changes under load, with real processes: a client never notices."""

from __future__ import annotations

import asyncio
import itertools
from functools import partial
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.support.application_role import (
    ROOT,
    add_application,
    grow,
    id_of,
    remove_newest_as_leader,
    when_healthy,
)
from tests.support.processes import running

pytestmark = [
    pytest.mark.production,
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.timeout(300),
]

KEY = "shop/load"


class Load:
    """Writes without a pause, each once; a call that fails ends it.

    Attributes:
        written: How many writes were acknowledged.
    """

    def __init__(self, client: Client) -> None:
        self.client = client
        self.written = 0
        self._more = asyncio.Event()
        self._stops = False

    async def run(self) -> None:
        """Write until told to stop."""
        for number in itertools.count(1):
            if self._stops:
                return
            result = await self.client.kv.put(KEY, str(number), prev_kv=True)
            # A write that was applied twice would find itself.
            assert number == 1 or result.prev_kv is not None
            if result.prev_kv is not None:
                assert result.prev_kv.value == str(number - 1).encode()
            self.written = number
            self._more.set()

    async def goes_on(self, count: int = 20) -> None:
        """Wait for some more writes."""
        target = self.written + count
        while self.written < target:
            self._more.clear()
            await self._more.wait()

    def stop(self) -> None:
        """Let the write under way be the last."""
        self._stops = True


@pytest.mark.own_authentication
async def test_a_cluster_grows_and_shrinks_under_load(tmp_path: Path) -> None:
    """From one member to five and back to three, by removing the leader and the crashed first
    member: an application that was given only that member keeps writing, and no call fails."""
    async with running(tmp_path, 1) as cluster:
        [first] = cluster.members
        application = await add_application(first.url)
        async with Client(first.url, **application) as client, Client(first.url, auth=ROOT) as root:
            load = Load(client)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(load.run())
                for size in range(2, 6):
                    await grow(cluster, root, size)
                    await load.goes_on()
                assert len(await root.cluster.members()) == 5
                await remove_newest_as_leader(cluster, root)
                await load.goes_on()
                first_id = await id_of(root, first)
                cluster.remove(first)
                await load.goes_on()
                await when_healthy(partial(root.cluster.remove_member, first_id))
                await load.goes_on()
                load.stop()
            left = await root.cluster.members()
            assert {each.name for each in left} == {member.name for member in cluster.members}
            assert len(left) == 3
            kept = await client.kv.get(KEY)
            assert kept is not None
            assert kept.value == str(load.written).encode()


@pytest.mark.own_authentication
async def test_an_application_outlives_all_the_members_that_it_was_given(tmp_path: Path) -> None:
    """The three members crash one after another, and each is replaced at a new address."""
    async with running(tmp_path, 3) as cluster:
        application = await add_application(cluster.url)
        async with (
            Client(cluster.url, **application) as client,
            Client(cluster.url, auth=ROOT) as root,
            client.locks.lock("stock", ttl=60) as lock,
        ):
            # Its own member goes last, because the greeting after a failover lists the members too.
            for member in sorted(cluster.members, key=lambda each: each.url == client.endpoint):
                member_id = await id_of(root, member)
                cluster.remove(member)
                await client.kv.put(KEY, "failed over", guard=lock)
                await when_healthy(partial(root.cluster.remove_member, member_id))
                await grow(cluster, root, 3)
                # A member counts two voters until it has applied the promotion, as this read does.
                for each in cluster.members:
                    async with Client(each.url, auth=ROOT) as reader:
                        await reader.kv.get(KEY)


async def test_leadership_moves_on_request(tmp_path: Path) -> None:
    """Leadership goes to the member that was named, whichever member is asked."""
    cluster = ClusterProcess(tmp_path, 3)
    try:
        await asyncio.to_thread(cluster.start)
        async with Client(cluster.members[0].url) as client:
            for member in cluster.members:
                wanted = await id_of(client, member)
                moved = await client.cluster.move_leader(wanted)
                assert moved.leader == wanted
                await client.kv.put("a", member.name or "")
            moved = await client.cluster.move_leader()
            assert moved.leader != moved.former
    finally:
        await asyncio.to_thread(cluster.kill)
