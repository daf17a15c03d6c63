"""No power loss makes a member refuse to start, wherever it interrupts the member's disk.

Whole members run in virtual time. One member's disk is copied before each of its operations, and a
member is then opened on what a power loss would leave of each copy.
"""

import asyncio
import copy
import random
from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import AsyncMock

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.raft.boot import boot
from coordinator.node import persistence
from coordinator.storage.errors import StorageDamaged
from coordinator.storage.sync_queue import LogState
from coordinator.wire.peer_description import (
    FORMAT,
    DescribedMember,
    PeerDescription,
    encode_description,
)
from coordinator_sdk.protocol.cluster import MemberAdd
from coordinator_sdk.protocol.kv import Put
from tests.node.bootstrap.booting import nobody_has_data
from tests.simulation.cluster import Environment
from tests.simulation.disk import SEGMENT_BYTES, Disk
from tests.support.virtual import play

pytestmark = pytest.mark.medium

KEPT_BYTES = (0, 7, 600, 1 << 20)
"""How much of each file's unsynced data survives: none, part of a header or a body, or all."""


def copy_of(disk):
    image = Disk(asyncio.get_running_loop(), random.Random(0))
    image.identity, image.format = disk.identity, disk.format
    files = disk.files
    image.files._names, image.files._durable_names = copy.deepcopy(
        (files._names, files._durable_names)
    )
    image.files.capacity_bytes = files.capacity_bytes
    image.database.is_full = disk.database.is_full
    image.database.rows = disk.database.rows.copy()
    image.database.beside = disk.database.beside and disk.database.beside.copy()
    return image


@asynccontextmanager
async def losing_power_at_every_step(members, host):
    """Copy a host's disk at each step during the block, and open all copies afterward."""
    disk, images = host.disk, []

    def copy_before(operation, *arguments):
        images.append(copy_of(disk))
        return operation(*arguments)

    steps = {disk.files: ("_step", "_sync"), disk.database: ("write", "finish_install")}
    with pytest.MonkeyPatch.context() as patch:
        for part, names in steps.items():
            for name in names:
                patch.setattr(part, name, partial(copy_before, getattr(part, name)))
        yield images
    images.append(copy_of(disk))
    for image in images:
        for kept_bytes in KEPT_BYTES:
            crashed = copy_of(image)
            crashed.files.crash(kept_bytes)
            await open_member(members, host, crashed)


async def open_member(members, host, disk):
    async def inquire(url):
        """Answer as the others did before this member had an identity."""
        if host.config.initial_cluster_state == "new":
            return await nobody_has_data(url)
        leader = members.leader()
        listed = [
            DescribedMember(each.member, each.name, each.peer_urls, each.is_learner, False)
            for each in leader.members()
        ]
        return encode_description(
            PeerDescription(FORMAT, leader.cluster_id, leader.member_id, listed)
        )

    twin = copy.copy(host)
    twin.disk = disk
    twin.open_network = lambda: AsyncMock(inquire=inquire, redial_s=0.0)
    booted = await boot(host.config, DOMAINS, Environment(twin, 0), lambda *_: None)
    booted.log.close()


def follower_of(members):
    return next(host for host in members.hosts if not host.is_leading)


def newest_segment(host):
    return max(name for name in host.disk.files.names("log") if name.endswith(".log"))


async def write(members, count, size=SEGMENT_BYTES // 5):
    for _ in range(count):
        await members.leader().execute(Put(b"key", b"x" * size))
        await asyncio.sleep(0.2)


async def until_stored(members, host):
    index = members.leader().machine.index
    await members.until(lambda: host.is_serving and host.node.machine.index >= index)
    await asyncio.sleep(2 * persistence.SAVE_SECONDS)


@pytest.mark.parametrize("latency", [0.004, 1.5], ids=["quick log", "slow log"])
@pytest.mark.parametrize(("size", "leads"), [(1, True), (3, True), (3, False)])
def test_during_segment_changes(size, leads, latency):
    """The others commit ahead of a slow log, and the state database must not follow them."""

    async def scene(members):
        host = members.cluster.leader if leads else follower_of(members)
        first = newest_segment(host)
        host.disk.draw_latency = lambda syncs=1: latency if syncs == 1 else 0
        async with losing_power_at_every_step(members, host):
            await write(members, 8)
            await write(members, 1, 2 * SEGMENT_BYTES)  # This needs a segment of its own size.
            await until_stored(members, host)
        assert newest_segment(host) > first

    play(scene, size)


def test_during_the_installation_of_a_snapshot(monkeypatch):
    monkeypatch.setattr(persistence, "CUT_CHECK_ENTRIES", 10)

    async def scene(members):
        host = follower_of(members)
        host.kill()
        await write(members, members.cluster.snapshot_count + 30, size=1)
        async with losing_power_at_every_step(members, host) as images:
            host.boot()
            await write(members, 5)
            await until_stored(members, host)
        assert any(image.database.beside for image in images)

    play(scene)


@pytest.mark.parametrize("is_learner", [True, False])
def test_during_a_join(is_learner):
    async def scene(members):
        host = members.cluster.add_host()
        urls = list(host.config.listen_peer_urls)
        await write(members, 30, size=1)
        added = MemberAdd(urls, host.name, is_learner, promote_when_ready=is_learner, member=4)
        await members.leader().execute(added)
        host.is_removed = False
        async with losing_power_at_every_step(members, host) as images:
            host.boot()
            await members.until(lambda: 4 in members.leader().machine.conf_state.voters)
            await until_stored(members, host)
        assert images[0].identity is None
        assert any(image.database.beside for image in images)

    play(scene)


def test_during_the_first_start_of_a_cluster():
    """The member that creates it writes its state database before its log."""

    async def scene(members):
        for host in members.hosts:
            host.kill()
            host.disk = members.cluster.disk_for(host)
        async with losing_power_at_every_step(members, members.hosts[0]):
            await members.start()
            await until_stored(members, members.hosts[0])

    play(scene)


@pytest.mark.parametrize("is_database_full", [False, True])
@pytest.mark.parametrize("free_bytes", [0, SEGMENT_BYTES // 2])
def test_with_a_full_disk(free_bytes, is_database_full):
    """The disk has no room for a whole segment, and is still full when the member starts again."""

    async def scene(members):
        host = follower_of(members)
        async with losing_power_at_every_step(members, host):
            host.disk.files.capacity_bytes = host.disk.files.used_bytes + free_bytes
            host.disk.database.is_full = is_database_full
            puts = [members.leader().execute(Put(b"key", b"x" * 5000)) for _ in range(16)]
            for put in puts:
                await asyncio.gather(put, return_exceptions=True)  # It may be refused.
            await asyncio.sleep(2 * persistence.SAVE_SECONDS)
            assert host.disk._log.state is LogState.NO_SPACE
            host.disk.empty()
            await until_stored(members, host)

    play(scene)


def test_a_deleted_segment_is_refused_by_a_single_voter_and_by_its_learner():
    """Unlike a power loss, this may have removed the learner's promotion."""

    async def scene(members):
        learner = members.cluster.add_host()
        urls = list(learner.config.listen_peer_urls)
        await members.leader().execute(MemberAdd(urls, learner.name, member=2))
        learner.is_removed = False
        learner.boot()
        await until_stored(members, learner)
        await write(members, 8)
        await until_stored(members, learner)
        for host in members.hosts:
            damaged = copy_of(host.disk)
            damaged.files.drop(f"log/{newest_segment(host)}")
            with pytest.raises(StorageDamaged, match="the end of the log"):
                await open_member(members, host, damaged)

    play(scene, size=1)
