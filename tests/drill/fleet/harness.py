"""Three members as in production, a fleet of clients on them, and what they use."""

from __future__ import annotations

import asyncio
import contextlib
import math
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable
from dataclasses import dataclass
from pathlib import Path

import psutil

from coordinator.config import Config
from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.testing import CoordinatorProcess
from tests.bench.meter import cpu_seconds_of
from tests.drill.fleet import clients as sdk_clients
from tests.drill.fleet.commands import (
    ROOT,
    ClientProcesses,
    client_processes,
    note,
    process_count,
    python_path,
)
from tests.support import production
from tests.support.processes import START_SECONDS

SCRAPE_SECONDS = 15.0
SETTLE_SECONDS = 240.0
UNEVENNESS_MAX = 1.2
UNPACED_MAX = 2000
JOINS_PER_SECOND = 120
"""The pace of larger fleets. Each client makes two or three handshakes before it has settled, and
one machine has to compute both sides of them."""


@dataclass(frozen=True)
class Usage:
    """The CPU that was used during some time, in cores."""

    members: list[float]
    clients: float

    @property
    def total(self) -> float:
        return sum(self.members) + self.clients


def join_rate(size: int) -> float:
    """Return how many clients join a fleet of a size per second; 0 for no limit."""
    return JOINS_PER_SECOND if size > UNPACED_MAX else 0


class Fleet:
    """A running cluster with its clients."""

    def __init__(self, cluster: production.ProductionCluster, clients: ClientProcesses) -> None:
        self.cluster, self.clients = cluster, clients

    async def grow(self, size: int) -> float:
        """Add clients until there are so many; return the seconds that it took."""
        seconds = await self.clients.join(size, join_rate(size))
        note(f"{size} clients have joined after {seconds:.1f} s")
        return seconds

    def connections(self, status: Counter[str]) -> list[int]:
        """Return how many clients use each member; standbys do not count."""
        return [status[url] for url in self.cluster.urls]

    def is_settled(self, status: Counter[str]) -> bool:
        """Whether all clients are registered, have a standby, and have spread over the members."""
        size = self.clients.clients
        mean = size / len(self.cluster.members)
        # Clients choose at random, so a small fleet may stay less even for good.
        most = max(UNEVENNESS_MAX * mean, mean + 4 * math.sqrt(mean))
        is_even = max(self.connections(status)) <= most
        return is_even and status["registered"] == status["standbys"] == size

    async def settle(self, within: float = SETTLE_SECONDS) -> float | None:
        """Wait until the fleet has settled; return the seconds, or None if it has not."""
        began = time.monotonic()
        if not await self.clients.until(self.is_settled, within):
            return None
        return round(time.monotonic() - began, 1)

    async def busiest(self) -> CoordinatorProcess:
        """Return the member with the most clients."""
        status = await self.clients.status()
        return max(self.cluster.members, key=lambda member: status[member.url])

    async def leader(self) -> CoordinatorProcess:
        """Return the leader, according to the metrics, which need no token that could expire."""
        async with asyncio.timeout(START_SECONDS):
            while True:
                for member in self.cluster.members:
                    if b"\netcd_server_is_leader 1" in await asyncio.to_thread(scrape, member):
                        return member
                await asyncio.sleep(0.1)

    async def usage(self, during: Awaitable[object]) -> Usage:
        """Measure the CPU use of the members and the clients while something happens."""
        members = [member.pid for member in self.cluster.members if member.is_running]
        pids = [*members, *(process.pid for process in self.clients.processes)]
        began, before = time.monotonic(), [cpu_seconds_of(pid) for pid in pids]
        await during
        seconds = time.monotonic() - began
        used = [(cpu_seconds_of(p) - was) / seconds for p, was in zip(pids, before, strict=True)]
        return Usage(used[: len(members)], sum(used[len(members) :]))

    def memory_mb(self) -> float:
        """Return the resident memory of the largest member."""
        running = [member for member in self.cluster.members if member.is_running]
        return max(psutil.Process(member.pid).memory_info().rss for member in running) / 1e6

    def root(self) -> Client:
        """Return a client that logs in as root."""
        return _root(self.cluster)

    async def instances(self) -> int:
        """Return how many instances the registry has."""
        async with self.root() as root:
            return sum(service.instances for service in await root.services.list())


def _root(cluster: production.ProductionCluster) -> Client:
    return Client(
        cluster.url,
        tls=TLS(ca=production.certificate("ca")),
        auth=Password("root", production.ROOT_PASSWORD),
        connect_timeout=START_SECONDS,
    )


def scrape(member: CoordinatorProcess) -> bytes:
    """Return a member's metrics; nothing if it does not answer."""
    with contextlib.suppress(OSError), production._open(f"{member.url}/metrics", 5.0) as answer:
        return answer.read()
    return b""


async def _keep_scraping(member: CoordinatorProcess) -> None:
    while True:
        await asyncio.sleep(SCRAPE_SECONDS)
        await asyncio.to_thread(scrape, member)


@contextlib.asynccontextmanager
async def running_fleet(
    directory: Path,
    size: int,
    *,
    light: bool,
    module: str = sdk_clients.__name__,
    source: Path = ROOT,
) -> AsyncIterator[Fleet]:
    """Start a cluster, and the processes for up to ``size`` clients, which have yet to join.

    Args:
        directory: Where the members keep their data.
        size: The largest size of the fleet.
        light: Whether the clients are light ones.
        module: The program of the client processes.
        source: The tree with the server and the SDK.
    """
    cluster = production.ProductionCluster(
        directory,
        options=(f"--password-cost={Config().password_cost}",),  # The profile lowers it.
        environment={"PYTHONPATH": python_path(source)},
    )
    for member in cluster.members:
        member.command = [sys.executable, "-P", "-m", "coordinator", "serve"]
    settings = {
        "urls": cluster.urls,
        "ca": production.certificate("ca"),
        "password": production.PASSWORD,
        "light": light,
    }
    scrapers = [asyncio.create_task(_keep_scraping(member)) for member in cluster.members]
    try:
        await asyncio.to_thread(cluster.start, START_SECONDS)
        async with _root(cluster) as root:
            for user in map(sdk_clients.user_of, range(process_count(size))):
                await root.auth.add_user(user, production.PASSWORD)
                await root.auth.grant_role(user, production.USER)
        async with client_processes(module, size, settings, source) as clients:
            yield Fleet(cluster, clients)
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        for scraper in scrapers:
            scraper.cancel()
        cluster.kill()
