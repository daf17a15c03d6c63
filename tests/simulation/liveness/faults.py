"""Lasting faults of a minority."""

from __future__ import annotations

import asyncio

from tests.simulation.cluster import Host
from tests.simulation.liveness.clusters import LivenessCluster
from tests.simulation.liveness.scenario import SLOW_SYNC_SECONDS

FOREVER_SECONDS = 100_000


async def inject(cluster: LivenessCluster, minority: list[Host]) -> None:
    """Apply the scenario's fault, and return when it has ended."""
    scenario = cluster.scenario
    seconds = scenario.seconds if scenario.heals else FOREVER_SECONDS
    if scenario.fault == "flapping":
        await _flap(cluster, minority, cluster.loop.now + seconds)
        return
    if scenario.fault == "slow disks":
        await _congest(cluster, seconds)
        return
    majority = [host for host in cluster.hosts if host not in minority]
    for host in minority:
        match scenario.fault:
            case "partition":
                cluster.cut(host)
            case "inbound cut":
                cluster.cut(host, outbound=False)
            case "outbound cut":
                cluster.cut(host, inbound=False)
            case "partial partition":
                cluster.cut_partially(host, majority)
            case "pause":
                host.pause(seconds)
            case "stalled disk":
                host.disk.stalled_until = cluster.loop.now + seconds
            case "kill" | "slow election":
                host.kill()
    await asyncio.sleep(seconds)
    if scenario.fault == "slow election":
        # A restarted member has no slow sync to finish, so the leader would rightly yield to it.
        await _speed_up_disks(cluster)
    cluster.heal()
    for host in minority:
        if host.life is None:
            host.boot()


def slow_down_disks(cluster: LivenessCluster) -> None:
    """Let every sync of every member take several election timeouts."""
    for host in cluster.hosts:
        host.disk.congestion = SLOW_SYNC_SECONDS


async def _speed_up_disks(cluster: LivenessCluster) -> None:
    for host in cluster.hosts:
        host.disk.congestion = 0
    await asyncio.sleep(SLOW_SYNC_SECONDS)  # The last slow syncs are still running.


async def _congest(cluster: LivenessCluster, seconds: float) -> None:
    slow_down_disks(cluster)
    for host in cluster.hosts:
        assert host.node is not None
        host.node.serving.on_lost.append(
            lambda: cluster.complain("a member that is as slow as the others released its clients")
        )
    await asyncio.sleep(seconds)
    await _speed_up_disks(cluster)


async def _flap(cluster: LivenessCluster, minority: list[Host], end: float) -> None:
    # The first cut outlasts a failover, because a leader that returns in time stays the leader.
    seconds = cluster.scenario.failover_bound
    while cluster.loop.now < end:
        for host in minority:
            cluster.cut(host)
        await asyncio.sleep(seconds)
        cluster.heal()
        await asyncio.sleep(cluster.rng.uniform(0.1, 3))
        seconds = cluster.rng.uniform(0.1, 5)
