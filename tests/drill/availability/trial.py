"""One fault in one cluster, observed by new lock holders on every member."""

from __future__ import annotations

import asyncio
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from contextvars import copy_context
from typing import Any

from coordinator_sdk.sessions import DEFAULT_TTL
from tests.bench.measure import percentile
from tests.drill.availability.cluster import HEALTH_SECONDS, Cluster
from tests.drill.availability.etcd_holder import EtcdHolder
from tests.drill.availability.firewall import open_ports
from tests.drill.availability.probes import Holder, Probe, has_lost_lock, service
from tests.drill.availability.sdk_holder import SdkHolder
from tests.support.processes import START_SECONDS

HOLDERS: dict[str, Callable[[str, Sequence[int]], Holder]] = {
    "coordinator": SdkHolder,
    "etcd": EtcdHolder,
}
ATTEMPTS = 3
WARM_UP_SECONDS = 1.0
RENEWAL_SECONDS = DEFAULT_TTL / 3


class Clients:
    """The lock holders that use one route, and their probes."""

    def __init__(self, cluster: Cluster, route: str, ports: list[int]) -> None:
        self.route = route
        self.holders: list[Holder] = []
        self.probes: list[Probe] = []
        self.context = copy_context()
        self.context.run(open_ports.set, ports)
        self._cluster = cluster
        self._ports = ports

    async def start(self) -> None:
        """Connect clients until each member has one, and let those acquire their locks."""
        size = len(self._cluster.members)
        occupied: set[object] = set()
        while len(occupied) < size:
            await asyncio.gather(*(self._place(first, occupied) for first in range(size)))
        async with asyncio.TaskGroup() as acquiring:
            for holder in self.holders:
                acquiring.create_task(holder.acquire())
                # The fault must find each holder at a different point between two renewals.
                await asyncio.sleep(RENEWAL_SECONDS / size)
        for holder in self.holders:
            self.probes += [Probe(holder.write, holder.errors), Probe(holder.read, holder.errors)]

    async def is_on_every_member(self) -> bool:
        """Whether no holder has moved to another one's member."""
        members = await asyncio.gather(*(holder.member() for holder in self.holders))
        return len(set(members)) == len(self._cluster.members)

    async def lost_locks(self) -> int:
        """Return how many holders have lost their lock."""
        return sum(await asyncio.gather(*map(has_lost_lock, self.holders)))

    async def close(self) -> None:
        """Disconnect the holders."""
        await asyncio.gather(*(holder.close() for holder in self.holders))

    async def _place(self, first: int, occupied: set[object]) -> None:
        ports = self._ports[first:] + self._ports[:first]
        holder = HOLDERS[self._cluster.system](uuid.uuid4().hex, ports)
        self.holders.append(holder)
        await holder.connect()
        member = await holder.member()
        if member in occupied:
            self.holders.remove(holder)
            await holder.close()
        occupied.add(member)


async def trial(cluster: Cluster, fault: str, seconds: float) -> list[dict[str, Any]]:
    """Keep up a fault for some time, watch as long again, and return a measurement per route."""
    for _ in range(ATTEMPTS):
        if measurements := await _attempt(cluster, fault, seconds):
            return measurements
    raise RuntimeError("the holders did not stay on their members until the fault")


async def _attempt(cluster: Cluster, fault: str, seconds: float) -> list[dict[str, Any]]:
    """Run a trial; return nothing, without any fault, if a member has lost its holder by then."""
    role, kind = fault.split("-")
    inject = {"partition": cluster.partitioned, "pause": cluster.paused}[kind]
    routes = [
        Clients(cluster, "direct", [member.port for member in cluster.members]),
        Clients(cluster, "HAProxy", [cluster.balancer_port]),
    ]
    await cluster.member_in_role("leader")  # The previous fault may still have effects.
    async with AsyncExitStack() as stack:
        async with asyncio.timeout(START_SECONDS), asyncio.TaskGroup() as starting:
            for clients in routes:
                stack.push_async_callback(clients.close)
                starting.create_task(clients.start(), context=clients.context)
        probing = await stack.enter_async_context(asyncio.TaskGroup())
        for clients in routes:
            for probe in clients.probes:
                stack.callback(probing.create_task(probe.run(), context=clients.context).cancel)
        await asyncio.sleep(WARM_UP_SECONDS)
        victim = await cluster.member_in_role(role)
        placed = await asyncio.gather(*(clients.is_on_every_member() for clients in routes))
        if not all(placed):
            return []

        cluster.network.lags.clear()
        start = time.monotonic()
        with inject(victim):
            await asyncio.sleep(seconds - HEALTH_SECONDS)
            stayed_healthy = await cluster.is_healthy(victim.port)
            await asyncio.sleep(start + seconds - time.monotonic())
        await asyncio.sleep(seconds)
        end = time.monotonic()
        return [
            {
                "system": cluster.system,
                "round_trip_ms": cluster.round_trip_ms,
                "fault": fault,
                "route": clients.route,
                "lost_locks": await clients.lost_locks(),
                **service(clients.probes, start, end),
                "link_lag_p99_ms": round(1000 * percentile(cluster.network.lags, 0.99), 1),
                "fault_took_effect": not stayed_healthy,
            }
            for clients in routes
        ]
