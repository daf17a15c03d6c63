"""Complete members on the simulator's machines, in virtual time and without real I/O."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from coordinator.node.node import Node
from coordinator.wire.command import FORMAT
from tests.simulation.clock import NothingLeft, VirtualLoop
from tests.simulation.cluster import Cluster, Host
from tests.support.waiting import until

STEP_SECONDS = 0.05
LIMIT_SECONDS = 120.0
"""The timeout for a condition, in virtual seconds."""


class VirtualCluster:
    """A running cluster that has a leader.

    Attributes:
        cluster: The members' machines, and the network between them.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    @property
    def hosts(self) -> list[Host]:
        """The machines, by name."""
        return self.cluster.hosts

    def node(self, number: int) -> Node:
        """Return the member with this zero-based index."""
        node = self.hosts[number].node
        assert node is not None, f"{self.hosts[number].name} is down"
        return node

    def leader(self) -> Node:
        """Return the leader."""
        leading = self.cluster.leader
        assert leading is not None
        assert leading.node is not None
        return leading.node

    def followers(self) -> list[Node]:
        """Return the followers."""
        nodes = [host.node for host in self.hosts if host.node is not None]
        return [node for node in nodes if node is not self.leader()]

    async def until(self, holds: Callable[[], Any]) -> None:
        """Wait until a condition holds."""
        await until(holds, interval=STEP_SECONDS, deadline=LIMIT_SECONDS)

    async def start(self, format: int = FORMAT) -> None:
        """Start all members, and wait until they serve at a format."""
        for host in self.hosts:
            host.reads_format = format
            host.boot()
        await self.until(lambda: all(host.is_serving for host in self.hosts))
        nodes = [self.node(number) for number in range(len(self.hosts))]
        await self.until(lambda: all(node.machine.format == format for node in nodes))


Scene = Callable[[VirtualCluster], Coroutine[Any, Any, None]]


def play(scene: Scene, size: int = 3, format: int = FORMAT) -> None:
    """Start a cluster, and run a scenario on it; an older format needs `two_releases`."""
    loop = VirtualLoop()
    asyncio.set_event_loop(loop)
    cluster = Cluster(loop, random.Random(7), size)
    members = VirtualCluster(cluster)

    async def whole() -> None:
        await members.start(format)
        await scene(members)

    try:
        loop.run_until_complete(whole())
        assert cluster.complaints == []
    finally:
        for life in cluster.lives:
            life.bury()
        tasks = asyncio.all_tasks(loop)
        for task in tasks:
            task.cancel()
        with suppress(NothingLeft):
            loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        asyncio.set_event_loop(None)
        loop.close()
        cluster.let_go()
