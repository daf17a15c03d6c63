"""Every set of emptied members, with every start flag and order of return, against one checker."""

import asyncio
import itertools
from dataclasses import replace

import pytest

from coordinator_sdk.protocol.cluster import MemberAdd, MemberRemove, MemberUpdate
from tests.recovery.emptied import (
    SETTLE_SECONDS,
    Case,
    Run,
    cluster_of,
    empty,
    simulated,
    until,
    url_of,
)

SHAPES = ((1, 1), (3, 3), (5, 5), (1, 3), (1, 5), (3, 5))
TABLE = [
    Case(initial, size, emptied, flag, early)
    for initial, size in SHAPES
    for count in range(1, size + 1)
    for emptied in itertools.combinations(range(size), count)
    for flag in ("new", "existing", "auto")
    for early in sorted({0, min(1, size - count), size - count})
]
IN_CI = {
    Case(1, 1, (0,), "new", 0),
    Case(1, 3, (0,), "new", 0),
    Case(1, 3, (0,), "new", 2),
    Case(3, 3, (0, 1), "new", 0),
    Case(3, 3, (0, 1, 2), "existing", 0),
    Case(3, 3, (2,), "existing", 1),
    Case(3, 5, (0, 1, 2), "auto", 1),
}

pytestmark = pytest.mark.medium


def row(case: Case):
    name = f"{case.initial}to{case.size}-{''.join(map(str, case.emptied))}-{case.flag}-{case.early}"
    return pytest.param(case, id=name, marks=() if case in IN_CI else pytest.mark.nightly)


@pytest.mark.parametrize("case", [*map(row, TABLE)])
def test_no_write_is_lost_and_no_second_cluster_serves(case: Case) -> None:
    with simulated(case.initial, case) as machines:
        machines.loop.run_until_complete(Run(case, machines).play())


def play(scene, initial: int, size: int) -> None:
    with simulated(initial) as machines:
        run = Run(Case(initial, size, (), "new", 0), machines)
        machines.loop.run_until_complete(run.grow())
        machines.loop.run_until_complete(scene(run))


def test_a_voter_does_not_rejoin_through_a_member_that_missed_its_start() -> None:
    """The two would be a majority without the writes that the third has acknowledged with it."""

    async def scene(run: Run) -> None:
        machines, (first, second) = run.machines, run.hosts
        third = machines.add_host()
        machines.prepare(third)
        await run.leader().execute(MemberAdd([url_of(third)], is_learner=False, member=3))
        await until(lambda: all(3 in each.node.machine.members for each in (first, second)))
        await asyncio.sleep(SETTLE_SECONDS)
        run.start_with_printed_flags(third)
        await until(lambda: third.disk.identity, interval=0.001)
        second.exit()
        await until(lambda: third.is_serving and machines.leader)
        await run.write(b"kept")
        first.exit()
        empty(third)
        for host in (second, third):
            machines.start(host)
        await until(lambda: run.told(url_of(first)))
        assert not third.disk.identity

    play(scene, 2, 2)


def test_a_server_that_has_met_its_former_cluster_never_serves_again() -> None:
    """A supervisor restarts it, possibly while the others are unreachable."""

    async def scene(run: Run) -> None:
        machines, (first, *others) = run.machines, run.hosts
        for host in others:
            host.exit()
        empty(first)
        machines.start(first)
        await until(lambda: first.is_serving)
        await asyncio.sleep(SETTLE_SECONDS)
        machines.start(others[0])
        await until(lambda: first.has_ended)
        others[0].exit()
        machines.start(first)
        await until(lambda: first.has_ended)

    play(scene, 1, 3)


def test_one_leftover_does_not_stop_the_survivor_of_a_lost_majority() -> None:
    async def scene(run: Run) -> None:
        machines, (first, *others) = run.machines, run.hosts
        run.wanted = cluster_of(first)
        for host in run.hosts:
            host.exit()
        await run.force_new_cluster([first])
        await asyncio.sleep(SETTLE_SECONDS)
        machines.start(others[0])
        await asyncio.sleep(SETTLE_SECONDS)
        assert first.is_serving

    play(scene, 1, 3)


def test_a_member_that_missed_a_removal_does_not_stop_the_reused_machine() -> None:
    async def scene(run: Run) -> None:
        machines, leader = run.machines, run.leader()
        reused, lagging, *_ = (each for each in run.hosts if not each.is_leading)
        await asyncio.sleep(SETTLE_SECONDS)
        lagging.exit()
        await leader.execute(MemberRemove(reused.node.member_id))
        await asyncio.sleep(SETTLE_SECONDS)
        empty(reused)
        alone = f"{reused.name}={url_of(reused)}"
        machines.start(reused, initial_cluster=alone, initial_cluster_state="new")
        await until(lambda: reused.is_serving)
        await asyncio.sleep(SETTLE_SECONDS)
        machines.start(lagging)
        await asyncio.sleep(SETTLE_SECONDS)
        assert reused.is_serving

    play(scene, 5, 5)


@pytest.mark.parametrize("command", ["add", "update"])
def test_a_mistyped_peer_url_stops_no_unrelated_server(command: str) -> None:
    async def scene(run: Run) -> None:
        machines, leader = run.machines, run.leader()
        follower = next(each for each in run.hosts if not each.is_leading)
        stranger = machines.add_host()
        machines.prepare(stranger)
        machines.start(stranger, initial_cluster_state="new")
        await until(lambda: stranger.is_serving)
        urls = [url_of(stranger)]
        if command == "add":
            await leader.execute(MemberAdd(urls, is_learner=True, member=9))
        else:
            await leader.execute(MemberUpdate(member=follower.node.member_id, peer_urls=urls))
        await asyncio.sleep(SETTLE_SECONDS)
        assert stranger.is_serving

    play(scene, 3, 3)


@pytest.mark.parametrize("victim", range(3))
def test_a_crash_at_any_moment_of_forming_strands_nobody(victim: int) -> None:
    async def scene(run: Run, seconds: float) -> None:
        for host in run.hosts:
            run.machines.start(host)
        await until(lambda: any(map(cluster_of, run.hosts)), interval=0.001)
        await asyncio.sleep(seconds)
        run.hosts[victim].crash()
        await asyncio.sleep(1)
        run.machines.start(run.hosts[victim])
        await until(run.is_whole)

    for step in range(12):
        with simulated(3, step) as machines:
            run = Run(Case(3, 3, (), "new", 0), machines)
            machines.loop.run_until_complete(scene(run, step * 0.015))


def test_members_with_existing_join_the_one_that_may_create() -> None:
    """Some deployment tools give `new` to one machine only, which need not have the lowest URL."""
    with simulated(3) as machines:
        run = Run(Case(3, 3, (), "new", 0), machines)
        for host in run.hosts[:2]:
            host.config = replace(host.config, initial_cluster_state="existing")
        machines.loop.run_until_complete(run.grow())
