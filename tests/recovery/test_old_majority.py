"""The members of a cluster return after ``--force-new-cluster`` has replaced it."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import pytest

from coordinator.engines.raft.exchange import REPLACED
from coordinator_sdk.protocol.cluster import MemberAdd, MemberUpdate
from tests.node.running import value
from tests.recovery.emptied import (
    SETTLE_SECONDS,
    Case,
    Run,
    cluster_of,
    empty,
    forcing_on,
    simulated,
    until,
    url_of,
)
from tests.simulation.cluster import Host

pytestmark = pytest.mark.medium


def play(scene: Callable[[Run], Awaitable[None]], size: int = 3) -> None:
    with simulated(size) as machines:
        run = Run(Case(size, size, (), "new", 0), machines)
        machines.loop.run_until_complete(run.grow())
        machines.loop.run_until_complete(asyncio.sleep(SETTLE_SECONDS))
        machines.loop.run_until_complete(scene(run))


async def recover(run: Run, survivor: Host) -> None:
    """Stop all members, recover one, and write to it."""
    run.wanted = cluster_of(survivor)
    for host in run.hosts:
        host.exit()
    await run.force_new_cluster([survivor])
    await run.write(b"kept")
    await asyncio.sleep(SETTLE_SECONDS)


async def join(run: Run, host: Host) -> None:
    await run.add(host, run.leader())
    run.start_with_printed_flags(host)
    await until(lambda: host.is_serving and host.node.member_id in voters(run))
    await asyncio.sleep(SETTLE_SECONDS)


def voters(run: Run) -> Sequence[int]:
    return run.leader().machine.conf_state.voters


def new_host(run: Run) -> Host:
    host = run.machines.add_host()
    run.machines.prepare(host)
    return host


async def return_in_vain(run: Run, old: Sequence[Host], serving: Sequence[Host]) -> None:
    """Start old members, and check that they stop without having led, and stop nobody."""
    for host in old:
        run.machines.start(host)
    await until(lambda: all(each.has_ended for each in old) or any(e.is_leading for e in old))
    assert set(run.told(REPLACED)) >= set(old)
    await asyncio.sleep(SETTLE_SECONDS)
    assert all(each.is_serving and value(each.node, b"kept") for each in serving)


@pytest.mark.parametrize("since", ["nothing", "restart", "growth", "second recovery"])
def test_the_old_majority_stops_for_good(since: str) -> None:
    async def scene(run: Run) -> None:
        machines, (survivor, *old) = run.machines, run.hosts
        await recover(run, survivor)
        if since != "nothing":
            machines.start(survivor, force_new_cluster=False)
            await until(lambda: survivor.is_serving)
        if since in ("growth", "second recovery"):
            await join(run, added := new_host(run))
        if since == "second recovery":
            await recover(run, survivor)
            old.append(added)
        await return_in_vain(run, old, [survivor])
        survivor.exit()
        for host in old:
            machines.start(host)
        await until(lambda: all(each.has_ended for each in old))

    play(scene)


def test_a_new_member_at_an_old_address_stops_the_old_majority_too() -> None:
    async def scene(run: Run) -> None:
        survivor, reused, *old = run.hosts
        await recover(run, survivor)
        empty(reused)
        for host in (reused, new_host(run)):
            await join(run, host)
        survivor.exit()
        await return_in_vain(run, old, [reused])

    play(scene, size=5)


def test_a_recovery_beside_a_running_majority_stops_only_itself() -> None:
    async def scene(run: Run) -> None:
        machines, (forced, *others) = run.machines, run.hosts
        for _ in range(2):
            forced.disk.contested = ""
            with forcing_on(forced):
                machines.start(forced, force_new_cluster=True)
                await until(lambda: forced.has_ended)
            assert forced.disk.contested
            await asyncio.sleep(SETTLE_SECONDS)
            assert all(each.is_serving for each in others)

    play(scene)


@pytest.mark.parametrize("mistake", ["add", "update", "move"])
def test_a_recovered_copy_at_another_address_never_stops_production(mistake: str) -> None:
    async def scene(run: Run) -> None:
        machines = run.machines
        original, _ = (each for each in run.hosts if not each.is_leading)
        production = [each for each in run.hosts if each is not original]
        member, staging = original.node.member_id, new_host(run)
        original.exit()
        original.disk, staging.disk = staging.disk, original.disk
        with forcing_on(staging):
            machines.start(staging, force_new_cluster=True)
            await until(lambda: staging.is_serving)
        await asyncio.sleep(SETTLE_SECONDS)
        await until(lambda: any(each.is_leading for each in production))
        leader = next(each.node for each in production if each.is_leading)
        if mistake == "add":
            await leader.execute(MemberAdd([url_of(staging)], is_learner=True, member=9))
        elif mistake == "update":
            await leader.execute(MemberUpdate(member=member, peer_urls=[url_of(staging)]))
        else:
            staging.exit()
            original.disk, staging.disk = staging.disk, original.disk
            machines.start(original)
            await until(lambda: original.has_ended)
        await asyncio.sleep(SETTLE_SECONDS)
        assert all(each.is_serving for each in production)

    play(scene)
