"""A TCP proxy in front of one loopback port, which injects faults into its connections.

It does not interpret the bytes, so it works for any protocol and for TLS. To cut the link between
two particular members, use `tests.support.proxy`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Self
from urllib.parse import urlsplit

from tests.support.listeners import close_listener

HOST = "127.0.0.1"
CHUNK_BYTES = 65_536


class Proxy:
    """Forwards connections to a server.

    Args:
        target: The server's URL, or a function that returns its port for each new connection.
        port: Where the proxy listens; a free port by default.

    Attributes:
        accepted: How many connections it has accepted.
        swallowed: How many of them it accepted while it was `silent`.
        bytes_left: If set, it calls `cut` once instead of forwarding more than this many bytes.
        bytes_per_second: The bandwidth of each connection in each direction; 0 for no limit.
        loses_answers: Whether it discards what the server sends.
    """

    def __init__(self, target: str | Callable[[], int], port: int = 0) -> None:
        self.port = port
        self.accepted = 0
        self.swallowed = 0
        self.bytes_left: int | None = None
        self.bytes_per_second = 0
        self.loses_answers = False
        self._target = target
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._writers: set[asyncio.StreamWriter] = set()
        self._silenced: set[asyncio.StreamWriter] = set()
        self._is_silent = False
        self._has_accepted = asyncio.Event()
        self._data_passes = asyncio.Event()
        self._is_reachable = asyncio.Event()
        self.thaw()

    @property
    def url(self) -> str:
        """Its address as an HTTP URL."""
        return f"http://{HOST}:{self.port}"

    @property
    def has_connections(self) -> bool:
        """Whether any connection is open."""
        return any(not writer.is_closing() for writer in self._writers)

    async def start(self) -> None:
        """Accept connections. After `close`, it listens at the same port again."""
        self._has_accepted.clear()
        self._server = await asyncio.start_server(self._accept, HOST, self.port)
        self.port = self._server.sockets[0].getsockname()[1]

    async def wait_for_client(self) -> None:
        """Wait until a client has connected since the last `start`."""
        await self._has_accepted.wait()

    async def close(self) -> None:
        """Break all connections, and refuse new ones."""
        server, self._server = self._server, None
        if server is not None:
            await close_listener(server)
        self.thaw()
        while self._tasks:
            self.cut()
            await asyncio.wait(self._tasks)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    # ------------------------------------------------------------ faults

    def cut(self) -> None:
        """Break the open connections. New ones work."""
        for writer in list(self._writers):
            writer.transport.abort()

    def freeze(self) -> None:
        """Hold back all data until `thaw`. Connections can still begin and end."""
        self._data_passes.clear()

    def partition(self) -> None:
        """Hold back all data until `thaw`, and also the beginning and end of each connection."""
        self.freeze()
        self._is_reachable.clear()

    def thaw(self) -> None:
        """Deliver what was held back, and forward again."""
        self._data_passes.set()
        self._is_reachable.set()

    @contextmanager
    def silent(self) -> Iterator[None]:
        """Discard the data of every connection that is open during the block, even afterwards."""
        self._is_silent = True
        self._silenced |= self._writers
        try:
            yield
        finally:
            self._is_silent = False

    # ------------------------------------------------------------ forwarding

    def _accept(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.accepted += 1
        self._has_accepted.set()
        self._track(client)
        if self._is_silent:
            self.swallowed += 1
            self._silenced.add(client)
        task = asyncio.create_task(self._carry(requests, client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _track(self, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        if not writer.is_closing():
            # `drain` then empties the buffer, so the end of a connection never overtakes its data.
            writer.transport.set_write_buffer_limits(0)

    async def _carry(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        writers = [client]
        try:
            await self._is_reachable.wait()
            port = self._target() if callable(self._target) else urlsplit(self._target).port
            with suppress(OSError):
                answers, server = await asyncio.open_connection(HOST, port)
                writers.append(server)
                self._track(server)
                await asyncio.gather(
                    self._pump(requests, server, client), self._pump(answers, client, client)
                )
        finally:  # Also if the server refuses, or a dead server would look like a silent one.
            for writer in writers:
                writer.transport.abort()
                self._writers.discard(writer)
                self._silenced.discard(writer)

    async def _pump(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, client: asyncio.StreamWriter
    ) -> None:
        with suppress(OSError):
            while data := await source.read(CHUNK_BYTES):
                await self._data_passes.wait()
                self._count(data)
                if sink.is_closing():
                    break
                if client in self._silenced or (sink is client and self.loses_answers):
                    continue
                sink.write(data)
                await sink.drain()
                if self.bytes_per_second:
                    await asyncio.sleep(len(data) / self.bytes_per_second)
        await self._is_reachable.wait()
        sink.transport.abort()

    def _count(self, data: bytes) -> None:
        if self.bytes_left is not None:
            self.bytes_left -= len(data)
            if self.bytes_left < 0:
                self.bytes_left = None
                self.cut()
