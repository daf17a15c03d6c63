"""Without a leader a client still reads, gets accurate errors, and finds a leader once there is
one."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.replica.effects import Proposal
from coordinator_sdk import Client, NoLeader, RetryPolicy
from coordinator_sdk.sync import Client as SyncClient
from coordinator_sdk.testing import ClusterProcess
from tests.support.cluster import NAMES, Together, together
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.production]

QUICK = RetryPolicy(base=0.001, cap=0.05, patience=0.3)


async def lose_the_others(cluster: Together, name: str) -> None:
    """Leave every member alone, and wait until one of them has noticed."""
    for other in NAMES:
        cluster.cut_off(other)
    await until(
        lambda: all(
            one.node.cluster.leader_watch.leaderless_ms > 0 for one in cluster.members.values()
        )
    )


async def put(client: Client, key: str, value: str) -> None:
    """Write a key: members that were held up may have lost their leader once more."""
    while True:
        with suppress(NoLeader):
            await client.kv.put(key, value)
            return


async def test_a_client_still_reads_without_a_leader(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A member without a leader answers connected and new clients, with the age of its data; a
    change that fails says who was asked; watches pause and resume."""
    caplog.set_level(logging.INFO, "coordinator_sdk")
    async with together(tmp_path, apis()) as cluster, asyncio.timeout(30):
        urls = [cluster.url(name) for name in NAMES]
        async with Client(*urls, retry=QUICK) as client:
            registration = await client.services.register(
                "web", address="127.0.0.1", port=1, ttl=600
            )
            await client.kv.put("a", "1")
            async with client.kv.watch("a") as watch, client.kv.watch("b") as other:
                assert (client.age, client.leaderless, watch.stands_still) == (0.0, None, False)
                await lose_the_others(cluster, NAMES[0])
                await until(lambda: client.leaderless is not None)
                assert watch.stands_still
                async with Client(*urls, retry=QUICK) as new:
                    for one in (client, new):
                        [found] = await one.services.discover("web", serializable=True)
                        assert found.instance == registration.instance
                        assert await one.locks.list(serializable=True) == []
                        assert await one.elections.list(serializable=True) == []
                        assert await one.topics.list(serializable=True) == []
                        assert [s.service for s in await one.services.list(serializable=True)]
                        assert one.age > 0
                        with pytest.raises(NoLeader) as refused:
                            await one.kv.put("a", "lost")
                        assert set(refused.value.details["members"]) == set(urls)
                        with pytest.raises(NoLeader):
                            await one.kv.get("a")
                    logged = [
                        one.message for one in caplog.records if one.name == "coordinator_sdk"
                    ]
                    assert len([line for line in logged if line.startswith("no leader")]) == 2
                    cluster.switchboard.heal_all()
                    await until(lambda: client.leaderless is None and new.leaderless is None)
                    await put(new, "b", "2")
                await put(client, "a", "2")
                assert [(await anext(w)).value for w in (watch, other)] == [b"2", b"2"]
                await until(lambda: (client.age, watch.stands_still) == (0.0, False))
                await until(lambda: client.leaderless is None)


@pytest.mark.slow
async def test_a_client_prefers_a_member_with_a_leader(tmp_path: Path) -> None:
    """A new client that first meets a member without a leader moves to one that has one."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        cluster.cut_off(name)
        await until(lambda: cluster.members[name].node.cluster.leader_watch.leaderless_ms > 0)
        async with Client(cluster.url(name), retry=QUICK) as client:
            await put(client, "a", "1")
            assert client.endpoint != cluster.url(name)
            assert client.leaderless is None


async def test_a_member_cut_off_from_its_leader_greets_at_once(tmp_path: Path) -> None:
    """A member that can't reach its leader greets a new client at once, which can read; its first
    change is made as soon as there is a leader."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        group = cluster.members[name].node.cluster
        async with Client(cluster.url(name), retry=QUICK) as client:
            await put(client, "a", "1")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(group.leader_watch, "_has_contact", lambda: False)
            patch.setattr(group, "propose", lambda proposal: held.append(proposal))
            held: list[Proposal] = []
            client = Client(cluster.url(name), retry=QUICK)
            await client.connect()
            assert client.leaderless is not None
            assert await client.kv.get("a", serializable=True)
        for proposal in held:
            group.propose(proposal)
        await put(client, "a", "2")
        assert client.leaderless is None
        await client.close()


async def until_all_know(cluster: ClusterProcess, service: str) -> None:
    """Wait until each member has a service: those that follow have it later than the leader."""
    for url in cluster.urls:
        async with Client(url) as client:
            while not await client.services.discover(service, serializable=True):
                pass


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(180)
async def test_discovery_survives_the_loss_of_two_of_three_members(tmp_path: Path) -> None:
    """With two of three members killed, discovery is answered through a connected client, a new
    one, and a synchronous one."""
    cluster = ClusterProcess(tmp_path, 3)
    try:
        await asyncio.to_thread(cluster.start)
        async with Client(*cluster.urls) as client:
            await client.services.register("web", address="127.0.0.1", port=1, ttl=600)
            await until_all_know(cluster, "web")
            leader = await asyncio.to_thread(cluster.leader)
            other = next(one for one in cluster.members if one is not leader)
            for member in (leader, other):
                await asyncio.to_thread(member.kill)
            assert await client.services.discover("web", serializable=True)
            async with Client(*cluster.urls, timeout=10) as new:
                assert await new.services.discover("web", serializable=True)
                with pytest.raises(NoLeader, match="has no leader"):
                    await new.kv.put("a", "1")

            def ask() -> int:
                with SyncClient(*cluster.urls) as plain:
                    assert plain.leaderless is not None
                    return len(plain.services.discover("web", serializable=True))

            assert await asyncio.to_thread(ask) == 1
    finally:
        await asyncio.to_thread(cluster.kill)


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(180)
async def test_a_member_restarted_alone_serves_reads(tmp_path: Path) -> None:
    """A member started while the others are down serves what it has, and takes part as soon as
    there is a quorum."""
    cluster = ClusterProcess(tmp_path, 3)
    try:
        await asyncio.to_thread(cluster.start)
        async with Client(*cluster.urls) as client:
            await client.services.register("web", address="127.0.0.1", port=1, ttl=600)
            await until_all_know(cluster, "web")
            await asyncio.to_thread(cluster.stop)
        member, other, _ = cluster.members
        member.spawn()
        async with Client(member.url, connect_timeout=30, timeout=None) as client:
            assert await client.services.discover("web", serializable=True)
            assert client.leaderless is not None
            # It has never seen a leader, and still waits for one.
            await until(lambda: client.age > 6, interval=0.1)
            writing = asyncio.ensure_future(client.kv.put("a", "1"))
            await until(lambda: client.age > 8, interval=0.1)
            other.spawn()
            await asyncio.to_thread(member.wait_until_ready)
            await writing
            assert client.leaderless is None
    finally:
        await asyncio.to_thread(cluster.kill)
