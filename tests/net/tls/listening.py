"""A TLS listener with its own certificate authority."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from coordinator.net.listener import Listener
from coordinator.net.tls.credentials import TlsCredentials
from coordinator.net.tls.issuing import CLIENT
from tests.net.tls.authority import Authority

HANGING_SECONDS = 10
"""Only ends a test that hangs."""


class Echo(asyncio.Protocol):
    """Sends back what comes."""

    def __init__(self, made: list[Echo]) -> None:
        made.append(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.transport.write(data)  # type: ignore[attr-defined]


class ListeningPort:
    """A listener, and the connections that it has received.

    Attributes:
        made: The protocols of those who came in.
        warnings: The warnings about those who did not.
    """

    def __init__(self, authority: Authority, name: str, **options: Any) -> None:
        self.authority = authority
        self.files = authority.issue("server")
        port = authority.port(name, self.files, alpn=("http/1.1", "h2"))
        self.credentials = TlsCredentials(port)
        self.made: list[Echo] = []
        self.warnings: list[str] = []
        self.options: dict[str, Any] = {"handshake_s": HANGING_SECONDS, **options}

    async def start(self) -> None:
        bound = socket.create_server(("127.0.0.1", 0))
        bound.setblocking(False)
        self.port = bound.getsockname()[1]
        self.listener = Listener(
            bound,
            self.credentials,
            lambda: Echo(self.made),
            plain=b"plain answer",
            refuse=lambda reason: f"refused: {reason}".encode(),
            warn=self.warnings.append,
            **self.options,
        )

    def context(self, *purposes: Any, name: str = "alice") -> ssl.SSLContext:
        """Make the context of a client with a certificate."""
        context = ssl.create_default_context(cafile=self.authority.file)
        context.load_cert_chain(*self.authority.issue(name, purposes or [CLIENT]))
        return context

    async def dial(
        self, context: ssl.SSLContext | None
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", self.port, ssl=context)


@asynccontextmanager
async def listening(
    folder: Path, name: str = "client", **options: Any
) -> AsyncIterator[ListeningPort]:
    made = ListeningPort(Authority(folder), name, **options)
    await made.start()
    try:
        async with asyncio.timeout(HANGING_SECONDS):
            yield made
    finally:
        made.listener.close()
        for one in made.made:
            one.transport.abort()  # type: ignore[attr-defined]
        await asyncio.sleep(0)
