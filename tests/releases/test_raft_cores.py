"""Today's Raft core and the released one form a cluster, whichever of them leads."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.chaos.load import Load
from tests.releases.released import today
from tests.support.marks import VARIANT
from tests.support.processes import START_SECONDS, leader_of, start

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(400)]

CHANGES = 50


def id_of(member):
    return int(member.status(START_SECONDS)["member"], 16)


def client_of(member):
    return Client(member.url, spread="none")


async def transfer(cluster, successor, *, asked_at):
    async with client_of(asked_at) as client:
        await client.cluster.move_leader(id_of(successor))
    assert await leader_of(cluster) is successor


async def check_reads(cluster, value):
    """A write at one member is visible to the next read at every member."""
    async with client_of(cluster.members[0]) as writer:
        await writer.kv.put("read", value)
    for member in cluster.members:
        async with client_of(member) as reader:
            assert (await reader.kv.get("read")).value == value


async def join_and_leave(cluster, leader, choose_release, load):
    """Add a member, which needs the leader's snapshot and is then promoted, and remove it."""
    joiner = cluster.joiner()
    choose_release(joiner)
    async with client_of(leader) as client:
        added = await client.cluster.add_member([joiner.peer_url], promote_when_ready=True)
        await start(joiner)
        async with asyncio.timeout(START_SECONDS):
            while any(each.is_learner for each in await client.cluster.members()):
                await load.until_acknowledged(5)
        assert f"member {added.member.member:016x} has received the snapshot" in leader.output()
        await check_reads(cluster, joiner.name.encode())
        await client.cluster.remove_member(added.member.member)
    await asyncio.to_thread(joiner.wait_until_ended, START_SECONDS)
    cluster.remove(joiner)


@pytest.mark.parametrize(
    "release", [pytest.param(7, marks=VARIANT), 8], indirect=True, ids="format{}".format
)
async def test_snapshots_changes_failovers_and_a_rollback_lose_nothing(release, tmp_path):
    cluster = ClusterProcess(tmp_path)
    old, other_old, new = cluster.members
    release.take(old)
    release.take(other_old)
    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with Load(cluster.url, writers=2, holders=2, pace=0.02) as load:
            for leader, follower, joiner_release in ((old, new, today), (new, old, release.take)):
                await transfer(cluster, other_old, asked_at=other_old)
                await transfer(cluster, follower, asked_at=leader)
                await transfer(cluster, leader, asked_at=other_old)
                await check_reads(cluster, leader.name.encode())
                await join_and_leave(cluster, leader, joiner_release, load)
                leader.kill()
                await load.until_acknowledged(CHANGES)
                await start(leader)
            await asyncio.to_thread(new.stop)
            release.take(new)
            await start(new)
            await transfer(cluster, new, asked_at=old)
            await load.until_acknowledged(CHANGES)
            assert await load.finish() == []
            assert load.notes.sessions_lost == 0
        await check_reads(cluster, b"after the rollback")
        async with client_of(old) as client:
            assert await client.cluster.alarms() == []
        assert "differs from" not in cluster.output()
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()
