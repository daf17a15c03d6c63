"""The discovery workloads, which are the same for Coordinator and Consul."""

from __future__ import annotations

import asyncio
import statistics
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Any

from tests.bench.meter import cpu_seconds_of
from tests.drill.fleet.commands import ClientProcesses, Share

WATCHED = "watched"
WATCHED_INSTANCES = 10
FIRST_PORT = 1024
INSTANCES_PER_SERVICE = 100
CALLERS = 64
ROUNDS = 9
PAUSE_SECONDS = 1.0
"""Between two changes, so that every watcher is waiting again."""
DELIVERY_SECONDS = 60.0


class DiscoveryShare(Share):
    """The commands of the workloads, in a process of the fleet."""

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.watches: list[asyncio.Task[None]] = []
        self._watchers = 0
        self._seen: Counter[int] = Counter()
        self._all_seen_at: defaultdict[int, asyncio.Future[float]] = defaultdict(asyncio.Future)

    async def put_instance(self, caller: int, service: str, instance: str, port: int) -> None:
        """Register an instance that needs no session, through the client with a number."""
        raise NotImplementedError

    async def follow(self, number: int, mode: str, ready: asyncio.Event) -> None:
        """Watch with a client, and report changes to `saw`; set ``ready`` at the first list."""
        raise NotImplementedError

    async def register(self, first: int, end: int, connections: int, callers: int) -> None:
        """Register a range of instances; each caller has one request in flight."""
        numbers, clients = iter(self.own(first, end)), self.own(0, connections)

        async def call(client: int) -> None:
            for number in numbers:
                service = f"bulk{number // INSTANCES_PER_SERVICE}"
                await self.put_instance(client, service, f"i{number}", FIRST_PORT)

        own_callers = range(len(self.own(0, callers)))
        await asyncio.gather(*(call(clients[k % len(clients)]) for k in own_callers))

    async def change(self, instance: int, port: int) -> float:
        """Give a watched instance another port; return when the request was sent."""
        began = time.monotonic()
        await self.put_instance(self.index, WATCHED, f"w{instance}", port)
        return began

    async def watch(self, clients: int, mode: str) -> None:
        """Have the clients watch, instead of any earlier watches."""
        for task in self.watches:
            task.cancel()
        self.watches.clear()
        self._watchers = len(self.own(0, clients))
        self._seen.clear()
        self._all_seen_at.clear()

        async def begin(number: int) -> None:
            ready = asyncio.Event()
            self.watches.append(asyncio.create_task(self.follow(number, mode, ready)))
            await asyncio.wait_for(ready.wait(), DELIVERY_SECONDS)

        await self.for_each(self.own(0, clients), begin)

    def saw(self, port: int) -> None:
        """Record that one more watcher has a list whose highest port is new to it."""
        self._seen[port] += 1
        if self._seen[port] == self._watchers:
            self._all_seen_at[port].set_result(time.monotonic())

    async def seen_by_all(self, port: int) -> float:
        """Wait until all watchers have seen a change; return when the last one did."""
        return await asyncio.wait_for(self._all_seen_at[port], DELIVERY_SECONDS)


async def registrations(
    clients: ClientProcesses, servers: Sequence[int], count: int
) -> dict[str, float]:
    """Measure the rate of registrations from `CALLERS` connections, after a warm-up."""
    callers, warm = min(CALLERS, clients.clients), count // 10
    await clients.ask("register", first=0, end=warm, connections=callers, callers=callers)
    began, before = time.monotonic(), sum(map(cpu_seconds_of, servers))
    await clients.ask(
        "register", first=warm, end=warm + count, connections=callers, callers=callers
    )
    return {
        "registrations_per_s": count / (time.monotonic() - began),
        "server_us_per_registration": 1e6 * (sum(map(cpu_seconds_of, servers)) - before) / count,
    }


async def deliveries(clients: ClientProcesses, modes: Sequence[str] = ("",)) -> dict[str, Any]:
    """Measure the time from sending a change until the last client has it, in the best mode."""
    for instance in range(WATCHED_INSTANCES):
        await clients.ask_one(0, "change", instance=instance, port=FIRST_PORT)
    port, delays = FIRST_PORT, {mode: list[float]() for mode in modes}
    for mode in modes:
        await clients.ask("watch", clients=clients.clients, mode=mode)
        for _ in range(ROUNDS):
            await asyncio.sleep(PAUSE_SECONDS)
            port += 1
            began = await clients.ask_one(0, "change", instance=0, port=port)
            delays[mode].append(1000 * (max(await clients.ask("seen_by_all", port=port)) - began))
    best = min(delays.values(), key=statistics.median)
    return {"median_ms": statistics.median(best), "slowest_ms": max(best), "all_ms": delays}
