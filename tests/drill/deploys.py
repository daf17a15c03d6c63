"""A service and the cluster are restarted, one process at a time, while clients call."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import random
import signal
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from coordinator_sdk import Client, Instance
from coordinator_sdk.testing import ClusterProcess, free_port
from tests.support.processes import START_SECONDS, leader_of, running, start

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]

REPOSITORY = Path(__file__).resolve().parents[2]
SERVICE = "served"
INSTANCES = 3
RATE = 100
"""Requests a second."""
ROUNDS = 5
DRAIN_SECONDS = 5.0
KEEP_ALIVE_SECONDS = 60
"""So long that no server ends an idle connection in the moment in which a client uses it."""


class Callers:
    """Call whichever instance the registry names, and never try again.

    Attributes:
        answered: How many requests were.
        failed: What became of the others.
    """

    def __init__(self, client: Client) -> None:
        self.answered = 0
        self.failed: list[str] = []
        self._client = client
        self._instances: list[Instance] = []
        self._calls: set[asyncio.Task[None]] = set()
        self._idle: defaultdict[tuple[str, int], list[Connection]] = defaultdict(list)

    async def follow(self) -> None:
        """Know the instances at all times."""
        async for instances in self._client.services.watch(SERVICE):
            self._instances = instances

    async def call(self) -> None:
        """Send requests at the same pace, however long each takes."""
        try:
            for at in itertools.count(time.monotonic(), 1 / RATE):
                call = asyncio.create_task(self._call())
                self._calls.add(call)
                call.add_done_callback(self._calls.discard)
                await asyncio.sleep(at - time.monotonic())
        finally:
            await asyncio.gather(*self._calls)
            for _, writer in itertools.chain(*self._idle.values()):
                writer.close()

    async def _call(self) -> None:
        if not self._instances:
            self.failed.append("no instance is listed")
            return
        instance = random.choice(self._instances)
        place = instance.address, instance.port
        try:
            reader, writer = await self._connection(place)
            writer.write(b"GET / HTTP/1.1\r\nhost: served\r\n\r\n")
            answer = await reader.readuntil(b"served")
        except (OSError, asyncio.IncompleteReadError) as error:
            self.failed.append(f"{place}: {error!r}")
        else:
            self._idle[place].append((reader, writer))
            self.answered += 1
            if not answer.startswith(b"HTTP/1.1 200 "):
                self.failed.append(f"{place}: {answer!r}")

    async def _connection(self, place: tuple[str, int]) -> Connection:
        """Take a connection that nobody uses and that is still open, or make one."""
        while self._idle[place]:
            reader, writer = self._idle[place].pop()
            if not reader.at_eof():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(*place)


class Fleet:
    """The instances of the service, each a server of its own.

    Attributes:
        restarts: How many were replaced.
    """

    def __init__(self, cluster: ClusterProcess, client: Client) -> None:
        self.restarts = 0
        self._endpoints = cluster.url
        self._client = client
        self._servers: dict[int, asyncio.subprocess.Process] = {}

    async def begin(self) -> None:
        """Start all instances."""
        await asyncio.gather(*(self._start(free_port()) for _ in range(INSTANCES)))

    async def deploy(self) -> None:
        """Stop and start one after the other."""
        for port, server in list(self._servers.items()):
            server.terminate()
            await server.wait()
            await self._start(port)
            self.restarts += 1

    async def _start(self, port: int) -> None:
        self._servers[port] = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "uvicorn", "tests.sdk.served:app", "--log-level", "warning"),
            *("--port", str(port), "--timeout-keep-alive", str(KEEP_ALIVE_SECONDS)),
            cwd=REPOSITORY,
            env={
                **os.environ,
                "COORDINATOR_ENDPOINTS": self._endpoints,
                "SERVED_PORT": str(port),
                "SERVED_DRAIN": str(DRAIN_SECONDS),
            },
        )
        async for instances in self._client.services.watch(SERVICE):
            if port in {instance.port for instance in instances}:
                return

    async def end(self) -> None:
        """Stop all instances at once."""
        for server in self._servers.values():
            if server.returncode is None:
                server.send_signal(signal.SIGKILL)
                await server.wait()


async def deploy_cluster(cluster: ClusterProcess) -> None:
    """Stop and start the members, the leader last."""
    leader = await leader_of(cluster)
    for member in sorted(cluster.members, key=lambda member: member is leader):
        await asyncio.to_thread(member.stop)
        await start(member)
        await leader_of(cluster)


@contextlib.asynccontextmanager
async def calling(client: Client) -> AsyncIterator[Callers]:
    """Call the service in the body."""
    callers = Callers(client)
    following = asyncio.create_task(callers.follow())
    while not callers._instances:  # noqa: ASYNC110 - the list comes with the next turn
        await asyncio.sleep(0.01)
    calling = asyncio.create_task(callers.call())
    try:
        yield callers
    finally:
        for task in (calling, following):
            task.cancel()
        await asyncio.wait([calling, following])


async def deploys(scratch: Path, rounds: int = ROUNDS, together: bool = True) -> dict[str, Any]:
    """Deploy the service and the cluster under load, at the same time or one after the other."""
    async with (
        running(scratch / "cluster") as cluster,
        Client(*cluster.urls, connect_timeout=START_SECONDS) as client,
    ):
        fleet = Fleet(cluster, client)
        try:
            await fleet.begin()
            began = time.monotonic()
            async with calling(client) as callers:
                for _ in range(rounds):
                    if together:
                        await asyncio.gather(fleet.deploy(), deploy_cluster(cluster))
                    else:
                        await fleet.deploy()
                        await deploy_cluster(cluster)
            seconds = time.monotonic() - began
        finally:
            await fleet.end()
    return {
        "requests_answered": callers.answered,
        "requests_per_s": round(callers.answered / seconds, 1),
        "requests_failed": callers.failed,
        "instances_restarted": fleet.restarts,
        "members_restarted": rounds * len(cluster.members),
        "passed": not callers.failed,
    }
