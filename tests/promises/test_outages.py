"""Promises about outages, backups and restores."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from coordinator.state.machine.requests import Outcome
from coordinator.storage.backup import verify_backup
from coordinator_sdk import Client
from coordinator_sdk.errors import NoLeader
from coordinator_sdk.protocol.kv import Put
from tests.domains.topics.bench import Bench
from tests.node.running import value
from tests.promises.members import serving, url_of
from tests.simulation.lives import restores
from tests.support.cluster import NAMES, restore_three, together
from tests.support.virtual import VirtualCluster, play
from tests.support.waiting import until


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.guarantee("majority-availability")
def test_a_minority_may_fail(size: int):
    """Whichever members are lost, a majority continues by itself; a minority acknowledges nothing,
    and service resumes when enough members are back."""

    async def scene(members: VirtualCluster) -> None:
        rng, may_fail = random.Random(size), (size - 1) // 2
        for number in range(6):
            leading = members.cluster.leader
            assert leading is not None
            others = [host for host in members.hosts if host is not leading]
            lost = [leading, *rng.sample(others, may_fail - 1)]
            for host in lost:
                host.crash()
            await members.until(lambda: members.cluster.leader is not None)
            await members.leader().execute(Put(b"k", b"%d" % number))
            one_more = next(host for host in members.hosts if host.node is not None)
            one_more.crash()
            left = next(host.node for host in members.hosts if host.node is not None)
            outcomes: list[Outcome] = []
            left.propose(Put(b"k", b"lost"), done=outcomes.append)
            await asyncio.sleep(5)
            assert all(outcome.error is not None for outcome in outcomes)
            for host in (*lost, one_more):
                host.boot()
            await members.until(lambda: all(host.is_serving for host in members.hosts))
            await members.until(lambda: not members.leader().cluster.leader_watch.is_leaderless)
            await members.leader().execute(Put(b"n", b"%d" % number))
            await members.until(
                lambda: len({host.node.machine.chain for host in members.hosts if host.node}) == 1
            )
            assert value(members.leader(), b"n") == b"%d" % number

    play(scene, size)


@pytest.mark.medium
@pytest.mark.guarantee("complete-backups")
@pytest.mark.production
async def test_a_backup_holds_every_acknowledged_write(tmp_path: Path):
    """A backup from any member, taken while others write, has every change acknowledged before it;
    a member that can't be sure of that refuses."""
    async with together(tmp_path) as cluster, asyncio.timeout(50):
        acknowledged = 0
        urls = [cluster.url(name) for name in NAMES]
        async with Client(urls[0]) as writer:

            async def write() -> None:
                nonlocal acknowledged
                while True:
                    acknowledged = (await writer.kv.put("k", "x" * 1000)).revision

            writing = asyncio.create_task(write())
            for url in urls:
                async with Client(url) as client:
                    await until(lambda: acknowledged > 0)
                    before = acknowledged
                    await client.cluster.snapshot(tmp_path / "backup")
                    assert verify_backup(tmp_path / "backup").revision >= before
            writing.cancel()
        await until(lambda: bool(cluster.leader()))
        name = cluster.leader()
        cluster.cut_off(name)
        answer = await cluster.members[name].request("GET", "/v1/maintenance/snapshot")
        assert (answer.status, answer.error["code"]) == (503, NoLeader.code)


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(25))
@pytest.mark.guarantee("no-reuse-after-restore")
def test_a_restore_reuses_no_revision_token_or_sequence(seed: int):
    """However often, and in whatever order, backups are restored, also with several of the restored
    clusters alive at once: no revision, fencing token or sequence repeats or decreases, and members
    that restore the same backup separately are equal."""
    assert restores(seed) == []


@pytest.mark.parametrize("seed", range(20))
@pytest.mark.guarantee("consumers-resume-after-restore")
def test_consumers_resume_after_a_restore(seed: int):
    """Whatever a consumer had read before the restore, it gets every message published since, and a
    gap is reported if it had read more than the backup has."""
    rng, bench = random.Random(seed), Bench()
    saved = rng.randrange(0, 10)
    for _ in range(saved):
        bench.publish("a")
    read = rng.randrange(0, 30)
    bench.machine.state.restore_revision = bench.machine.revision = 1 << 50
    bench.machine.state.keyspace.raise_revision(1 << 50)
    new = rng.randrange(1, 40)
    for _ in range(new):
        bench.publish("a")
    subscription = bench.subscribe("a", after={"a": read})
    bench.settle()
    seen = [sequence for _, sequence in bench.seen(subscription)]
    assert len(seen) == new + max(0, saved - read)
    assert seen == sorted(set(seen))
    assert bool(bench.gaps(subscription)) == (read > saved)


@pytest.mark.slow
@pytest.mark.guarantee("no-reuse-after-restore")
@pytest.mark.production
async def test_restored_members_reuse_no_number(tmp_path: Path):
    """Three members that are restored twice from one backup issue higher revisions, fencing tokens
    and sequences than every cluster before them, whichever member is asked."""
    backup, issued = tmp_path / "backup", list[tuple[int, int, int]]()
    for life in range(3):
        folder = await restore_three(backup, tmp_path / str(life)) if life else tmp_path
        async with serving(3, folder, skip_recovery_wait=True) as members:
            for member in members:
                async with Client(url_of(member)) as client, client.locks.lock("l") as lock:
                    message = await client.topics.publish("t", b"x")
                    issued.append((message.revision, lock.token, message.sequence))
                    if len(issued) == 1:
                        await client.cluster.snapshot(backup)
    for numbers in zip(*issued, strict=True):
        assert list(numbers) == sorted(set(numbers))


@pytest.mark.slow
@pytest.mark.guarantee("consumers-resume-after-restore")
@pytest.mark.production
async def test_consumers_resume_at_another_restored_member(tmp_path: Path):
    """A consumer of a restored cluster gets what was published since, and a gap only if it had read
    past the backup."""
    backup = tmp_path / "backup"
    async with serving(3, tmp_path) as members, Client(url_of(members[0])) as client:
        saved = (await client.topics.publish("t", b"saved")).sequence
        await client.cluster.snapshot(backup)
        lost = (await client.topics.publish("t", b"lost")).sequence
    async with serving(3, await restore_three(backup, tmp_path / "restored")) as members:
        async with Client(url_of(members[0])) as writer, Client(url_of(members[1])) as reader:
            for payload in (b"1", b"2"):
                await writer.topics.publish("t", payload)
            for position in (saved, lost):
                resumed = reader.topics.subscribe("t", after={"t": position}, on_gap="continue")
                async with resumed as subscription:
                    assert [(await anext(subscription)).payload for _ in "12"] == [b"1", b"2"]
                    assert bool(subscription.gaps) == (position == lost)
