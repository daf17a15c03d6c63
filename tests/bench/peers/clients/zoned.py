"""The workloads across zones. Both systems run these loops, with one operation at a time."""

from __future__ import annotations

import asyncio
import os
import time
import uuid
from collections.abc import Awaitable, Callable
from functools import partial
from statistics import fmean
from typing import Any

from tests.bench.load import VALUE
from tests.bench.measure import Figures, latencies
from tests.bench.meter import METER

Connect = Callable[[int], Any]

ENDPOINTS = "BENCH_ENDPOINTS"
"""The variable that lists all members for default clients. Otherwise, they use only one."""
WARM_UPS = 5
SAMPLES_MIN = 9
SAMPLES_MAX = 100
OPERATIONS_MAX = WARM_UPS + SAMPLES_MAX
INSTANCES = 10
SETTLE_SECONDS = 0.3
"""etcd serves a new watch only every 100 ms until it has caught up; that is not measured."""


def all_members() -> list[str]:
    """Return the host and port of each member, if the clients are given all of them."""
    return os.environ[ENDPOINTS].split(",") if ENDPOINTS in os.environ else []


async def _sample(timed: Callable[[int], Awaitable[float]], seconds: float) -> Figures:
    """Repeat an operation that returns its own duration, for half the time of a rate."""
    for number in range(WARM_UPS):
        await timed(number)
    taken = []
    METER.start()
    end = time.perf_counter() + seconds / 2
    for number in range(WARM_UPS, OPERATIONS_MAX):
        taken.append(await timed(number))
        if len(taken) >= SAMPLES_MIN and time.perf_counter() > end:
            break
    METER.stop(len(taken))
    return {"samples": len(taken), "mean_ms": 1000 * fmean(taken), **latencies(taken)}


class Arrivals:
    """The times at which the second client saw the effects of the first one's calls."""

    def __init__(self) -> None:
        self._times: asyncio.Queue[float] = asyncio.Queue()

    def note(self) -> None:
        self._times.put_nowait(time.perf_counter())

    async def after(self, call: Callable[..., Awaitable[Any]], *arguments: Any) -> float:
        """Return the time from a call until its effect, which may precede its response."""
        assert self._times.empty(), "something arrived without a call"
        began = time.perf_counter()
        await call(*arguments)
        return await self._times.get() - began


async def lock(connect: Connect, port: int, seconds: float) -> Figures:
    """One client acquires a free lock and releases it."""
    async with connect(port) as client:
        free = client.lock(uuid.uuid4().hex)

        async def pair(number: int) -> float:
            began = time.perf_counter()
            await free.acquire()
            await free.release()
            return time.perf_counter() - began

        return await _sample(pair, seconds)


async def handover(connect: Connect, port: int, seconds: float) -> Figures:
    """One client releases locks one by one, for all of which another client already waits."""
    names = [uuid.uuid4().hex for _ in range(OPERATIONS_MAX)]
    grants = Arrivals()

    async def wait(wanted: Any) -> None:
        await wanted.acquire()
        grants.note()

    async with connect(port) as holder, connect(port) as waiter:
        held = [holder.lock(name) for name in names]
        wanted = [waiter.lock(name) for name in names]
        await asyncio.gather(*(one.acquire() for one in held))
        waiting = asyncio.gather(*map(wait, wanted))
        await asyncio.sleep(SETTLE_SECONDS)
        figures = await _sample(lambda _: grants.after(held.pop().release), seconds)
        # Closing the clients releases the rest. After many releases at once, a waiter at a
        # follower of etcd sometimes got no answer.
        waiting.cancel()
        await asyncio.gather(waiting, return_exceptions=True)
    return figures


async def register(connect: Connect, port: int, seconds: float) -> Figures:
    """One client registers instances of a service that another client watches."""
    service, changes = uuid.uuid4().hex, Arrivals()
    async with connect(port) as owner, connect(port) as watcher:
        await watcher.watch(service, changes.note)
        return await _sample(partial(changes.after, owner.register, service), seconds)


async def publish(connect: Connect, port: int, seconds: float) -> Figures:
    """One client publishes to a topic to which another client subscribes."""
    topic, messages = uuid.uuid4().hex, Arrivals()
    async with connect(port) as publisher, connect(port) as subscriber:
        await subscriber.subscribe(topic, messages.note)
        return await _sample(lambda _: messages.after(publisher.publish, topic, VALUE), seconds)


async def discover(connect: Connect, port: int, seconds: float) -> Figures:
    """One client reads the current instances of a service."""
    service = uuid.uuid4().hex
    async with connect(port) as client:
        await asyncio.gather(*(client.register(service, number) for number in range(INSTANCES)))

        async def read(number: int) -> float:
            began = time.perf_counter()
            assert len(await client.discover(service)) == INSTANCES
            return time.perf_counter() - began

        return await _sample(read, seconds)


def workloads(connect: Connect) -> dict[str, Callable[[int, float], Awaitable[Figures]]]:
    """Return the workloads for one system's client, by name."""
    loops = (lock, handover, register, publish, discover)
    return {one.__name__: partial(one, connect) for one in loops}
