"""Restart the servers without pauses, and measure what that costs the subscribers."""

from __future__ import annotations

import time
from typing import Any

from tests.bench.subscribers.handshakes import summary
from tests.bench.subscribers.systems import System
from tests.bench.subscribers.traffic import Traffic
from tests.bench.subscribers.usage import Usage
from tests.drill.fleet.commands import ClientProcesses, note

RECOVERY_SECONDS = 180.0
STANDBY_SECONDS = 360.0
"""How long the benchmark waits until all SDK clients have a standby connection."""
USERS = 5000
"""The usual size. With more users, the benchmark waits proportionally longer."""


def patience(seconds: float, users: int) -> float:
    """Scale a time limit to a number of users."""
    return seconds * max(1, users / USERS)


async def wait_for_standbys(clients: ClientProcesses) -> bool:
    """Wait until all SDK clients have a standby; False if that takes too long."""
    return await clients.until_all("standbys", patience(STANDBY_SECONDS, clients.clients))


async def restart_in_turn(
    system: System, clients: ClientProcesses, holder: ClientProcesses | None, traffic: Traffic
) -> dict[str, Any]:
    """Restart each server as soon as the subscribers have recovered from the previous restart."""
    before = await clients.status()
    restarts = [
        await _restart(index, system, clients, holder, traffic)
        for index in range(len(system.ports))
    ]
    if holder is None:
        return {"restarts": restarts}
    has_standbys = await wait_for_standbys(clients)
    counts = await clients.status() - before
    return {
        "restarts": restarts,
        "regained_standbys": has_standbys,
        "handshakes": {
            "broken": sum(restart["broken"] for restart in restarts),
            **summary(counts),
        },
    }


async def _restart(
    index: int,
    system: System,
    clients: ClientProcesses,
    holder: ClientProcesses | None,
    traffic: Traffic,
) -> dict[str, Any]:
    await longest_delays(clients, holder)
    broken = (await clients.status())[f"open at {system.ports[index]}"]
    await clients.ask("expect_restart", port=system.ports[index])
    usage = Usage(system, clients)
    began = time.monotonic()
    await system.restart(index)
    restart_s = time.monotonic() - began
    await clients.ask("expect_recovery")
    is_subscribed = await clients.until_all(
        "recovered", patience(RECOVERY_SECONDS, clients.clients)
    )
    has_recovered = is_subscribed and await traffic.delivered()
    result = {
        "restart_s": restart_s,
        "recovery_s": time.monotonic() - began if has_recovered else None,
        "broken": broken,
        **usage.so_far(),
        **await longest_delays(clients, holder),
    }
    note(f"server {index} has restarted: {result}, {dict(await clients.status())}")
    return result


async def longest_delays(
    clients: ClientProcesses, holder: ClientProcesses | None
) -> dict[str, float]:
    """Return the longest delays of the load generator and of the members since the last call."""
    delays = {"generator_delay_s": max(await clients.ask("longest_delay"))}
    if holder is not None:
        delays["member_delay_s"] = max(await holder.ask("longest_delay"))
    return delays
