"""Asks instances over HTTP, TCP and gRPC whether they work, where the operator allows it.

A name is resolved first, then the address is checked, and that address is dialled: nothing that a
name server or an instance says leads anywhere else. Redirects are answers like others.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from http.client import responses
from ipaddress import ip_address
from typing import Final
from urllib.parse import unquote_to_bytes

import httptools
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError

from coordinator.domains.services.networks import Networks, host_and_port, unmapped
from coordinator.domains.services.probing import REASON_CHARACTERS
from coordinator_sdk.protocol.services import GRPC, HTTP, Instance, Probe

READ_BYTES: Final = 4096
"""Of an answer, at the most."""
NAMES_AT_ONCE: Final = 8
"""Name servers that don't answer hold up other names, and nothing else."""
SERVING: Final = b"\x08\x01"
"""The beginning of a `grpc.health.v1.HealthCheckResponse` whose status is SERVING."""

Resolve = Callable[[str, int], Awaitable[list[str]]]
"""Gives the addresses of a name."""


class Dialer:
    """Asks instances whether they work.

    Args:
        networks: Where it may dial.
        resolve: Gives the addresses of a name; the system does unless given.
    """

    def __init__(self, networks: Networks, resolve: Resolve | None = None) -> None:
        self._networks = networks
        self._resolve = resolve or self._ask_system
        self._threads: ThreadPoolExecutor | None = None

    async def ask(self, instance: Instance) -> str:
        """Ask an instance; returns why it does not work, or nothing if it does."""
        assert instance.probe is not None
        try:
            async with self._connected(instance) as (reader, writer):
                return await _answer(instance, instance.probe, reader, writer)
        except (ProtocolError, httptools.HttpParserError):
            return f"the answer is not {instance.probe.kind}"
        except OSError as error:
            number = error.errno or 0  # Those of name servers are negative.
            return os.strerror(number) if number > 0 else error.strerror or str(error)

    @asynccontextmanager
    async def _connected(
        self, instance: Instance
    ) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
        failure: OSError = OSError(f"{instance.address} has no address")
        for resolved in await self._addresses(instance):
            address = unmapped(resolved)
            if refusal := self._networks.refusal(address):
                failure = PermissionError(refusal)
                continue
            try:
                reader, writer = await asyncio.open_connection(address, instance.port)
            except OSError as error:
                failure = error
                continue
            try:
                if writer.get_extra_info("sockname") == writer.get_extra_info("peername"):
                    # A closed port of the own host may be given to the caller itself.
                    raise ConnectionRefusedError("Connection refused")
                yield reader, writer
            finally:
                writer.transport.abort()
            return
        raise failure

    async def _addresses(self, instance: Instance) -> list[str]:
        try:
            return [str(ip_address(instance.address))]
        except ValueError:
            return await self._resolve(instance.address, instance.port)

    async def _ask_system(self, name: str, port: int) -> list[str]:
        if self._threads is None:
            self._threads = ThreadPoolExecutor(NAMES_AT_ONCE, "probed-names")
        places = await asyncio.get_running_loop().run_in_executor(
            self._threads, lambda: socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)
        )
        return [str(place[0]) for *_, place in places]


async def _answer(
    instance: Instance, probe: Probe, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> str:
    authority = host_and_port(instance.address, instance.port)
    if probe.kind == HTTP:
        return await _ask_http(authority, probe.target, reader, writer)
    if probe.kind == GRPC:
        return await _ask_grpc(authority, probe.target, reader, writer)
    return ""


class _Response:
    """What `httptools` finds in an answer."""

    def __init__(self) -> None:
        self.parser = httptools.HttpResponseParser(self)
        self.status = 0
        self.text = b""
        self.is_for_browsers = False
        self.is_whole = False

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"content-type":
            self.is_for_browsers = value.lower().startswith(b"text/html")

    def on_headers_complete(self) -> None:
        self.status = self.parser.get_status_code()

    def on_body(self, part: bytes) -> None:
        if not self.is_for_browsers:  # Nobody wants to read the tags of an error page.
            self.text += part

    def on_message_complete(self) -> None:
        self.is_whole = self.status >= 200  # What comes before the answer does not count.


async def _ask_http(
    authority: str, path: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> str:
    """Ask for a page; only an answer from 200 to 299 passes."""
    lines = f"GET {path} HTTP/1.1", f"host: {authority}", "user-agent: coordinator"
    writer.write("\r\n".join((*lines, "connection: close", "", "")).encode())
    response, read = _Response(), 0
    while not response.is_whole and read < READ_BYTES:
        data = await reader.read(READ_BYTES - read)
        if not data:
            break
        read += len(data)
        response.parser.feed_data(data)
        if 200 <= response.status < 300:
            return ""
    if not response.status:
        return "the connection ended without an answer"
    text = readable(response.text)
    title = f"{response.status} {responses.get(response.status, '')}".strip()
    return f"{title}: {text}" if text else title


async def _ask_grpc(
    authority: str, service: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> str:
    """Call ``grpc.health.v1.Health/Check``."""
    connection = H2Connection(H2Configuration(client_side=True, header_encoding="utf-8"))
    connection.initiate_connection()
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":path": "/grpc.health.v1.Health/Check",
        ":authority": authority,
        "te": "trailers",
        "content-type": "application/grpc",
        "user-agent": "coordinator",
    }
    connection.send_headers(1, list(headers.items()))
    name = service.encode()
    message = b"\x0a" + bytes([len(name)]) + name if name else b""
    connection.send_data(1, b"\0" + len(message).to_bytes(4, "big") + message, end_stream=True)
    answer: dict[str, str] = {}
    body, read, is_over = b"", 0, False
    while not is_over and read < READ_BYTES:
        writer.write(connection.data_to_send())
        data = await reader.read(READ_BYTES)
        read += len(data)
        is_over = not data
        for event in connection.receive_data(data) if data else ():
            if isinstance(event, events.ResponseReceived | events.TrailersReceived):
                answer.update((str(name), str(value)) for name, value in event.headers)
            elif isinstance(event, events.DataReceived):
                body += event.data
            elif isinstance(
                event, events.StreamEnded | events.StreamReset | events.ConnectionTerminated
            ):
                is_over = True
    status = answer.get("grpc-status", "")
    if status == "0" and body[5:].startswith(SERVING):
        return ""
    if status in ("", "0"):
        return "it is not serving" if status else "the connection ended without an answer"
    text = readable(unquote_to_bytes(answer.get("grpc-message", "")))
    return f"gRPC status {status}" + (f": {text}" if text else "")


def readable(output: bytes) -> str:
    """Show what an instance has said in one line for people."""
    text = " ".join(output.decode("utf-8", "replace").split())
    return "".join(c if c.isprintable() else "?" for c in text)[:REASON_CHARACTERS]
