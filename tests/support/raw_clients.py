"""Two clients that need no SDK: one sends raw bytes, the other WebSocket frames."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Any

import msgspec
from websockets.asyncio.client import ClientConnection

from coordinator.api.http.routes import decode_json
from coordinator_sdk.protocol.cluster import Hello, HelloResult
from coordinator_sdk.protocol.codec import Codec
from coordinator_sdk.protocol.frames import Closing, Failure, Header, Item, Result, Stream


class Answer:
    """An HTTP response."""

    def __init__(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.status = status
        self.headers = headers
        self.body = body

    @property
    def json(self) -> Any:
        """The body as JSON."""
        return decode_json(self.body)

    @property
    def error(self) -> dict[str, Any]:
        """The error in the body."""
        facts: dict[str, Any] = self.json["error"]
        return facts


class Raw:
    """A TCP connection that sends raw bytes."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    def send(self, data: bytes) -> None:
        """Send bytes."""
        self.writer.write(data)

    async def request(
        self,
        method: str,
        target: str,
        body: bytes | dict[str, Any] = b"",
        headers: Sequence[tuple[str, str]] = (),
    ) -> Answer:
        """Send a request, with a host and a length unless they are given, and read the answer."""
        given = {name.lower() for name, _ in headers}
        lines = [f"{method} {target} HTTP/1.1"]
        if isinstance(body, dict):
            body = msgspec.json.encode(body)
            lines.append("content-type: application/json")
        if "host" not in given:
            lines.append("host: 127.0.0.1")
        if body and not given & {"content-length", "transfer-encoding"}:
            lines.append(f"content-length: {len(body)}")
        lines += [f"{name}: {value}" for name, value in headers]
        self.send("\r\n".join((*lines, "", "")).encode("latin-1") + body)
        return await self.answer(method)

    async def answer(self, method: str = "GET") -> Answer:
        """Read one response."""
        head = await self.reader.readuntil(b"\r\n\r\n")
        lines = head.decode("latin-1").split("\r\n")
        status = int(lines[0].split()[1])
        headers = {}
        for line in lines[1:-2]:
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        body = b""
        if "content-length" in headers and method != "HEAD":
            body = await self.reader.readexactly(int(headers["content-length"]))
        return Answer(status, headers, body)

    async def rest(self) -> bytes:
        """Read until the server closes."""
        with contextlib.suppress(ConnectionError):
            return await self.reader.read()
        return b""


class Socket:
    """A WebSocket client that sends and receives protocol frames."""

    def __init__(self, inner: ClientConnection, codec: Codec) -> None:
        self.inner = inner
        self.codec = codec
        self.next_id = 1
        self.header: Header | None = None
        self._items: list[Item] = []

    async def greet(self, **fields: Any) -> HelloResult:
        """Send the greeting."""
        result = await self.call(Hello(**fields), HelloResult)
        assert isinstance(result, HelloResult)
        return result

    async def send(self, *bodies: msgspec.Struct, floor: int = 0) -> list[int]:
        """Send requests in one message; return their ids."""
        ids = [self.next_id + number for number in range(len(bodies))]
        self.next_id += len(bodies)
        data = self.codec.encode_requests(floor, list(zip(ids, bodies, strict=True)))
        await self.inner.send(data if self.codec.binary else data.decode())
        return ids

    async def item(self) -> Item:
        """Wait for the next item."""
        while not self._items:
            data = await self.inner.recv()
            self.header, self._items = self.codec.decode_frame(data)
            self._items = list(self._items)
        return self._items.pop(0)

    async def answers(self, ids: Sequence[int]) -> dict[int, Result | Failure]:
        """Wait for the answers to some requests; no other item may arrive."""
        found: dict[int, Result | Failure] = {}
        while len(found) < len(ids):
            item = await self.item()
            assert isinstance(item, Result | Failure), item
            found[item.id] = item
        assert sorted(found) == sorted(ids)
        return found

    async def call(self, body: msgspec.Struct, kind: Any = None) -> Any:
        """Send one request; return its result, or the failure."""
        (id,) = await self.send(body)
        answer = (await self.answers([id]))[id]
        if isinstance(answer, Failure):
            return answer
        return self.codec.decode_value(answer.result, kind) if kind is not None else None

    async def stream_item(self, kind: Any) -> Any:
        """Wait for an item of a stream."""
        item = await self.item()
        assert isinstance(item, Stream), item
        return self.codec.decode_value(item.item, kind)

    async def closed(self) -> tuple[int | None, Closing | None]:
        """Wait until the connection closes; return the close code, and any notice."""
        notice = None
        with contextlib.suppress(Exception):
            while True:
                item = await self.item()
                if isinstance(item, Closing):
                    notice = item
        await self.inner.wait_closed()
        return self.inner.close_code, notice
