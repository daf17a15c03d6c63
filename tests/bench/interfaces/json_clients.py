"""The interfaces that speak JSON: the WebSocket, HTTP and the TypeScript client."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from subprocess import PIPE
from typing import Any
from urllib.parse import urlsplit

from websockets.asyncio.client import connect

from coordinator.api.admission.settings import Limits
from coordinator.api.http.targets import path_names
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from tests.bench.interfaces.interface import Interface, repeated, tag_of
from tests.leaks.front_ends import _error, _result, http_request, params_of
from tests.support import nodejs, production
from tests.support.named import NamedSocket
from tests.support.raw_clients import Raw

LINE_BYTES_MAX = 64 << 20


class _Json(Interface):
    """An interface whose answers have either a result or an error."""

    def encode(self, request: Any) -> Any:
        return tag_of(request), params_of(request)

    def decode(self, request: Any, answer: Any) -> Any:
        if "error" in answer:
            raise _error(request, answer["error"])
        return _result(request, answer.get("result"))


class JsonSocket(_Json):
    """The WebSocket subprotocol with named fields."""

    name = "WebSocket"

    async def connect(self, count: int) -> None:
        url = f"{self.target.url.replace('https', 'wss')}/v1/ws"
        options: dict[str, Any] = {"ssl": production.client_context(), "proxy": None}
        options |= {"subprotocols": [SUBPROTOCOL_NAMED], "max_size": None, "compression": None}

        async def logged_in() -> NamedSocket:
            socket = NamedSocket(await self.stack.enter_async_context(connect(url, **options)))
            await socket.call("auth.reauthenticate", {"token": self.target.token})
            return socket

        self._sockets = await repeated(logged_in, count)
        self._streams: list[tuple[NamedSocket, int]] = []

    async def call(self, encoded: Any) -> Any:
        self._sockets[0].unread.clear()  # Nobody reads the changes of tickets.
        return await self._sockets[0].ask(*encoded)

    async def open(self, encoded: Any) -> None:
        for socket in self._sockets:
            answer = await socket.ask(*encoded)
            assert answer["type"] == "result", answer
            self._streams.append((socket, answer["id"]))

    async def receive(self, marker: str) -> None:
        for socket, _ in self._streams:
            text = ""
            while marker not in text:
                json.loads(text := await socket.inner.recv(decode=True))

    async def close_streams(self) -> None:
        while self._streams:
            socket, id = self._streams.pop()
            await socket.call("stream.cancel", {"stream": id})


class Http(_Json):
    """HTTP/1.1 on connections that stay open, and server-sent events."""

    name = "HTTP"
    readers_max = Limits().http_streams_per_user

    async def connect(self, count: int) -> None:
        self._count = count
        self._connections = list[Raw]()
        self.stack.callback(self._disconnect)
        await self.close_streams()

    def _disconnect(self) -> None:
        while self._connections:
            writer = self._connections.pop().writer
            writer.close()
            writer.transport.abort()

    def obstacle(self, tag: str) -> str:
        return "" if tag in self.target.routes else "It has no route."

    def encode(self, request: Any) -> Any:
        route, params = self.target.routes[tag_of(request)], params_of(request)
        if not hasattr(request, "topic"):  # OpenAPI has one name for the parameters of like paths.
            route = route.replace("{topic}", "{pattern}")
        defaults = {name: getattr(request, name) for name in path_names(route)}
        return http_request(route, defaults | params, self.target.token, prefix="")

    async def call(self, encoded: Any) -> Any:
        connection = self._connections[0]
        connection.send(encoded)
        answer = await connection.answer()
        if "transfer-encoding" in answer.headers:
            answer.body = await _read_chunks(connection.reader)
        plain = json.loads(answer.body or "null")
        return plain if answer.status >= 400 else {"result": plain}

    async def open(self, encoded: Any) -> None:
        for connection in self._connections:
            connection.send(encoded)
            answer = await connection.answer()
            assert answer.status == 200, answer.body

    async def receive(self, marker: str) -> None:
        for connection in self._connections:
            line = b""
            while marker.encode() not in line:
                if (line := await connection.reader.readuntil()).startswith(b"data:"):
                    json.loads(line.removeprefix(b"data:"))

    async def close_streams(self) -> None:
        """Replace the connections, because only hanging up ends a stream."""
        self._disconnect()
        self._connections = await repeated(self._connect, self._count)

    async def _connect(self) -> Raw:
        address, context = urlsplit(self.target.url), production.client_context()
        ends = await asyncio.open_connection(
            address.hostname, address.port, ssl=context, limit=LINE_BYTES_MAX
        )
        connection = Raw(*ends)
        await connection.request("GET", "/livez")  # The member has then finished its handshake.
        return connection


async def _read_chunks(reader: asyncio.StreamReader) -> bytes:
    chunks = []
    while size := int(await reader.readline(), 16):
        chunks.append((await reader.readexactly(size + 2))[:-2])
    await reader.readline()
    return b"".join(chunks)


class TypeScript(_Json):
    """The TypeScript client in Node, which measures itself; see ``client.mjs``."""

    name = "TypeScript"

    async def connect(self, count: int) -> None:
        self._seconds = 0.0
        self._node = await asyncio.create_subprocess_exec(
            nodejs.node(),
            Path(__file__).with_name("client.mjs"),
            stdin=PIPE,
            stdout=PIPE,
            env=nodejs.environment() | {"NODE_EXTRA_CA_CERTS": production.certificate("ca")},
            limit=LINE_BYTES_MAX,
        )
        self.stack.push_async_callback(self._node.wait)
        self.stack.callback(self._node.kill)
        await self._must("connect", self.target.url, self.target.token, count)

    async def _ask(self, *command: Any) -> Any:
        assert self._node.stdin is not None
        assert self._node.stdout is not None
        self._node.stdin.write(json.dumps(command).encode() + b"\n")
        answer = json.loads(await self._node.stdout.readline())
        self._seconds += answer["cpu_us"] / 1e6
        return answer

    async def _must(self, *command: Any) -> None:
        answer = await self._ask(*command)
        assert "error" not in answer, answer

    async def call(self, encoded: Any) -> Any:
        return await self._ask("call", *encoded)

    async def open(self, encoded: Any) -> None:
        await self._must("open", *encoded)

    async def receive(self, marker: str) -> None:
        await self._must("receive", marker)

    async def close_streams(self) -> None:
        await self._must("closeStreams")

    def client_seconds(self) -> float:
        return self._seconds
