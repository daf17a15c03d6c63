"""A TCP proxy between a subscriber and its server, which can go down for a while."""

from __future__ import annotations

import asyncio
import contextlib
import time

from coordinator_sdk.testing import free_port

CHUNK_BYTES = 65_536


class Link:
    """Forwards the connections to `port` while it is open."""

    def __init__(self) -> None:
        self.port = free_port()
        self._target = 0
        self._server: asyncio.Server | None = None
        self._clients: list[asyncio.StreamWriter] = []
        self._accepted = asyncio.Event()

    async def open(self, target: int) -> None:
        """Start to forward connections to a port."""
        self._target = target
        self._accepted.clear()
        self._server = await asyncio.start_server(self._carry, "127.0.0.1", self.port)

    def close(self) -> None:
        """Break all connections, and refuse new ones."""
        if self._server is not None:
            self._server.close()
        while self._clients:
            self._clients.pop().transport.abort()

    async def interrupt(self, seconds: float) -> tuple[float, float]:
        """Go down for a while; return when that ended, and when a client connected again."""
        self.close()
        await asyncio.sleep(seconds)
        await self.open(self._target)
        ended = time.monotonic()
        await self._accepted.wait()
        return ended, time.monotonic()

    async def _carry(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self._clients.append(client)
        self._accepted.set()
        with contextlib.suppress(OSError, asyncio.CancelledError):
            answers, server = await asyncio.open_connection("127.0.0.1", self._target)
            await asyncio.gather(_pump(requests, server), _pump(answers, client))


async def _pump(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError), contextlib.closing(target):
        while (data := await source.read(CHUNK_BYTES)) and not target.is_closing():
            target.write(data)
            await target.drain()
