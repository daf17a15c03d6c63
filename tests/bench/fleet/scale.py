"""One growing fleet: what it costs the members at two sizes, and how fast a change reaches it."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Any

from tests.bench.fleet import sdk_clients
from tests.bench.fleet.discovery import WATCHED_INSTANCES, deliveries
from tests.drill.fleet.clients import COPIED_SERVICES, INSTANCES_PER_SERVICE
from tests.drill.fleet.commands import note
from tests.drill.fleet.harness import Fleet, running_fleet

CLIENTS_PER_CHANGE = 1000
"""One of so many clients changes an instance each second."""
WRITES_PER_SECOND = 100
LOAD_SECONDS = 15.0
COPY_STEPS = 5
STEP_SECONDS = 4.0
MACHINE_BUSY_MAX = 0.7
"""The share of all cores that members and clients may use before the changes and writes begin."""
BULK_CALLERS = 200


async def scale(scratch: Path, size: int, instances: int) -> dict[str, Any]:
    """Measure a tenth of the fleet and all of it; then fill the registry, and time changes."""
    rows = []
    async with running_fleet(
        scratch / "cluster", size, light=True, module=sdk_clients.__name__
    ) as fleet:
        clients = fleet.clients
        for processes in (size // 10, size):
            await fleet.grow(processes)
            assert await fleet.settle() is not None, "the fleet has not settled"
            rows.append(await _sizing_row(fleet))
            note(f"sizing: {rows[-1]}")
        missing = max(0, instances - WATCHED_INSTANCES - await fleet.instances())
        connections = len(clients.processes)
        await clients.ask(
            "register", first=0, end=missing, connections=connections, callers=BULK_CALLERS
        )
        note(f"{missing} more instances are registered")
        delivery = await deliveries(clients)
        return {
            "sizing": rows,
            "watchers": size,
            "instances": await fleet.instances(),
            "memory_mb": fleet.memory_mb(),
            "sessions_lost": (await clients.status())["session_lost"],
            **delivery,
        }


async def _sizing_row(fleet: Fleet) -> dict[str, Any]:
    """Measure the members under load, with a local copy in each client.

    If the machine cannot run that many copies, their cost is extrapolated from those that fit.
    """
    clients, size = fleet.clients, fleet.clients.clients
    services = max(COPIED_SERVICES, size // INSTANCES_PER_SERVICE)
    rates = {"changes": size / CLIENTS_PER_CHANGE, "writes": WRITES_PER_SECOND}

    async def under_load() -> dict[str, float]:
        leader = fleet.cluster.members.index(await fleet.leader())
        work = clients.ask("work", seconds=LOAD_SECONDS, services=services, **rates)
        cores = (await fleet.usage(work)).members
        return {"leader": cores.pop(leader), "follower": max(cores), "memory_mb": fleet.memory_mb()}

    without = await under_load()
    copies = await _open_copies(fleet)
    measured = await under_load()
    await clients.ask("close_copies")
    figures = {
        name: without[name] + (value - without[name]) * size / copies
        for name, value in measured.items()
    }
    row = {"processes": size, "services": services, **rates, "copies": copies, **figures}
    return row | {"without_copies": without, "measured": measured}


async def _open_copies(fleet: Fleet) -> int:
    """Open local copies in steps, while the machine can run another step; return how many."""
    size, copies = fleet.clients.clients, 0
    cores_max = MACHINE_BUSY_MAX * (os.cpu_count() or 1)
    without = (await fleet.usage(asyncio.sleep(STEP_SECONDS))).total
    end = size // COPY_STEPS
    while end > copies:
        await fleet.clients.ask("open_copies", first=copies, end=end)
        copies = end
        if copies < size:
            used = (await fleet.usage(asyncio.sleep(STEP_SECONDS))).total
            each = max(used - without, 1e-9) / copies
            end = min(size, 3 * copies, int((cores_max - without) / each))
            if end < min(size, 1.1 * copies):
                break
    return copies
