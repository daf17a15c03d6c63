"""A fleet of clients through member failures, a rolling restart and an outage of the cluster."""

from __future__ import annotations

import asyncio
import time
from asyncio.subprocess import PIPE
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from coordinator_sdk.sessions import DEFAULT_TTL
from coordinator_sdk.testing import CoordinatorProcess
from tests.drill.fleet.commands import note
from tests.drill.fleet.harness import UNEVENNESS_MAX, Fleet, running_fleet
from tests.releases.released import unpack
from tests.support import ctl, production
from tests.support.processes import START_SECONDS, start

CLIENTS, LIGHT_CLIENTS = 2000, 10_000
FAULTS = [
    f"{fault}-{target}"
    for fault in ("kill", "freeze", "restart")
    for target in ("busiest", "leader")
]
SCENARIOS = ["idle", *FAULTS, "stalls", "rolling", "outage"]
"""In the order in which they run. The outage comes last, because it ends all locks."""
IDLE_SECONDS = 60.0
"""Long enough to include the periodic check of each standby."""
EMPTY_SECONDS = 3.0
RECOVERY_SECONDS = 120.0
SPREAD_SECONDS = 120.0
OUTAGE_SECONDS = 30.0
STALLS = 6
STALL_SECONDS = 1.5
STALL_INTERVAL_SECONDS = 20.0
COLD_STARTS_MAX = 2.0
BASELINE_FORMAT = 6
"""The cluster format of release 0.6.0."""
BASELINE_SHARE_MAX = 1 / 3

Result = dict[str, Any]


async def fleet(
    scratch: Path,
    clients: int | None = None,
    light: bool = False,
    scenarios: Sequence[str] | None = None,
    baseline: bool = False,
    seconds: float = IDLE_SECONDS,
) -> Result:
    """Run scenarios on one fleet, which settles before each of them.

    Args:
        scratch: Where the members keep their data.
        clients: The size of the fleet.
        light: Whether to use light clients, and by default only the failures of one member.
        scenarios: Names from `SCENARIOS`; all by default.
        baseline: Whether to compare the idle CPU use with that of release 0.6.0.
        seconds: How long to measure the idle CPU use.
    """
    size = clients or (LIGHT_CLIENTS if light else CLIENTS)
    chosen = {*(scenarios or (FAULTS if light else SCENARIOS)), *(["idle"] if baseline else [])}
    results: dict[str, Result] = {}
    instances: int | None = None
    async with running_fleet(scratch / "cluster", size, light=light) as running:
        empty = await _empty_cores(running)
        cold_start = await running.grow(size)
        seen: Counter[str] = Counter()
        for name in ["start", *(name for name in SCENARIOS if name in chosen)]:
            if name == "start":
                result = {"joined_s": round(cold_start, 1), "settled_s": await running.settle()}
            elif name == "idle":
                result = await _idle(running, seconds, empty)
            elif name == "stalls":
                result = await _stalls(running)
            elif name == "rolling":
                result = await _rolling_restart(running)
            elif name == "outage":
                result = await _outage(running, cold_start)
            else:
                result = await _member_failure(running, *name.split("-"))
            status = await running.clients.status()
            results[name] = result | _losses(status - seen)
            results[name]["connections"], seen = running.connections(status), status
            note(f"{name}: {results[name]}")
            if None in result.values():
                break  # A fleet that has not recovered says nothing about the next fault.
        else:
            instances = await running.instances()
    if baseline and "idle" in results:
        results["idle"]["baseline"] = await _idle_baseline(scratch, size, light, seconds)
    violations = [line for name, result in results.items() for line in check(name, result)]
    if instances is not None and instances < size:
        violations.append(f"the registry has {instances} of {size} instances")
    report = {"clients": size, "light": light, "scenarios": results, "instances": instances}
    return report | {"violations": violations, "passed": not violations}


def check(name: str, result: Result) -> list[str]:
    """Return how a scenario has missed its goals; None stands for a wait that timed out."""
    found = [f"{figure} was not reached" for figure, value in result.items() if value is None]
    if name != "outage":
        found += [f"{what}: {result[what]}" for what in _LOSSES if result[what]]
    if result.get("unevenness", 0) > UNEVENNESS_MAX:
        found.append(f"the busiest member has {result['unevenness']} times the mean")
    if result.get("cold_starts", 0) > COLD_STARTS_MAX:
        found.append(f"registering again took {result['cold_starts']} cold starts")
    found += [
        f"{figure} is {result[figure]}, against {before} in 0.6.0"
        for figure, before in result.get("baseline", {}).items()
        if result[figure] > BASELINE_SHARE_MAX * before
    ]
    return [f"{name}: {line}" for line in found]


_LOSSES = {"sessions_lost": "session_lost", "locks_taken_away": "taken_away"}


def _losses(counts: Counter[str]) -> Result:
    errors = {what: n for what, n in counts.items() if what.startswith(("failed: ", "lost: "))}
    losses = {name: counts[event] for name, event in _LOSSES.items()}
    return losses | {"disconnects": counts["disconnected"], "errors": errors}


def _since(began: float, is_reached: bool) -> float | None:
    return round(time.monotonic() - began, 1) if is_reached else None


async def _empty_cores(running: Fleet) -> float:
    return sum((await running.usage(asyncio.sleep(EMPTY_SECONDS))).members)


async def _idle(running: Fleet, seconds: float, empty_cores: float) -> Result:
    """Measure the CPU time per client, beyond what the members use without any."""
    usage, size = await running.usage(asyncio.sleep(seconds)), running.clients.clients
    return {
        "members_us_per_s": round(1e6 * (sum(usage.members) - empty_cores) / size, 1),
        "sdk_us_per_s": round(1e6 * usage.clients / size, 1),
    }


async def _idle_baseline(scratch: Path, size: int, light: bool, seconds: float) -> Result:
    source = scratch / "release"
    unpack(BASELINE_FORMAT, source)
    async with running_fleet(scratch / "baseline", size, light=light, source=source) as running:
        empty = await _empty_cores(running)
        await running.grow(size)
        await running.clients.ask("mark")
        assert await running.clients.until_all("renewed", RECOVERY_SECONDS), "0.6.0 is overloaded"
        return await _idle(running, seconds, empty)


async def _stop(member: CoordinatorProcess) -> None:
    """Stop a member gracefully, however long it takes to hand its clients over."""
    member.terminate()
    await asyncio.to_thread(member.wait_until_ended, START_SECONDS)


async def _member_failure(running: Fleet, fault: str, target: str) -> Result:
    leader = await running.leader()
    member = leader if target == "leader" else await running.busiest()
    clients = running.clients
    result: Result = {"was_leader": member is leader, "had": (await clients.status())[member.url]}
    began = time.monotonic()
    if fault == "kill":
        member.kill()
    elif fault == "freeze":
        member.pause()
    else:
        await _stop(member)
        member.spawn()
    await clients.ask("mark")

    def has_recovered(status: Counter[str]) -> bool:
        has_left = fault == "restart" or not status[member.url]
        return has_left and status["renewed"] == clients.clients

    result["renewed_s"] = _since(began, await clients.until(has_recovered, RECOVERY_SECONDS))
    if fault == "restart":
        await asyncio.to_thread(member.wait_until_ready, START_SECONDS)
    else:
        # The fault lasts at least a TTL, so that no session survives only by its end.
        await asyncio.sleep(began + DEFAULT_TTL - time.monotonic())
        if fault == "kill":
            await start(member)
        else:
            member.resume()
    return result | {"settled_s": await running.settle()}


async def _stalls(running: Fleet) -> Result:
    """Stall one member repeatedly, whether or not its clients have returned; it leads at first."""
    member, clients = await running.leader(), running.clients
    clients_before_stalls = []
    for _ in range(STALLS):
        next_at = time.monotonic() + STALL_INTERVAL_SECONDS
        clients_before_stalls.append((await clients.status())[member.url])
        member.pause()
        await asyncio.sleep(STALL_SECONDS)
        member.resume()
        await asyncio.sleep(next_at - time.monotonic())
    return {"had": clients_before_stalls, "settled_s": await running.settle()}


async def _upgrade(running: Fleet) -> bool:
    """Run `coordctl upgrade`, and do the work of systemd for it; return whether it succeeded."""
    cluster = running.cluster
    members = {member.name: member for member in cluster.members}
    endpoints = ",".join(cluster.urls)
    root = {"COORDINATOR_USER": "root", "COORDINATOR_PASSWORD": production.ROOT_PASSWORD}
    environment = ctl.environment(endpoints) | production.environment() | root
    for name in ctl.PATIENT:  # An operator has the default timeouts.
        del environment[name]
    process = await asyncio.create_subprocess_exec(
        *ctl.Ctl(endpoints).command("upgrade", "--all", "--restart", "echo $MEMBER; read reply"),
        env=environment,
        stdin=PIPE,
        stdout=PIPE,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        async for data in process.stdout:
            line = data.decode().strip()
            if line in members:
                await _stop(members[line])
                await start(members[line])
                process.stdin.write(b"\n")
            else:
                note(line)
        return await process.wait() == 0
    finally:
        process.stdin.close()
        if process.returncode is None:
            process.kill()


async def _rolling_restart(running: Fleet) -> Result:
    """Restart the members as the manual says, with `coordctl upgrade`."""
    clients, began = running.clients, time.monotonic()
    is_restarted = await _upgrade(running)
    result: Result = {"restarted_s": _since(began, is_restarted)}

    def unevenness(status: Counter[str]) -> float:
        return max(running.connections(status)) * len(running.cluster.members) / clients.clients

    def is_even(status: Counter[str]) -> bool:
        return running.is_settled(status) and unevenness(status) <= UNEVENNESS_MAX

    began = time.monotonic()
    await clients.until(is_even, SPREAD_SECONDS)
    result["spread_s"] = _since(began, True)
    result["unevenness"] = round(unevenness(await clients.status()), 3)
    return result | {"settled_s": await running.settle()}


async def _outage(running: Fleet, cold_start: float) -> Result:
    """Kill all members; the time to register again includes the members' startup."""
    running.cluster.kill()
    await asyncio.sleep(OUTAGE_SECONDS)
    began = time.monotonic()
    for member in running.cluster.members:
        member.spawn()
    is_back = await running.clients.until_all("registered", 2 * RECOVERY_SECONDS)
    seconds = time.monotonic() - began
    return {"registered_s": _since(began, is_back), "cold_starts": round(seconds / cold_start, 2)}
