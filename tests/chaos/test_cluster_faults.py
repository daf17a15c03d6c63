"""Three members under load and every fault that can be made from outside.

Each test runs two kinds of clients on all members: those of `Load`, whose notes are compared with
the history, and those of `Registers`, whose history is checked for linearizability.

A seed fixes the choices of a test and its clients, but not the timing, so it cannot replay a run.
"""

from __future__ import annotations

import asyncio
import os
import random
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.chaos.broken import VARIABLE
from tests.chaos.load import Load
from tests.linearizability.clients import Registers
from tests.support.disks import fill, mount, unmount
from tests.support.processes import START_SECONDS, cuttable, leader_of, running, start
from tests.support.proxy import Network
from tests.support.waiting import until

pytestmark = [
    pytest.mark.production,
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.timeout(600),
]

CHANGES = 200
"""Acknowledged while a fault lasts, and again after it."""


@asynccontextmanager
async def judged(urls: list[str], seed: int = 0) -> AsyncIterator[Load]:
    """Run both kinds of clients; at the end both judge."""
    async with Registers(urls, seed) as registers, Load(",".join(urls)) as load:
        await load.until_acknowledged(CHANGES)
        yield load
        await load.until_acknowledged(CHANGES)
        assert await registers.finish() == []
        assert sum(one.is_known for one in registers.history) > CHANGES
        assert await load.finish() == []
        assert load.notes.sessions_lost == 0


async def settle(cluster: ClusterProcess) -> None:
    """Wait until every member serves again."""
    for member in cluster.members:
        await asyncio.to_thread(member.wait_until_ready, START_SECONDS)


@pytest.mark.parametrize(("seed", "kills"), [(1, 2), (0, 10), (1, 10)])
async def test_members_are_killed_in_turn(tmp_path: Path, seed: int, kills: int):
    """SIGKILLs under load, of the leader or of any other member: nothing is lost, and every
    register is linearizable."""
    draw = random.Random(seed)
    async with running(tmp_path) as cluster, judged(cluster.urls, seed) as load:
        for _ in range(kills):
            victim = await leader_of(cluster)
            if draw.random() < 0.4:
                victim = draw.choice(cluster.members)
            victim.kill()
            await load.until_acknowledged(CHANGES // 2)
            await start(victim)


@pytest.mark.parametrize("rounds", [1, 3])
async def test_all_members_are_killed_at_once(tmp_path: Path, rounds: int):
    """When all members are killed together and started again, everything acknowledged is there."""
    async with running(tmp_path) as cluster, judged(cluster.urls) as load:
        for _ in range(rounds):
            cluster.kill()
            await asyncio.to_thread(cluster.start, START_SECONDS)
            await load.until_acknowledged(CHANGES)


@pytest.mark.parametrize("rounds", [1, 3])
async def test_a_stopped_leader_is_replaced(tmp_path: Path, rounds: int):
    """A leader stopped with SIGSTOP is replaced, and gives no stale answer when it resumes."""
    async with running(tmp_path) as cluster, judged(cluster.urls) as load:
        for _ in range(rounds):
            leader = await leader_of(cluster)
            leader.pause()
            await load.until_acknowledged(CHANGES)
            leader.resume()
            await load.until_acknowledged(CHANGES)
            await settle(cluster)


Cut = Callable[[Network, str, list[str]], None]


def whole(network: Network, leader: str, others: list[str]) -> None:
    network.isolate(leader)


def outgoing(network: Network, leader: str, others: list[str]) -> None:
    for other in others:
        network.cut(leader, other)


def incoming(network: Network, leader: str, others: list[str]) -> None:
    for other in others:
        network.cut(other, leader)


def one_link(network: Network, leader: str, others: list[str]) -> None:
    network.isolate(leader, others[:1])


def between_followers(network: Network, leader: str, others: list[str]) -> None:
    network.isolate(others[0], others[1:])


def a_follower(network: Network, leader: str, others: list[str]) -> None:
    network.isolate(others[0])


def resets(network: Network, leader: str, others: list[str]) -> None:
    for other in others:
        network.reset(leader, other)


CUTS = [whole, outgoing, incoming, one_link, between_followers, a_follower, resets]


@pytest.mark.parametrize(
    "cuts",
    [
        pytest.param(CUTS, id="each_once"),
        *(pytest.param([cut] * 3, id=cut.__name__) for cut in CUTS),
    ],
)
async def test_a_majority_survives_cut_links(tmp_path: Path, cuts: list[Cut]):
    """With links cut in one or both directions, or broken repeatedly, a connected majority keeps
    working, and every register is linearizable."""
    async with cuttable(tmp_path) as (cluster, network), judged(cluster.urls) as load:
        for cut in cuts:
            leader = await leader_of(cluster)
            others = [one.name for one in cluster.members if one is not leader]
            cut(network, leader.name, others)
            await load.until_acknowledged(CHANGES)
            network.heal()
            await load.until_acknowledged(CHANGES)
            await settle(cluster)


async def test_no_majority_no_writes(tmp_path: Path):
    """With every link cut nothing is acknowledged; when the links heal, everything resumes."""
    async with cuttable(tmp_path) as (cluster, network), judged(cluster.urls) as load:
        for member in cluster.members:
            network.isolate(member.name)
        before = load.notes.acknowledged
        # What the leader had sent before the cut may still be acknowledged; then it steps down.
        await until(lambda: not any(member_leads(cluster)), interval=0.02, deadline=60)
        assert load.notes.acknowledged - before < CHANGES
        stopped = load.notes.acknowledged
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(3):
                await load.until_acknowledged(1)
        assert load.notes.acknowledged == stopped
        network.heal()
        await load.until_acknowledged(CHANGES)
        await settle(cluster)


def member_leads(cluster: ClusterProcess) -> list[bool]:
    return [member.status(START_SECONDS)["role"] == "leader" for member in cluster.members]


async def test_a_wiped_member_is_refused(tmp_path: Path):
    """A member whose data directory was wiped cannot rejoin as the same member; the others keep
    working."""
    async with running(tmp_path) as cluster, judged(cluster.urls) as load:
        victim = (await asyncio.to_thread(cluster.followers))[0]
        await asyncio.to_thread(victim.stop)
        victim.wipe()
        victim.spawn()
        await until(lambda: "coordctl member remove" in victim.output(), deadline=START_SECONDS)
        await load.until_acknowledged(CHANGES)


async def test_a_disk_whose_syncs_fail_stops_its_member(tmp_path: Path):
    """A leader whose disk fails to sync stops permanently and acknowledges nothing more; the others
    keep working, and nothing acknowledged is lost."""
    marks = {}
    cluster = ClusterProcess(tmp_path)
    for member in cluster.members:
        marks[member.name] = mark = tmp_path / f"{member.name}.broken"
        member.command = [sys.executable, "-m", "tests.chaos.broken", "serve"]
        member.environment[VARIABLE] = str(mark)
    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with judged(cluster.urls) as load:
            leader = await leader_of(cluster)
            marks[leader.name].touch()
            await load.until_acknowledged(CHANGES)
            assert await asyncio.to_thread(leader.wait_until_ended, START_SECONDS) == 1
            marks[leader.name].unlink()
            await start(leader)
            await load.until_acknowledged(CHANGES)
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()


@pytest.mark.skipif(
    sys.platform != "linux" or os.geteuid() != 0, reason="needs root to mount a small file system"
)
async def test_writes_continue_when_the_leaders_disk_is_full(tmp_path: Path):
    """When the leader's disk is full, the cluster keeps accepting writes and loses nothing; once
    there is space, the member serves as before."""
    cluster = ClusterProcess(tmp_path, options=("--log-level", "info"))
    mounted = []
    try:
        for member in cluster.members:
            member.data_dir.mkdir(mode=0o700)
            mount(member.data_dir)
            mounted.append(member.data_dir)
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with judged(cluster.urls) as load:
            leader = await leader_of(cluster)
            filling = leader.data_dir / "filling"
            await asyncio.to_thread(fill, filling)
            await load.until_acknowledged(5 * CHANGES)
            filling.unlink()
            await load.until_acknowledged(CHANGES)
            await settle(cluster)
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()
        for folder in mounted:
            unmount(folder)


@pytest.mark.parametrize("rounds", [2, 12])
async def test_promises_hold_under_random_faults(tmp_path: Path, rounds: int):
    """Kills, stops, cuts and resets in random order, overlapping: every promise holds."""
    draw = random.Random(20)
    async with cuttable(tmp_path) as (cluster, network), judged(cluster.urls, 20) as load:
        for _ in range(rounds):
            leader = await leader_of(cluster)
            others = [one.name for one in cluster.members if one is not leader]
            draw.shuffle(others)
            faults: list[Callable[[], None]] = [
                leader.kill,
                leader.pause,
                partial(one_link, network, leader.name, others),
                partial(resets, network, leader.name, others),
                partial(outgoing, network, leader.name, others[:1]),
            ]
            for fault in draw.sample(faults, draw.choice((1, 1, 2))):
                if leader.is_running:
                    fault()
            await load.until_acknowledged(CHANGES // 2)
            network.heal()
            if leader.is_running:
                leader.resume()
            else:
                await start(leader)
            await settle(cluster)


async def test_clients_of_a_stopped_member_fail_over(tmp_path: Path):
    """A client of a stopped member switches to another member automatically."""
    async with running(tmp_path) as cluster:
        for member in cluster.members:
            others = [one.url for one in cluster.members if one is not member]
            async with Client(member.url, *others, timeout=60) as client:
                await client.kv.put("before", member.name)
                member.pause()
                await client.kv.put("after", member.name)
                member.resume()
        await settle(cluster)
