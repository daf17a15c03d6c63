"""Real clients and a cluster of real members, in virtual time."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from coordinator.api.domain_api import DomainApi
from coordinator.app import build_app
from coordinator.config import Config
from coordinator.node.clients import time_budget
from coordinator.server.websocket.connection import WebSocketConnection
from coordinator_sdk import Client
from coordinator_sdk._connection import standby
from coordinator_sdk._connection.websocket import WebSocket
from tests.sdk.connection import slow_members
from tests.sdk.connection.real_member import Transport
from tests.simulation.clock import VirtualLoop
from tests.simulation.cluster import Cluster, Host
from tests.support.virtual import VirtualCluster

PEER_DELAY_SECONDS = 0.04
CLIENT_DELAY_SECONDS = 0.001


class Member:
    """A simulated member whose client connections pause together with it.

    Attributes:
        reports: The reports that have reached this member.
    """

    def __init__(self, host: Host, domains: Sequence[DomainApi]) -> None:
        assert host.node is not None
        self.host = host
        self.node = host.node
        self.url = host.config.advertise_client_urls[0]
        self.reports: list[list[int]] = []
        self.node.cluster.silence_reports.listeners[self] = self.reports.append
        self._serving = build_app(self.node, domains).state.serving
        self.node.on_tick.clear()  # Monitoring would only slow the test down.

    async def accept(self, socket: WebSocket) -> None:
        assert self.host.life is not None
        near = Transport(CLIENT_DELAY_SECONDS)
        near.protocol = socket
        await self.host.life.start(self._serve(near))
        socket.connection_made(near)
        await socket.opened

    async def _serve(self, near: Transport) -> None:
        far = Transport(CLIENT_DELAY_SECONDS)
        near.peer, far.peer = far, near
        slot = self._serving.connection_slots.admit("127.0.0.1", far)
        far.protocol = WebSocketConnection(self._serving, ("127.0.0.1", 1), slot)
        far.protocol.connection_made(far)


def play(
    scene: Callable[[list[Member]], Awaitable[None]],
    size: int = 3,
    domains: Sequence[DomainApi] = (),
) -> None:
    """Run a scene with members that have the default timeouts; the first one leads."""
    clusters: list[Cluster] = []

    async def run(members: list[Any]) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualLoop)
        with patch.object(Cluster, "_latency", lambda *_: PEER_DELAY_SECONDS):
            cluster = Cluster(loop, random.Random(1), size=size)
        clusters.append(cluster)
        for port, host in enumerate(cluster.hosts, 1):
            host.config = replace(
                host.config,
                advertise_client_urls=(f"http://127.0.0.1:{port}",),  # No socket is opened.
                heartbeat_interval=Config().heartbeat_interval,
                election_timeout=Config().election_timeout,
            )
        try:
            await VirtualCluster(cluster).start()
            hosts = sorted(cluster.hosts, key=lambda host: not host.is_leading)
            members[:] = [Member(host, domains) for host in hosts]
            with patch.object(time_budget, "perf_counter", loop.time):
                await scene(members)
            assert cluster.complaints == []
        finally:
            for life in cluster.lives:
                life.bury()

    try:
        slow_members.play(run)
    finally:
        for cluster in clusters:
            cluster.let_go()


async def connect(member: Member, spare: Member) -> Client:
    """Return a client of a member, once it has a standby at another."""
    client = await Client(member.url, spare.url, spread="none").connect()
    await asyncio.sleep(standby.FIRST_SECONDS[1] + 1)
    assert client._connection.standby.endpoint is not None
    assert client._connection.standby.endpoint.url == spare.url
    return client
