"""A fleet of clients on members with a CPU limit, which must recover from pauses without help."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.drill.fleet.commands import note
from tests.drill.fleet.harness import Fleet, running_fleet
from tests.drill.fleet.key_exchange import accepts_cheap_key_exchange, costly_key_exchange
from tests.support.cpu_limit import cpu_limit

CLIENTS = 300
IDLE_SECONDS = 20.0
BUSY, OVERLOADED = 0.85, 1.5
"""The idle fleet's CPU use at the busiest member, divided by the limit of each member."""
PAUSES = 3
PAUSE_SECONDS = 15.0
"""Longer than the TTL, so that a pause ends all sessions."""
RECOVERY_SECONDS = 60.0
COSTLY_RECOVERY_SECONDS = 300.0
STEADY_SECONDS = 10.0
"""How long a limit applies before a pause."""
SAMPLES, SAMPLE_SECONDS = 6, 15.0
"""How often the registered clients are counted while the members are overloaded."""

Result = dict[str, Any]


async def overload(
    scratch: Path, clients: int = CLIENTS, costly_handshakes: bool = False
) -> Result:
    """Pause all members three times while they are busy, and once while they are overloaded."""
    recovery_s = COSTLY_RECOVERY_SECONDS if costly_handshakes else RECOVERY_SECONDS
    async with contextlib.AsyncExitStack() as stack:
        if costly_handshakes:
            stack.enter_context(costly_key_exchange(scratch))
        fleet = running_fleet(scratch / "cluster", clients, light=False)
        running = await stack.enter_async_context(fleet)
        if costly_handshakes and any(map(accepts_cheap_key_exchange, running.cluster.urls)):
            raise RuntimeError("the members' OpenSSL ignores OPENSSL_CONF")
        await running.grow(clients)
        await running.clients.ask("spread_polls")
        await running.settle()
        idle = (await running.usage(asyncio.sleep(IDLE_SECONDS))).members
        note(f"the idle members use {idle} cores")
        with _limited(running, max(idle) / BUSY):
            busy = [await _recover(running, recovery_s) for _ in range(PAUSES)]
        with _limited(running, max(idle) / OVERLOADED):
            await _pause(running)
            counts = [await _sample(running) for _ in range(SAMPLES)]
        lifted_s = await _until_registered(running, RECOVERY_SECONDS)
    report = {
        "clients": clients,
        "costly_handshakes": costly_handshakes,
        "idle_cores": [round(cores, 4) for cores in idle],
        "busy": busy,
        "overloaded": {"registered": counts, "registered_after_lifting_s": lifted_s},
    }
    violations = check(report)
    return report | {"violations": violations, "passed": not violations}


def check(report: Result) -> list[str]:
    """Return how a run has missed its goals; None stands for a wait that timed out."""
    size, overloaded = report["clients"], report["overloaded"]
    found = []
    for number, pause in enumerate(report["busy"], 1):
        if pause["sessions_lost"] < size:
            found.append(f"pause {number} has not ended all sessions")
        if pause["sessions_lost"] > size:
            found.append(f"clients have lost their new sessions after pause {number}")
        if pause["registered_s"] is None:
            found.append(f"not all clients were registered in time after pause {number}")
    counts = overloaded["registered"]
    if any(later <= earlier and later < size for earlier, later in itertools.pairwise(counts)):
        found.append(f"the number of registered clients has not kept rising: {counts}")
    if overloaded["registered_after_lifting_s"] is None:
        found.append("not all clients were registered in time after the limit was lifted")
    return found


@contextlib.contextmanager
def _limited(running: Fleet, cores: float) -> Iterator[None]:
    with contextlib.ExitStack() as limits:
        for member in running.cluster.members:
            limits.enter_context(cpu_limit(member.pid, cores))
        yield


async def _pause(running: Fleet) -> None:
    await asyncio.sleep(STEADY_SECONDS)
    for member in running.cluster.members:
        os.kill(member.pid, signal.SIGSTOP)
    await asyncio.sleep(PAUSE_SECONDS)
    for member in running.cluster.members:
        os.kill(member.pid, signal.SIGCONT)


async def _recover(running: Fleet, seconds: float) -> Result:
    before = await running.clients.status()
    await _pause(running)
    registered_s = await _until_registered(running, seconds)
    during = await running.clients.status() - before
    result = {
        "registered_s": registered_s,
        "sessions_lost": during["session_lost"],
        "connections_lost": during["disconnected"],
    }
    note(f"after a pause: {result}")
    return result


async def _until_registered(running: Fleet, seconds: float) -> float | None:
    began = time.monotonic()
    is_back = await running.clients.until_all("registered", seconds)
    return round(time.monotonic() - began, 1) if is_back else None


async def _sample(running: Fleet) -> int:
    await asyncio.sleep(SAMPLE_SECONDS)
    registered = (await running.clients.status())["registered"]
    note(f"{registered} clients are registered")
    return registered
