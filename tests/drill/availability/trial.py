"""One fault in one cluster, observed by new clients on every member."""

from __future__ import annotations

import asyncio
import time
import traceback
import uuid
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from contextvars import copy_context
from typing import Any

from coordinator_sdk.sessions import DEFAULT_TTL
from tests.bench.measure import percentile
from tests.drill.availability.cluster import Cluster, Member
from tests.drill.availability.etcd_holder import EtcdHolder
from tests.drill.availability.faults import INJECTIONS
from tests.drill.availability.firewall import open_ports
from tests.drill.availability.passive import POLL_SECONDS, Counterpart, PassiveClients
from tests.drill.availability.probes import Holder, Probe, has_lost_lock, service
from tests.drill.availability.results import STANDBY
from tests.drill.availability.sdk_holder import SdkHolder
from tests.support.processes import START_SECONDS

HOLDERS: dict[str, Callable[[str, Sequence[int]], Holder]] = {
    "coordinator": SdkHolder,
    "etcd": EtcdHolder,
}
ATTEMPTS = 3
OBSERVED = 1.5
"""The length of a measurement, as a multiple of the length of its fault."""
WARM_UP_SECONDS = 1.0
RENEWAL_SECONDS = DEFAULT_TTL / 3


class Clients:
    """The clients that use one route, and their probes."""

    def __init__(self, cluster: Cluster, route: str, ports: list[int]) -> None:
        self.route = route
        self.holders: list[Holder] = []
        self.probes: list[Probe] = []
        self.passive: PassiveClients | None = None
        self.context = copy_context()
        self.context.run(open_ports.set, ports)
        self._cluster = cluster
        self._ports = ports

    def add_passive(self, member: object, counterpart: Counterpart) -> None:
        """Include a watcher and a waiter on the member with this ID."""
        self.passive = PassiveClients(self._ports, member, counterpart)

    def standbys(self) -> list[bool]:
        """Return for each SDK client whether it has a standby."""
        clients = [*self.holders, *(self.passive.clients if self.passive else ())]
        return [client.has_standby for client in clients if isinstance(client, SdkHolder)]

    async def start(self) -> None:
        """Return when all clients are ready for the fault."""
        async with asyncio.TaskGroup() as starting:
            starting.create_task(self._start_holders())
            if self.passive:
                starting.create_task(self.passive.start())
        while self.route == STANDBY and not all(self.standbys()):  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)

    async def _start_holders(self) -> None:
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

    async def are_in_place(self) -> bool:
        """Whether no client has moved to another member, or lost the standby that it needs."""
        if self.route == STANDBY and not all(self.standbys()):
            return False
        if self.passive and not await self.passive.are_in_place():
            return False
        members = await asyncio.gather(*(holder.member() for holder in self.holders))
        return len(set(members)) == len(self._cluster.members)

    async def lost_locks(self) -> int:
        """Return how many holders have lost their lock."""
        holders: list[Holder] = [*self.holders, *(self.passive.granted if self.passive else ())]
        return sum(await asyncio.gather(*map(has_lost_lock, holders)))

    async def close(self) -> None:
        """Disconnect the clients."""
        if self.passive:
            await self.passive.close()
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
    """Keep up a fault for some time, watch the recovery, and return a measurement per route."""
    for _ in range(ATTEMPTS):
        if measurements := await _attempt(cluster, fault, seconds):
            return measurements
    raise RuntimeError("the clients were not on their members in time for the fault")


async def _id_of(member: Member) -> object:
    holder = SdkHolder("", [member.port])
    async with holder.client:
        return await holder.member()


async def _start(routes: Sequence[Clients]) -> None:
    async with asyncio.timeout(START_SECONDS), asyncio.TaskGroup() as starting:
        for clients in routes:
            starting.create_task(clients.start(), context=clients.context)


async def _attempt(cluster: Cluster, fault: str, seconds: float) -> list[dict[str, Any]]:
    """Run a trial; return nothing, without any fault, unless its preparation succeeds."""
    role = "leader" if fault.startswith("leader-") else "follower"
    ports = [member.port for member in cluster.members]
    routes = [
        Clients(cluster, "direct", ports),
        Clients(cluster, "HAProxy", [cluster.balancer_port]),
    ]
    leader = await cluster.member_in_role("leader")  # The previous fault may still have effects.
    follower = next(member for member in cluster.members if member != leader)
    victim, healthy = (leader, follower) if role == "leader" else (follower, leader)
    counterpart = Counterpart(healthy.port) if cluster.system == "coordinator" else None
    async with AsyncExitStack() as stack:
        if counterpart:
            await stack.enter_async_context(counterpart.client)
            routes.insert(0, Clients(cluster, STANDBY, ports))
            victim_id = await _id_of(victim)
            for clients in routes:
                clients.add_passive(victim_id, counterpart)
        for clients in routes:
            stack.push_async_callback(clients.close)
        probing = await stack.enter_async_context(asyncio.TaskGroup())
        if counterpart:
            stack.callback(probing.create_task(counterpart.writes.run()).cancel)
        try:
            # The other clients start later, so that they are too young to have a standby.
            await _start([clients for clients in routes if clients.route == STANDBY])
            await _start([clients for clients in routes if clients.route != STANDBY])
        except (TimeoutError, ExceptionGroup):
            traceback.print_exc()
            return []
        for clients in routes:
            for probe in clients.probes:
                stack.callback(probing.create_task(probe.run(), context=clients.context).cancel)
        await asyncio.sleep(WARM_UP_SECONDS)
        # A call may set the client's timer, which must stay behind the firewall.
        placed = await asyncio.gather(
            *(asyncio.create_task(one.are_in_place(), context=one.context) for one in routes)
        )
        if not all(placed) or await cluster.member_in_role("leader") != leader:
            return []

        standbys = {clients: sum(clients.standbys()) for clients in routes}
        cluster.network.lags.clear()
        start = time.monotonic()
        if counterpart:  # The task runs as soon as the fault has begun.
            stack.callback(probing.create_task(counterpart.release()).cancel)
        took_effect = await INJECTIONS[fault](cluster, victim, seconds)
        await asyncio.sleep(start + OBSERVED * seconds - time.monotonic())
        end = time.monotonic()
        return [
            {
                "system": cluster.system,
                "round_trip_ms": cluster.round_trip_ms,
                "fault": fault,
                "route": clients.route,
                "lost_locks": await clients.lost_locks(),
                **service(clients.probes, start, end),
                **(clients.passive.service(start, end) if clients.passive else {}),
                "standbys": standbys[clients],
                "link_lag_p99_ms": round(1000 * percentile(cluster.network.lags, 0.99), 1),
                "fault_took_effect": took_effect,
            }
            for clients in routes
        ]
