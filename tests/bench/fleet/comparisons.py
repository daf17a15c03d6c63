"""Put Coordinator and a peer through the same workload, one after the other."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from coordinator_sdk.sessions import DEFAULT_TTL
from tests.bench.fleet import consul_clients, etcd_clients, peers, sdk_clients
from tests.bench.fleet.discovery import deliveries, registrations
from tests.bench.meter import cpu_seconds_of
from tests.bench.peers.servers import Program
from tests.drill.fleet.commands import ClientProcesses, client_processes, note
from tests.drill.fleet.harness import join_rate, running_fleet
from tests.support.production import certificate

CONSUL_MODES = ("stale", "stale&cached")
"""Any server may answer, as any member serves a watch; the faster mode counts."""
RECOVERY_SECONDS = 60.0
AFTERMATH_SECONDS = 2 * DEFAULT_TTL
"""How long after a failure losses are counted: a new leader gives every lease a whole TTL."""


async def against_consul(
    scratch: Path, program: Program, watchers: int, count: int
) -> dict[str, Any]:
    """Measure the rate of registrations, and the time until all watchers see a change."""
    async with running_fleet(
        scratch / "ours", watchers, light=True, module=sdk_clients.__name__
    ) as fleet:
        await fleet.grow(watchers)
        assert await fleet.settle() is not None, "the fleet has not settled"
        pids = [member.pid for member in fleet.cluster.members]
        ours = await registrations(fleet.clients, pids, count) | await deliveries(fleet.clients)
    note(f"Coordinator: {ours}")
    servers = peers.start_consul(program, scratch)
    try:
        token = peers.consul_token(servers)
        settings = {"ports": servers.ports, "ca": certificate("ca"), "token": token}
        async with client_processes(consul_clients.__name__, watchers, settings) as clients:
            await clients.join(watchers)
            theirs = await registrations(clients, list(servers.pids.values()), count)
            theirs |= await deliveries(clients, CONSUL_MODES)
    finally:
        servers.kill()
    return {"watchers": watchers, "version": program.version(), "ours": ours, "peer": theirs}


async def against_etcd(scratch: Path, program: Program, size: int) -> dict[str, Any]:
    """Kill the leader under clients that each renew a session or lease."""
    async with running_fleet(scratch / "ours", size, light=True) as fleet:
        await fleet.grow(size)
        assert await fleet.settle() is not None, "the fleet has not settled"
        pids = [member.pid for member in fleet.cluster.members]
        ours = await _kill(fleet.clients, (await fleet.leader()).pid, pids)
    note(f"Coordinator: {ours}")
    members = peers.start_etcd(program, scratch)
    try:
        settings = {"ports": members.ports, "ca": certificate("ca")}
        async with client_processes(etcd_clients.__name__, size, settings) as clients:
            await clients.join(size, join_rate(size))
            await asyncio.sleep(DEFAULT_TTL)  # An overloaded cluster loses its leases meanwhile.
            leader = next(filter(peers.etcd_leads, members.ports))
            theirs = await _kill(clients, members.pids[leader], list(members.pids.values()))
    finally:
        members.kill()
    return {"clients": size, "version": program.version(), "ours": ours, "peer": theirs}


async def _kill(clients: ClientProcesses, leader: int, members: Sequence[int]) -> dict[str, Any]:
    survivors = [pid for pid in members if pid != leader]
    lost_before = (await clients.status())["session_lost"]
    began, cpu_before = time.monotonic(), sum(map(cpu_seconds_of, survivors))
    os.kill(leader, signal.SIGKILL)
    await clients.ask("mark")
    is_renewed = await clients.until(
        lambda status: status["renewed"] + status["session_lost"] >= clients.clients,
        RECOVERY_SECONDS,
    )
    seconds = time.monotonic() - began
    await asyncio.sleep(began + AFTERMATH_SECONDS - time.monotonic())
    lost = (await clients.status())["session_lost"] - lost_before
    return {
        "lost_before": lost_before,
        "lost": lost,
        "renewed_s": seconds if is_renewed and not lost else None,
        "cores": (sum(map(cpu_seconds_of, survivors)) - cpu_before) / (time.monotonic() - began),
    }
