"""The scenarios, each of which runs on either system."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

import psutil

from coordinator_sdk.testing import free_port
from tests.bench.meter import cpu_seconds_of
from tests.bench.subscribers import clients as subscribers
from tests.bench.subscribers import holder as lock_holder
from tests.bench.subscribers.procedure import Procedure
from tests.bench.subscribers.restarts import USERS, restart_in_turn, wait_for_standbys
from tests.bench.subscribers.systems import (
    ALL_TOPICS,
    BACKEND,
    Ours,
    Setup,
    System,
    topic_of,
    user_of,
)
from tests.bench.subscribers.traffic import WRITES_PER_SECOND, Traffic
from tests.bench.subscribers.usage import Usage
from tests.drill.fleet.commands import ClientProcesses, client_processes, note
from tests.support.production import certificate
from tests.support.tcp_proxy import Proxy

WARM_UP_SECONDS = 3.0
WINDOW_SECONDS = 10.0
LATENCY_WINDOW_SECONDS = 20.0
PLANNED_WINDOW_SECONDS = 5.0
OUTAGE_SECONDS = 5.0
LIVE_SECONDS_MAX = 2.0
IDLE_SECONDS = 2
TOPICS_PER_WRITE = 25
TOPICS_PER_SETUP_WRITE = 250
ARREARS_SECONDS_MAX = 0.5
STAGES = 5

Result = dict[str, Any]
Start = Callable[[Setup], contextlib.AbstractAsyncContextManager[System]]


async def wildcard(start: Start, size: int, time_scale: float) -> Result:
    """Interrupt one subscription to all topics."""
    return await _reconnect(start, size, [ALL_TOPICS], time_scale)


async def relay(start: Start, size: int, time_scale: float) -> Result:
    """Interrupt one connection that has a subscription for each topic."""
    return await _reconnect(start, size, [topic_of(n) for n in range(size)], time_scale)


async def _interrupt(proxy: Proxy, seconds: float) -> tuple[float, float]:
    """Close a proxy for a while; return when that ended, and when a client connected again."""
    await proxy.close()
    await asyncio.sleep(seconds)
    await proxy.start()
    ended = time.monotonic()
    await proxy.wait_for_client()
    return ended, time.monotonic()


async def _reconnect(start: Start, size: int, patterns: list[str], time_scale: float) -> Result:
    port = free_port()
    async with (
        start(Setup(advertised_port=port)) as system,
        Proxy(lambda: system.ports[0], port) as proxy,
    ):
        await _create_topics(system, size)
        async with _subscribed(system, [port], {BACKEND: patterns}) as (clients, _):
            traffic = Traffic(system, clients, size)
            async with traffic.flowing():
                await asyncio.sleep(WARM_UP_SECONDS * time_scale)
                before = await traffic.measure(WINDOW_SECONDS * time_scale)
                note("the link goes down")
                restored, reconnected = await _interrupt(proxy, OUTAGE_SECONDS * time_scale)
                await asyncio.sleep(LIVE_SECONDS_MAX * time_scale)
                await traffic.delivered()
                after = await traffic.measure(WINDOW_SECONDS * time_scale)
    return {
        "before": before,
        "after": after,
        "backoff_s": reconnected - restored,
        "live_s": traffic.ledger.seconds_until_live(reconnected),
        **traffic.ledger.counts(),
    }


async def latency(start: Start, size: int, time_scale: float) -> Result:
    """Measure three servers with spare CPU, first under idle end users and then with messages."""
    patterns = {user_of(number): [topic_of(number)] for number in range(size)}
    async with start(Setup(members=3)) as system:
        await _create_topics(system, size)
        async with _subscribed(system, system.ports, patterns) as (clients, _):
            is_settled = not isinstance(system, Ours) or await wait_for_standbys(clients)
            await asyncio.sleep(WARM_UP_SECONDS * time_scale)
            usage = Usage(system, clients)
            await asyncio.sleep(LATENCY_WINDOW_SECONDS * time_scale)
            quiet = usage.so_far()
            traffic = Traffic(system, clients, size)
            async with traffic.flowing():
                await asyncio.sleep(WARM_UP_SECONDS * time_scale)
                steady = await traffic.measure(LATENCY_WINDOW_SECONDS * time_scale)
    return {"had_standbys": is_settled, "quiet": quiet, "steady": steady, **traffic.ledger.counts()}


async def planned(start: Start, size: int, time_scale: float) -> Result:
    """Restart three servers as documented, under users who each have a connection and a topic."""
    patterns = {user_of(number): [topic_of(number)] for number in range(size)}
    async with start(Setup(members=3)) as system, _holding_locks(system) as holder:
        await _create_topics(system, size)
        async with _subscribed(system, system.ports, patterns) as (clients, _):
            is_settled = holder is None or await wait_for_standbys(clients)
            traffic = Traffic(system, clients, size)
            procedure = Procedure(system, clients, holder, traffic)
            async with traffic.flowing():
                await asyncio.sleep(WARM_UP_SECONDS * time_scale)
                steady = await traffic.measure(PLANNED_WINDOW_SECONDS * time_scale)
                note(f"steady: {steady}")
                await procedure.run()
            return {
                "had_standbys": is_settled,
                "steady": steady,
                **await procedure.figures(),
                "locks_lost": None if holder is None else (await holder.status())["lost"],
                **traffic.ledger.counts(),
            }


async def hurried(start: Start, size: int, time_scale: float) -> Result:
    """Restart three servers under the same users, without waiting for the standbys."""
    patterns = {user_of(number): [topic_of(number)] for number in range(size)}
    async with start(Setup(members=3)) as system, _holding_locks(system) as holder:
        await _create_topics(system, size)
        async with _subscribed(system, system.ports, patterns) as (clients, cold_start_s):
            is_settled = holder is None or await wait_for_standbys(clients)
            traffic = Traffic(system, clients, size)
            async with traffic.flowing():
                await asyncio.sleep(WARM_UP_SECONDS * time_scale)
                steady = await traffic.measure(WINDOW_SECONDS * time_scale)
                note(f"steady: {steady}")
                restarts = await restart_in_turn(system, clients, holder, traffic)
        return {
            "cold_start_s": cold_start_s,
            "had_standbys": is_settled,
            "steady": steady,
            **restarts,
            "slowest_s": max(traffic.ledger.delays(traffic.ledger.arrived)),
            "locks_lost": None if holder is None else (await holder.status())["lost"],
            **traffic.ledger.counts(),
        }


@contextlib.asynccontextmanager
async def _holding_locks(system: System) -> AsyncIterator[ClientProcesses | None]:
    """Hold locks in a separate process; NATS has none."""
    if not isinstance(system, Ours):
        yield None
        return
    settings = {"ports": system.ports, "ca": certificate("ca")}
    async with client_processes(lock_holder.__name__, 1, settings) as holder:
        await holder.join(1)
        yield holder


async def idle(start: Start, size: int, time_scale: float) -> Result:
    """Publish once to ever new topics, and note the peak usage in each stage of the run."""
    memory, stored = [0.0] * STAGES, [0.0] * STAGES
    async with start(Setup(idle_seconds=IDLE_SECONDS)) as system:
        server, began = psutil.Process(system.pids()[0]), time.monotonic()
        due = began
        for write, batch in enumerate(_batches(size, TOPICS_PER_WRITE)):
            await asyncio.sleep(due - time.monotonic())
            # Usage follows the rate, so a long delay must not be made up for with a burst.
            due = max(due + time_scale / WRITES_PER_SECOND, time.monotonic() - ARREARS_SECONDS_MAX)
            await system.create(batch)
            stage = STAGES * batch.start // size
            if write % 10 == 0 or not memory[stage]:
                memory[stage] = max(memory[stage], server.memory_info().rss / 1e6)
                stored[stage] = max(stored[stage], await system.stored_bytes() / 1e6)
            if write % 1000 == 0:
                note(f"{batch.stop} topics: {memory[stage]:.0f} MB, {stored[stage]:.1f} MB stored")
        return {
            "memory_mb": memory,
            "stored_mb": stored,
            "topics_per_s": size / (time.monotonic() - began),
            "server_us_per_topic": 1e6 * cpu_seconds_of(server.pid) / size,
        }


def _batches(size: int, each: int) -> list[range]:
    return [range(n, min(size, n + each)) for n in range(0, size, each)]


async def _create_topics(system: System, size: int) -> None:
    for batch in _batches(size, TOPICS_PER_SETUP_WRITE):
        await system.create(batch)


@contextlib.asynccontextmanager
async def _subscribed(
    system: System, ports: list[int], patterns: dict[str, list[str]]
) -> AsyncIterator[tuple[ClientProcesses, float]]:
    """Subscribe a client for each user to that user's patterns, and measure how long that takes."""
    settings = {"system": system.name, "ports": ports, "ca": certificate("ca")}
    settings |= system.client_settings
    async with client_processes(subscribers.__name__, len(patterns), settings) as clients:
        tokens = [system.token(user) for user in patterns]
        await clients.ask("plan", patterns=list(patterns.values()), tokens=tokens)
        seconds = await clients.join(len(patterns))
        note(f"subscribed after {seconds:.1f} s; the servers' process ids are {system.pids()}")
        yield clients, seconds


SCENARIOS = {
    "wildcard": wildcard,
    "relay": relay,
    "latency": latency,
    "planned": planned,
    "planned-busy": planned,
    "hurried": hurried,
    "idle": idle,
}
SIZES = {
    "wildcard": 100_000,
    "relay": 5000,
    "latency": 1000,
    "planned": 1000,
    "planned-busy": USERS,
    "hurried": USERS,
    "idle": 500_000,
}
PLANNED = ("planned", "planned-busy")
RESTARTS = (*PLANNED, "hurried")
