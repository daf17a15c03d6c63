"""A real member that runs in the test's process and serves clients on a free port."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from websockets.asyncio.client import connect

from coordinator.api.admission.settings import Limits
from coordinator.api.domain_api import DomainApi
from coordinator.app import build_app
from coordinator.compat.etcd_apis import add_etcd_apis
from coordinator.config import Config
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.clients.connected_clients import GOODBYE_MS
from coordinator.node.node import Node
from coordinator.server.server import Server, listen, listen_for_probes
from coordinator.server.serving import Serving
from coordinator_sdk.protocol.codec import MSGPACK, Codec
from tests.support import production
from tests.support.raw_clients import Answer, Raw, Socket
from tests.support.small_segments import SmallSegments
from tests.support.waiting import until


class Running:
    """A running in-process member.

    Attributes:
        port: The member's first client port on 127.0.0.1.
        ports: All its client ports.
        node: The member.
        serving: What its connections share.
        server: What accepts connections.
        task: The server's run.
        app: The application.
        token: The token that `ask` and `web_socket` present; empty for none.
    """

    def __init__(
        self, port: int, node: Node, server: Server, task: asyncio.Task[None], app: Any
    ) -> None:
        self.port = port
        self.ports = [port]
        self.node = node
        self.server = server
        self.task = task
        self.app = app
        self.serving: Serving = app.state.serving
        self.token = ""

    @property
    def url(self) -> str:
        """The member's first client URL."""
        return production.url(self.port)

    async def prepare(self) -> None:
        """Enable authentication and scrape the metrics, if the production profile is chosen."""
        if production.is_chosen:
            self.token = await asyncio.to_thread(
                production.prepare, self.url, with_login=production.has_login
            )

    def _credential(self) -> list[tuple[str, str]]:
        return [("authorization", f"Bearer {self.token}")] if self.token else []

    async def quiet_index(self) -> int:
        """Commit the disconnections of earlier clients now, and return the last log index.

        Otherwise, that entry would be appended seconds later, while a test compares log indexes.
        """
        clients = self.node.connected_clients
        await until(lambda: not clients._is_reporting)
        now_ms = self.node.replica.now_ms
        clients.tick(now_ms)
        clients.tick(now_ms + GOODBYE_MS)
        await until(lambda: not clients._is_reporting)
        return self.node.status().index

    @contextlib.asynccontextmanager
    async def raw(self) -> AsyncIterator[Raw]:
        """Open a raw TCP connection."""
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.port, ssl=production.context()
        )
        try:
            yield Raw(reader, writer)
        finally:
            writer.close()
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                await writer.wait_closed()

    async def request(
        self,
        method: str,
        target: str,
        body: bytes | dict[str, Any] = b"",
        headers: Sequence[tuple[str, str]] = (),
    ) -> Answer:
        """Make one HTTP request on a connection of its own."""
        async with self.raw() as raw:
            return await raw.request(method, target, body, [*self._credential(), *headers])

    @contextlib.asynccontextmanager
    async def web_socket(
        self, codec: Codec = MSGPACK, *, greet: bool = True, **options: Any
    ) -> AsyncIterator[Socket]:
        """Open a WebSocket, and send the greeting."""
        url = f"{self.url.replace('http', 'ws')}/v1/ws"
        options.setdefault("ssl", production.context())
        options.setdefault("additional_headers", self._credential())
        options.setdefault("subprotocols", [codec.name])
        async with connect(
            url, compression=None, max_size=None, ping_interval=None, **options
        ) as inner:
            connected = Socket(inner, codec)
            if greet:
                await connected.greet()
            yield connected


@contextlib.asynccontextmanager
async def running(
    folder: Path,
    *,
    limits: Limits | None = None,
    domains: Sequence[DomainApi] = (),
    **settings: Any,
) -> AsyncIterator[Running]:
    """Run a member in a folder, with limits and settings of the test's choice."""
    for name in ("listen_client_urls", "advertise_client_urls", "listen_peer_urls"):
        settings.setdefault(name, (production.url(0),))
    if production.is_chosen:
        settings = production.settings() | settings
    config = Config(data_dir=str(folder), **settings)
    sockets = listen(config)
    node = Node(config, [domain.domain for domain in domains], RaftEngine(), SmallSegments())
    await node.start()
    app = build_app(node, domains, limits)
    add_etcd_apis(app)
    probe_sockets = listen_for_probes(config)
    server = Server(app, app.state.serving, sockets, probe_sockets)
    await server.startup()
    port = sockets[0][0].getsockname()[1]
    task = asyncio.ensure_future(server.until_stopped())
    try:
        started = Running(port, node, server, task, app)
        started.ports = [one.getsockname()[1] for one, _ in (*sockets, *probe_sockets)]
        await started.prepare()
        yield started
    finally:
        server.stop()
        await task
        for one, _ in sockets:
            one.close()
        await node.stop()


def few(**changes: Any) -> Limits:
    """Return the default limits with some changes."""
    return replace(Limits(), **changes)
