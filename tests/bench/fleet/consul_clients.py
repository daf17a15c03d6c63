"""One process of a fleet of Consul clients.

The HTTP client is minimal, so that it takes less of the shared cores than Coordinator's SDK does.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from typing import Any

import msgspec

from tests.bench.fleet.discovery import WATCHED, DiscoveryShare
from tests.drill.fleet.commands import serve

_LENGTH = re.compile(rb"\r\nContent-Length: (\d+)")
_INDEX = re.compile(rb"\r\nX-Consul-Index: (\d+)")


class _Service(msgspec.Struct, rename="pascal"):
    port: int


class _Entry(msgspec.Struct, rename="pascal"):
    service: _Service


_ENTRIES = msgspec.json.Decoder(list[_Entry])


class Connection:
    """An HTTP/1.1 connection to one server."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, token: str
    ) -> None:
        self._reader, self._writer, self._token = reader, writer, token

    async def request(self, method: str, path: str, body: bytes = b"") -> tuple[bytes, bytes]:
        """Return the head and the body of a successful response."""
        head = (
            f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {self._token}\r\n"
            f"Content-Length: {len(body)}\r\n\r\n"
        )
        self._writer.write(head.encode() + body)
        answer, content = await self._reader.readuntil(b"\r\n\r\n"), b""
        if length := _LENGTH.search(answer):
            content = await self._reader.readexactly(int(length[1]))
        else:
            while size := int(await self._reader.readline(), 16):
                content += (await self._reader.readexactly(size + 2))[:-2]
            await self._reader.readline()
        assert answer.startswith(b"HTTP/1.1 200"), answer + content
        return answer, content

    def close(self) -> None:
        self._writer.close()


class ConsulShare(DiscoveryShare):
    """Clients that are spread evenly over the servers, and write to the catalog directly."""

    def __init__(self, index: int, processes: int, ports: list[int], ca: str, token: str) -> None:
        super().__init__(index, processes)
        self._ports, self._token = ports, token
        self._context = ssl.create_default_context(cafile=ca)
        self._connections: dict[int, Connection] = {}

    async def _connect(self, number: int) -> Connection:
        port = self._ports[number % len(self._ports)]
        streams = await asyncio.open_connection("127.0.0.1", port, ssl=self._context)
        return Connection(*streams, self._token)

    async def add(self, number: int) -> None:
        """Do nothing: a client connects when it first writes, and again for each watch."""

    async def put_instance(self, caller: int, service: str, instance: str, port: int) -> None:
        if caller not in self._connections:
            self._connections[caller] = await self._connect(caller)
        body: dict[str, Any] = {
            "Node": f"node{caller}",
            "Address": "10.0.0.1",
            "SkipNodeUpdate": True,
            "Service": {"ID": instance, "Service": service, "Address": "10.0.0.1", "Port": port},
        }
        connection = self._connections[caller]
        await connection.request("PUT", "/v1/catalog/register", msgspec.json.encode(body))

    async def follow(self, number: int, mode: str, ready: asyncio.Event) -> None:
        connection, index, last = await self._connect(number), 0, 0
        try:
            while True:
                path = f"/v1/health/service/{WATCHED}?{mode}&index={index}"
                head, content = await connection.request("GET", path)
                found = _INDEX.search(head)
                assert found is not None
                index = int(found[1])
                port = max((entry.service.port for entry in _ENTRIES.decode(content)), default=0)
                if port > last:
                    last = port
                    self.saw(port)
                ready.set()
        finally:
            connection.close()


if __name__ == "__main__":
    serve(ConsulShare)
