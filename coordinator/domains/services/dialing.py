"""Probes instances over HTTP, HTTPS, TCP and gRPC, within the networks that the operator allows.

A name is resolved first, then the address is checked, and exactly that address is dialled: neither
a name server nor an instance can send the probe elsewhere. Redirects are not followed.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from contextlib import AsyncExitStack
from http.client import responses
from typing import Final
from urllib.parse import unquote_to_bytes

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError

from coordinator.domains.services.networks import Networks, is_ip, unmapped
from coordinator.domains.services.probing import REASON_CHARACTERS
from coordinator.net import lookups
from coordinator.net.probing import (
    NO_ANSWER,
    Streams,
    connected,
    read_output,
    read_status,
    tls_context,
)
from coordinator.wire.addresses import with_port
from coordinator_sdk.protocol.services import GRPC, HTTP, Instance, ProbeOptions

READ_BYTES: Final = 4096
"""The most that is read of a gRPC response, or searched for a reason in an HTTP body."""
OUTPUT_SECONDS: Final = 0.25
"""How long a failed HTTP probe waits for the body; the shortest timeout is twice as long."""
SERVING: Final = b"\x08\x01"
"""The beginning of a `grpc.health.v1.HealthCheckResponse` whose status is SERVING."""


class Dialer:
    """Probes instances.

    Args:
        networks: The networks that probes may dial.
    """

    def __init__(self, networks: Networks) -> None:
        self._networks = networks
        self._contexts: dict[bool, ssl.SSLContext] = {}
        """The TLS contexts, by whether they verify certificates."""

    async def ask(self, instance: Instance, options: ProbeOptions | None = None) -> str:
        """Probe an instance; return why it fails, or an empty string if it passes."""
        probe = instance.probe
        assert probe is not None
        options = options or ProbeOptions()
        try:
            async with AsyncExitStack() as stack:
                streams = await self._connect(stack, instance, options)
                authority = with_port(options.server_name or instance.address, instance.port)
                if probe.kind == HTTP:
                    return await _probe_http(authority, probe.target, options.headers, *streams)
                if probe.kind == GRPC:
                    return await _probe_grpc(authority, probe.target, *streams)
                return ""
        except ProtocolError:
            return f"the response is not valid for {probe.kind} probes"
        except ssl.SSLCertVerificationError as error:
            return f"certificate verification failed: {error.verify_message}"[:REASON_CHARACTERS]
        except ssl.SSLError as error:
            return f"TLS failed: {error.reason or type(error).__name__}"
        except OSError as error:
            number = error.errno or 0  # Resolver errors have negative numbers.
            reason = os.strerror(number) if number > 0 else error.strerror or str(error)
            # A TLS handshake that is cut short raises an error without a text.
            return reason or NO_ANSWER

    async def _connect(
        self, stack: AsyncExitStack, instance: Instance, options: ProbeOptions
    ) -> Streams:
        if options.tls and options.verify not in self._contexts:
            # Loading the trust store reads files.
            self._contexts[options.verify] = await asyncio.to_thread(tls_context, options.verify)
        tls = self._contexts[options.verify] if options.tls else None
        name = options.server_name or instance.address
        addresses = await _addresses(instance)
        for number, address in enumerate(map(unmapped, addresses), 1):
            try:
                if refusal := self._networks.refusal(address):
                    raise PermissionError(refusal)
                return await stack.enter_async_context(connected(address, instance.port, tls, name))
            except OSError:
                if number == len(addresses):
                    raise
        raise OSError(f"{instance.address} does not resolve to an IP address")


async def _addresses(instance: Instance) -> list[str]:
    if is_ip(instance.address):
        return [instance.address]
    return [address for address, _ in await lookups.resolve(instance.address, instance.port)]


async def _probe_http(
    authority: str,
    path: str,
    headers: dict[str, str],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> str:
    """Send a GET request; only a status from 200 to 299 passes."""
    sent = {"host": authority, "user-agent": "coordinator"}
    sent |= {name.lower(): value for name, value in headers.items()}
    lines = f"GET {path} HTTP/1.1", *(f"{name}: {value}" for name, value in sent.items())
    writer.write("\r\n".join((*lines, "connection: close", "", "")).encode())
    status = await read_status(reader)
    if 200 <= status < 300:
        return ""
    output = await read_output(reader, status, asyncio.get_running_loop().time() + OUTPUT_SECONDS)
    # The markup of an error page is no useful reason. The body may also repeat a secret header,
    # and every reader of the service sees the reason.
    is_html = output.headers.get("content-type", "").lower().startswith("text/html")
    text = "" if is_html or headers else _printable(output.body[:READ_BYTES])
    title = f"{status} {responses.get(status, '')}".strip()
    return f"{title}: {text}" if text else title


async def _probe_grpc(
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
    message = b"\x0a" + bytes([len(name)]) + name if name else b""  # Protobuf field 1: service.
    connection.send_data(1, b"\0" + len(message).to_bytes(4, "big") + message, end_stream=True)
    answer: dict[str, str] = {}  # Headers and trailers.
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
    if status == "0" and body[5:].startswith(SERVING):  # After gRPC's 5-byte message prefix.
        return ""
    if status in ("", "0"):
        return "it is not serving" if status else NO_ANSWER
    text = _printable(unquote_to_bytes(answer.get("grpc-message", "")))
    return f"gRPC status {status}" + (f": {text}" if text else "")


def _printable(output: bytes) -> str:
    text = " ".join(output.decode("utf-8", "replace").split())
    return "".join(c if c.isprintable() else "?" for c in text)[:REASON_CHARACTERS]
