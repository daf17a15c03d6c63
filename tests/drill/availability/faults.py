"""The faults. Each lasts for the given time, and returns whether it demonstrably took effect."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence

from tests.drill.availability.cluster import HEALTH_SECONDS, Cluster, Member
from tests.drill.availability.results import (
    HUNG_DISK,
    PAUSE_ON_SLOW_DISKS,
    SILENT_NAME_SERVER,
    SLOW_DISKS,
)

SLOW_SYNC_SECONDS = 2.5


async def _is_unhealthy_at_end(cluster: Cluster, victim: Member, seconds: float) -> bool:
    await asyncio.sleep(seconds - HEALTH_SECONDS)
    healthy, _ = await asyncio.gather(
        cluster.is_healthy(victim.port), asyncio.sleep(HEALTH_SECONDS)
    )
    return not healthy


async def _partition(cluster: Cluster, victim: Member, seconds: float) -> bool:
    with cluster.partitioned(victim):
        return await _is_unhealthy_at_end(cluster, victim, seconds)


async def _pause(cluster: Cluster, victim: Member, seconds: float) -> bool:
    with cluster.paused(victim):
        return await _is_unhealthy_at_end(cluster, victim, seconds)


async def _delay_syncs(
    cluster: Cluster, members: Sequence[Member], delay: float, seconds: float
) -> bool:
    for member in members:
        cluster.disks[member].delay(delay)
    try:
        before, _ = await asyncio.gather(
            asyncio.gather(*map(cluster.sync_seconds, members)), asyncio.sleep(seconds)
        )
    finally:
        for member in members:
            cluster.disks[member].recover()
    await asyncio.sleep(HEALTH_SECONDS)  # The metric includes only finished syncs.
    after = await asyncio.gather(*map(cluster.sync_seconds, members))
    return all(late - early >= SLOW_SYNC_SECONDS for early, late in zip(before, after, strict=True))


async def _hang_disk(cluster: Cluster, victim: Member, seconds: float) -> bool:
    return await _delay_syncs(cluster, [victim], math.inf, seconds)


async def _slow_disks(cluster: Cluster, victim: Member, seconds: float) -> bool:
    return await _delay_syncs(cluster, cluster.members, SLOW_SYNC_SECONDS, seconds)


async def _pause_on_slow_disks(cluster: Cluster, victim: Member, seconds: float) -> bool:
    """Freeze a member once writes are queued, so that its clients reconnect behind them."""

    async def pause_later() -> bool:
        await asyncio.sleep(2 * SLOW_SYNC_SECONDS)
        return await _pause(cluster, victim, seconds - 2 * SLOW_SYNC_SECONDS)

    return all(await asyncio.gather(_slow_disks(cluster, victim, seconds), pause_later()))


async def _silence_name_server(cluster: Cluster, victim: Member, seconds: float) -> bool:
    """Break the links of both followers in turn; the majority is lost unless they reconnect."""
    server = cluster.name_server
    server.is_silent, server.ignored = True, 0
    try:
        cluster.network.disconnect(victim.name)
        await asyncio.sleep(seconds / 2)
        others = [member for member in cluster.members if member != victim]
        other = others[1] if await cluster.role_of(others[0]) == "leader" else others[0]
        cluster.network.disconnect(other.name)
        await asyncio.sleep(seconds / 2)
    finally:
        server.is_silent = False
    return server.ignored > 0


INJECTIONS: dict[str, Callable[[Cluster, Member, float], Awaitable[bool]]] = {
    "follower-partition": _partition,
    "follower-pause": _pause,
    "leader-partition": _partition,
    "leader-pause": _pause,
    HUNG_DISK: _hang_disk,
    SILENT_NAME_SERVER: _silence_name_server,
    SLOW_DISKS: _slow_disks,
    PAUSE_ON_SLOW_DISKS: _pause_on_slow_disks,
}
