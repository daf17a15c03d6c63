"""Measures what one of each costs: on one member, and on three, with real clients."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any, Protocol

import uvloop
from msgspec.structs import replace

from coordinator_sdk import Client
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.bench.load import CALLERS, VALUE, key
from tests.bench.measure import closed_loop
from tests.bench.server import Cluster, Server
from tests.bench.sizing.model import Costs, Fleet, Load, Write, load_of

NS = "default"
TTL = 10.0
INSTANCES = 20_000
CLIENTS = 1000
FOLLOWERS_CLIENTS = 300
"""Connected to a member that does not lead."""
WATCHES_EACH = 10
SERVICES = 100
"""That are watched; each has as many watches as others."""
SECONDS = 6.0
PUT_SECONDS = 2.0
AT_ONCE = 100
CHECKED = Fleet(500, SERVICES, 500 * WATCHES_EACH, 50.0, 500.0)
"""The fleet with which the model is compared."""


class Used(Protocol):
    """A server process whose use can be read."""

    def cpu_seconds(self) -> float:
        """Give the CPU time used so far."""

    def memory_mb(self) -> float:
        """Give the resident memory in MB."""


async def _all(work: Iterable[Awaitable[object]]) -> None:
    pending: list[Awaitable[object]] = []
    for piece in work:
        pending.append(piece)
        if len(pending) == AT_ONCE:
            await asyncio.gather(*pending)
            pending.clear()
    await asyncio.gather(*pending)


async def _cpu_of(server: Used, work: Callable[[], Awaitable[object]]) -> float:
    """Give the CPU time that a member needs for something, in microseconds."""
    before = server.cpu_seconds()
    await work()
    return 1e6 * (server.cpu_seconds() - before)


async def _settled(server: Used) -> None:
    """Wait until what was done before costs nothing more."""
    for _ in range(20):
        if await _cpu_of(server, lambda: asyncio.sleep(0.5)) < 20_000:
            return


@contextlib.asynccontextmanager
async def clients(url: str, count: int) -> AsyncIterator[list[Client]]:
    """Connect so many clients, each with a session."""
    connected = [Client(url) for _ in range(count)]
    try:
        await _all(client.connect() for client in connected)
        await _all(client.sessions.shared(TTL) for client in connected)
        yield connected
    finally:
        await _all(client.close() for client in connected)


class Watching:
    """Clients that watch services, some each, so that every service has as many watches."""

    def __init__(self, watching: list[Client], each: int) -> None:
        self._clients, self._each = watching, each
        self._notified = asyncio.Semaphore(0)
        self._tasks: list[asyncio.Task[None]] = []

    async def begin(self) -> None:
        """Open the watches, and wait until each has its first list."""
        places = range(len(self._clients) * self._each)
        self._tasks = [
            asyncio.create_task(self._follow(self._clients[place // self._each], place % SERVICES))
            for place in places
        ]
        await self.heard(len(places))

    async def heard(self, times: int) -> None:
        """Wait until so many lists have come."""
        for _ in range(times):
            await self._notified.acquire()

    async def _follow(self, client: Client, service: int) -> None:
        async with client.services.watch(f"s{service}") as lists:
            async for _ in lists:
                self._notified.release()

    def end(self) -> None:
        """Watch no more."""
        for task in self._tasks:
            task.cancel()


class Registry:
    """Registers instances, and changes them."""

    def __init__(self, client: Client) -> None:
        self._ask: Callable[[Any], Awaitable[Any]] = client._link.call
        self._session = 0
        self._changes = 0

    async def open(self) -> None:
        """Open the session that keeps them."""
        self._session = (await self._ask(SessionOpen(3_600_000))).session

    async def register(self, service: str, count: int) -> None:
        """Register instances of a service."""
        await _all(
            self._ask(ServiceRegister(NS, service, self._session, f"i{number}", "10.0.0.5", 80))
            for number in range(count)
        )

    async def change(self, service: int) -> None:
        """Change the one instance of a watched service."""
        self._changes += 1
        port = 1024 + self._changes % 60_000
        await self._ask(ServiceRegister(NS, f"s{service}", self._session, "i0", "10.0.0.5", port))


async def _write(client: Client, servers: list[Server]) -> tuple[list[Write], float]:
    """Give what a write costs each member, and how many a second one caller makes."""
    costs: list[list[float]] = []
    rate = 0.0
    for callers in (CALLERS, 1):
        written = 0

        async def put(number: int) -> None:
            nonlocal written
            written += 1
            await client.kv.put(key(number), VALUE)

        before = [server.cpu_seconds() for server in servers]
        rate, _ = await closed_loop(put, callers=callers, seconds=PUT_SECONDS)
        after = [server.cpu_seconds() for server in servers]
        costs.append([1e6 * (b - a) / written for a, b in zip(before, after, strict=True)])
    return [Write(*pair) for pair in zip(*costs, strict=True)], rate


async def _of_one(server: Server, part: int) -> dict[str, Any]:
    found: dict[str, Any] = {"base_mb": server.memory_mb()}
    async with Client(server.url) as client:
        (found["put"],), _ = await _write(client, [server])
        registry, instances = Registry(client), INSTANCES // part
        await registry.open()
        await _settled(server)
        memory = server.memory_mb()
        await registry.register("web", instances)
        await _settled(server)
        found["instance_kb"] = 1000 * (server.memory_mb() - memory) / instances
        count = CLIENTS // part
        idle_us = await _cpu_of(server, lambda: asyncio.sleep(SECONDS))
        memory = server.memory_mb()
        async with clients(server.url, count) as connected:
            await _settled(server)
            found["client_kb"] = 1000 * (server.memory_mb() - memory) / count
            busy_us = await _cpu_of(server, lambda: asyncio.sleep(SECONDS))
            found["client_us"] = (busy_us - idle_us) / count / SECONDS

            async def change_all() -> None:
                for service in range(SERVICES):
                    await registry.change(service)

            await change_all()  # The first time they are registered.
            change_us = await _cpu_of(server, change_all)
            found["change_us"] = change_us / SERVICES
            memory = server.memory_mb()
            watching, watches = Watching(connected, WATCHES_EACH), count * WATCHES_EACH
            await watching.begin()
            await _settled(server)
            found["watch_kb"] = 1000 * (server.memory_mb() - memory) / watches

            async def notify_all() -> None:
                await change_all()
                await watching.heard(watches)

            found["notify_us"] = (await _cpu_of(server, notify_all) - change_us) / watches
            watching.end()
    return found


async def _of_three(cluster: Cluster, part: int, put: Write) -> dict[str, Any]:
    leader = next(member for member in cluster.members if member.url == cluster.url)
    follower = next(member for member in cluster.members if member.url == cluster.follower_url)
    async with Client(cluster.url) as client:
        (leading, following), turns = await _write(client, [leader, follower])
    others, count = len(cluster.members) - 1, FOLLOWERS_CLIENTS // part
    await _settled(leader)
    idle_us = await _cpu_of(leader, lambda: asyncio.sleep(SECONDS))
    async with clients(cluster.follower_url, count):
        await _settled(leader)
        busy_us = await _cpu_of(leader, lambda: asyncio.sleep(SECONDS))
    return {
        "turns": turns,
        "confirm": Write(
            max(0.0, leading.together_us - put.together_us) / others,
            max(0.0, leading.alone_us - put.alone_us) / others,
        ),
        "follow": following,
        "renew_us": max(0.0, busy_us - idle_us) / count / SECONDS,
    }


def costs(scratch: Path, part: int) -> Costs:
    """Measure what one of each costs; ``part`` divides how many there are, for a look."""
    server = Server(scratch / "one")
    try:
        server.start()
        found = uvloop.run(_of_one(server, part))
    finally:
        server.kill()
    folder = scratch / "three"
    folder.mkdir()
    cluster = Cluster(folder)
    try:
        cluster.start()
        found |= uvloop.run(_of_three(cluster, part, found["put"]))
    finally:
        cluster.kill()
    return Costs(**found)


async def _live(server: Server, fleet: Fleet) -> tuple[Fleet, Load]:
    """Let a fleet live on one member for a while; gives how it really lived, and the load."""
    async with clients(server.url, fleet.processes) as connected:
        registry = Registry(connected[0])
        await registry.open()
        await registry.register("web", fleet.processes)
        await _all(map(registry.change, range(SERVICES)))
        watching = Watching(connected, fleet.watches // fleet.processes)
        await watching.begin()
        await _settled(server)

        async def at(rate: float, work: Callable[[int], Awaitable[object]]) -> None:
            for number in range(int(rate * SECONDS)):
                await work(number)
                await asyncio.sleep(1 / rate)

        async def live() -> None:
            puts = connected[-1].kv.put
            rates = [fleet.puts / 50] * 50  # So many callers, each slowly: a sleep is not exact.
            await asyncio.gather(
                at(fleet.changes, lambda number: registry.change(number % SERVICES)),
                *(at(rate, lambda number: puts(key(number), VALUE)) for rate in rates),
            )

        loop = asyncio.get_running_loop()
        began = loop.time()
        used = await _cpu_of(server, live)
        took = loop.time() - began
        load = Load(used / 1e6 / took, 0.0, server.memory_mb())
        watching.end()
    share = SECONDS / took  # On a busy machine it takes longer.
    return replace(fleet, changes=share * fleet.changes, puts=share * fleet.puts), load


def check(scratch: Path, costs: Costs, part: int) -> tuple[Load, Load]:
    """Give what the model expects of one member for a small fleet, and what was measured."""
    fleet = CHECKED.part(part)
    server = Server(scratch / "checked")
    try:
        server.start()
        lived, measured = uvloop.run(_live(server, fleet))
    finally:
        server.kill()
    return load_of(costs, lived, 1), measured
