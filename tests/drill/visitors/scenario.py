"""A member with capped memory keeps serving locks while untrusted callers send costly requests."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import psutil

from coordinator_sdk import Client
from coordinator_sdk.errors import CoordinatorError
from tests.bench.measure import latencies
from tests.drill.fuzz.scenario import BROKEN, Memory
from tests.drill.visitors.broadcast import AUDIENCE, broadcast
from tests.drill.visitors.front_ends import SERVED, Endpoint
from tests.drill.visitors.site import Site, running_site

CONNECTIONS = 50
HELD_LOCKS = 6
P99_GOAL_MS = 50
PAUSE_SECONDS = 0.02
QUIET_SECONDS = 2
OVERTIME_SECONDS = 60
ALLOWED = ("json positions", "json filter", "json listings", "msgpack positions", "http listing")
"""The requests that a visitor may send; a run in which one is always refused has proved little."""

Outcomes = dict[str, dict[str, int]]


async def visitors(
    scratch: Path, seconds: float = 60, topics: int = 20_000, audience: int = AUDIENCE
) -> dict[str, Any]:
    """Send a large message to ``audience`` visitors, and then load the member for ``seconds``."""
    async with running_site(scratch, audience, topics, seconds + 600) as site:
        report = await _measure(site, seconds)
        if not site.member.is_running:
            report["violations"].append("the member stopped")
        lines = site.member.log.read_text().splitlines()
    report["violations"] += [line[:300] for line in lines if any(map(line.count, BROKEN))][:10]
    report["unexercised"] = unexercised(report["outcomes"])
    report["meets_p99_goal"] = report["lock"]["p99_ms"] <= P99_GOAL_MS
    report["passed"] = not (report["locks_lost"] or report["violations"] or report["unexercised"])
    return report


def unexercised(outcomes: Outcomes) -> list[str]:
    """Return the requests that never had an outcome, or that are allowed but were never served."""
    allowed = {f"visitor {name}" for name in ALLOWED}
    return [
        name
        for name, seen in outcomes.items()
        if not seen or (name in allowed and SERVED not in seen)
    ]


async def _measure(site: Site, seconds: float) -> dict[str, Any]:
    """Hold some locks throughout the load, and time the acquisitions of another one."""
    member, client, tokens = site.member, site.client, site.tokens[:CONNECTIONS]
    violations: list[str] = []
    held = [client.locks.lock(f"held-{number}") for number in range(HELD_LOCKS)]
    for lock in held:
        await lock.acquire()
    quiet = await _time_locks(client, QUIET_SECONDS, violations)
    # This comes first, because memory that the crowd has freed would hide the growth.
    delivery = await broadcast(site)
    if not delivery["passed"]:
        violations.append(f"the large message was lost or took too much memory: {delivery}")
    memory, process = Memory(member.pid), psutil.Process(member.pid)
    base = memory.now()
    watching = asyncio.create_task(memory.watch())
    async with _crowd(site.endpoint, tokens, seconds) as outcomes:
        process.cpu_percent()
        loaded = await _time_locks(client, seconds, violations)
        cpu_percent = process.cpu_percent()
    watching.cancel()
    lost = []
    for lock in held:
        try:
            await client.topics.publish("confirmations", "held", guard=lock)
        except CoordinatorError as error:
            lost.append(f"{lock.name}: {error!r}")
    return {
        "broadcast": delivery,
        "connections": len(tokens),
        "outcomes": outcomes,
        "base_mib": base >> 20,
        "peak_mib": memory.peak >> 20,
        "member_cpu_percent": cpu_percent,
        "quiet_lock": latencies(quiet),
        "lock": {**latencies(loaded), "max_ms": round(1000 * max(loaded)), "count": len(loaded)},
        "locks_lost": lost,
        "violations": violations[:10],
    }


async def _time_locks(client: Client, seconds: float, violations: list[str]) -> list[float]:
    """Acquire and release a lock repeatedly; return how long each attempt to acquire it took."""
    durations = []
    end = time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        try:
            async with client.locks.lock("timed", timeout=OVERTIME_SECONDS):
                took = time.monotonic() - began
        except CoordinatorError as error:
            took = time.monotonic() - began
            violations.append(repr(error))
        durations.append(took)
        await asyncio.sleep(PAUSE_SECONDS)
    return durations


@asynccontextmanager
async def _crowd(endpoint: Endpoint, tokens: list[str], seconds: float) -> AsyncIterator[Outcomes]:
    """Run the untrusted connections; the outcomes are filled in after the block."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "tests.drill.visitors.crowd", stdin=PIPE, stdout=PIPE
    )
    assert process.stdin
    assert process.stdout
    outcomes: Outcomes = {}
    try:
        settings = {
            "port": endpoint.port,
            "ca_file": endpoint.ca_file,
            "tokens": tokens,
            "seconds": seconds,
        }
        process.stdin.write(json.dumps(settings).encode())
        process.stdin.close()
        assert await process.stdout.readline() == b"ready\n"
        yield outcomes
        async with asyncio.timeout(OVERTIME_SECONDS):
            outcomes.update(json.loads(await process.stdout.read()))
            await process.wait()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
