"""The model cluster behind real sockets, with faults on demand."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from websockets.asyncio.server import ServerConnection, serve
from websockets.exceptions import ConnectionClosed

from coordinator_sdk.protocol.frames import SUBPROTOCOL_MSGPACK
from tests.sdk.gate import Gate
from tests.sdk.model import Cluster, ModelConnection
from tests.support import production


class FakeServer:
    """One endpoint of the model cluster.

    Attributes:
        hold: While not set, answers are held back.
        garbage: Bytes to send instead of the next answer.
        mute: Whether to answer nothing at all.
        frames: Number of frames received.
        connections: The open connections.
    """

    def __init__(self, cluster: Cluster, port: int) -> None:
        self.cluster = cluster
        self.url = production.url(port)
        self.port = port
        self.hold = asyncio.Event()
        self.hold.set()
        self.garbage: bytes | str | list[bytes] | None = None
        self.mute = False
        self.frames = 0
        self.members: list[ModelConnection] = []
        self.connections: dict[ServerConnection, ModelConnection] = {}
        self.changed = asyncio.Event()
        self.before: Callable[[ModelConnection, bytes], None] = lambda member, data: None

    async def serve(self, socket: ServerConnection) -> None:
        """Serve one connection."""
        member = ModelConnection(self.cluster)
        self.members.append(member)
        self.connections[socket] = member
        try:
            async for data in socket:
                assert isinstance(data, bytes)
                self.frames += 1
                self.before(member, data)
                items = member.handle(data)
                await self.hold.wait()
                if self.mute:
                    continue
                if self.garbage is not None:
                    garbage, self.garbage = self.garbage, None
                    await socket.send(garbage)
                    continue
                if items:
                    await socket.send(member.frame(items))
                await self.send_pending()
        except ConnectionClosed:
            pass
        finally:
            del self.connections[socket]
            self.changed.set()

    async def send_pending(self) -> None:
        """Send every connection the pending items of its streams."""
        for socket, member in list(self.connections.items()):
            items = member.pump()
            if items:
                try:
                    await socket.send(member.frame(items))
                except ConnectionClosed:
                    continue

    def drop(self) -> None:
        """Cut every connection."""
        for socket in list(self.connections):
            socket.transport.abort()


@asynccontextmanager
async def fake_server(
    cluster: Cluster | None = None,
    port: int = 0,
    context: ssl.SSLContext | None = None,
    *,
    is_plain: bool = False,
) -> AsyncIterator[FakeServer]:
    """Run an endpoint of the model cluster; ``is_plain`` rules out TLS under every profile."""
    fake = FakeServer(cluster or Cluster(), port)
    if production.is_chosen and not is_plain:
        context = context or production.server_context()
    if production.has_login and fake.cluster.gate is None:
        fake.cluster.gate = Gate()
        fake.cluster.gate.passwords[production.USER] = production.PASSWORD
        fake.cluster.gate.life_ms = 3_600_000
    async with serve(
        fake.serve,
        "127.0.0.1",
        port,
        subprotocols=[SUBPROTOCOL_MSGPACK],  # type: ignore[list-item]
        compression=None,
        ssl=context,
        ping_interval=None,
        max_size=None,
        close_timeout=0.1,
    ) as server:
        fake.port = next(iter(server.sockets)).getsockname()[1]
        fake.url = production.url(fake.port)
        if production.is_chosen:
            production.secured_ports.append(fake.port)
        try:
            yield fake
        finally:
            fake.hold.set()
            fake.drop()
