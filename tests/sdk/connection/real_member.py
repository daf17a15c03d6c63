"""A member of the simulator in place of the model members, behind its real WebSocket code."""

from __future__ import annotations

import asyncio
import contextvars
import random
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any, TypeVar
from unittest.mock import patch

from coordinator.all_domains import apis
from coordinator.app import build_app
from coordinator.config import Config
from coordinator.node.clients import time_budget
from coordinator.node.clients.untrusted_turns import UntrustedTurns
from coordinator.server.serving import Serving
from coordinator.server.websocket.connection import WebSocketConnection
from coordinator_sdk._connection.websocket import WebSocket
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.tickets import HELD_KINDS
from tests.sdk.connection import slow_members
from tests.simulation.clock import VirtualLoop, current_life
from tests.simulation.cluster import EPOCH_MS, Cluster
from tests.support.virtual import VirtualCluster

URL = "http://127.0.0.1:2379"
"""Only a name: no socket is opened."""
T = TypeVar("T")


class Transport(asyncio.Transport):
    """One end of a connection, which delivers bytes to the other end in order.

    Attributes:
        life: The process at this end.
        is_deaf: Whether everything that is sent to this end is lost.
    """

    peer: Transport
    protocol: Any

    def __init__(self, delay: float) -> None:
        super().__init__()
        self.life = current_life()
        self.is_deaf = False
        self._delay = delay
        self._context = contextvars.copy_context()
        self._loop = asyncio.get_running_loop()
        self._is_closed = False

    def send(self, payload: bytes) -> None:
        """Frame a client's message, which `slow_members.play` passes on whole."""
        _send_message(self.protocol, payload)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self._is_closed:
            self._to_peer(self.peer._receive, bytes(data))

    def _to_peer(self, callback: Callable[..., None], *arguments: bytes) -> None:
        self._loop.call_later(self._delay, callback, *arguments, context=self.peer._context)

    def _receive(self, data: bytes) -> None:
        if not (self._is_closed or self.is_deaf):
            self.protocol.data_received(data)

    def abort(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._loop.call_soon(self.protocol.connection_lost, None, context=self._context)
            self._to_peer(self.peer.abort)

    close = write_eof = abort

    def is_closing(self) -> bool:
        return self._is_closed

    def can_write_eof(self) -> bool:
        return True

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Ignore the limits, as nothing is buffered."""

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        """Keep reading; the member buffers what it cannot serve yet."""

    resume_reading = pause_reading


_send_message = WebSocket.send


class RealMember:
    """A cluster of one member, with its log, state machine, operations and authentication.

    Attributes:
        cluster: The simulator's cluster, which also collects complaints and a trace.
        transports: The clients' ends of all connections.
        unreachable_from: The processes whose connections are refused.
    """

    url = URL

    def __init__(self, cluster: Cluster, served: Collection[str] = HELD_KINDS) -> None:
        self.cluster = cluster
        self.node = cluster.nodes[0]
        # Real processor time would make a seed irreproducible.
        self.node.untrusted_turns = UntrustedTurns(lambda: 0.0)
        domains = [api for api in apis() if api.domain.name in served]
        self.serving: Serving = build_app(self.node, domains).state.serving
        # Monitoring and other domains' leader tasks would take a quarter of a run's time.
        self.node.on_tick[:] = [self.serving.reauthorizer.tick]
        self.transports: list[Transport] = []
        self.unreachable_from: list[object] = []

    async def accept(self, socket: WebSocket) -> None:
        if current_life() in self.unreachable_from:
            raise ConnectionRefusedError
        delay = self.cluster.rng.choice((0.001, 0.01, 0.1))
        near = Transport(delay)
        far = contextvars.Context().run(Transport, delay)
        near.peer, far.peer = far, near
        slot = self.serving.connection_slots.admit("127.0.0.1", far)
        assert slot is not None
        self.transports.append(near)
        near.protocol = socket
        far.protocol = WebSocketConnection(self.serving, ("127.0.0.1", len(self.transports)), slot)
        far.protocol.connection_made(far)
        socket.connection_made(near)
        await socket.opened

    def refusing_writes(self) -> AbstractContextManager[object]:
        """Refuse the clients' changes, as a member on a read-only database does."""
        error = NoSpace("the log is read-only", limit="log")
        return patch.multiple(self.node, open_batch=lambda: False, _refusal_of=lambda *_: error)


def play(
    scene: Callable[[RealMember], Awaitable[T]],
    seed: int,
    served: Collection[str] = HELD_KINDS,
    **settings: Any,
) -> T:
    """Run a scene with one real member that serves some domains, and return its result."""
    clusters: list[Cluster] = []

    async def run(members: list[Any]) -> T:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualLoop)
        random.seed(seed)
        cluster = Cluster(loop, random.Random(seed), size=1)
        clusters.append(cluster)
        (host,) = cluster.hosts
        host.wall_offset_ms = 0
        host.config = replace(
            Config(**settings),
            data_dir="simulated",
            advertise_client_urls=(URL,),
            heartbeat_interval=200,
        )
        with (
            patch.object(time_budget, "perf_counter", loop.time),
            patch.multiple(
                time,
                monotonic=loop.time,
                time=lambda: EPOCH_MS / 1000 + loop.now,
                time_ns=lambda: EPOCH_MS * 10**6 + int(loop.now * 1e9),
            ),
        ):
            try:
                await VirtualCluster(cluster).start()
                members[:] = [RealMember(cluster, served)]
                return await scene(members[0])
            finally:
                for life in cluster.lives:
                    life.bury()

    try:
        result: T = slow_members.play(run)
        return result
    finally:
        for cluster in clusters:
            cluster.let_go()
