"""Serve DNS over UDP and TCP."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import TYPE_CHECKING, Final

from coordinator.compat.consul_agent.dns.messages import respond
from coordinator.compat.consul_agent.errors import CannotStart

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from coordinator.compat.consul_agent.dns.zone import Zone

CONNECTIONS_MAX: Final = 128
IDLE_SECONDS: Final = 10.0
QUERY_BYTES_MAX: Final = 4096


@contextlib.asynccontextmanager
async def serving(zone: Zone, host: str, port: int) -> AsyncIterator[None]:
    """Answer queries for the duration of the context.

    Raises:
        CannotStart: The address can't be used.
    """
    loop, connections = asyncio.get_running_loop(), _Connections(zone)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with contextlib.ExitStack() as stack:
        try:
            udp = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
            udp.setblocking(False)
            udp.bind((host, port))
            tcp = await asyncio.start_server(connections.serve, host, port)
        except OSError as error:
            problem = f"--dns-listen: cannot listen on {host} port {port}: {error}"
            raise CannotStart(problem) from None
        loop.add_reader(udp, _answer_datagram, zone, udp)
        try:
            yield
        finally:
            loop.remove_reader(udp)
            tcp.close()
            await connections.close()


def _answer_datagram(zone: Zone, udp: socket.socket) -> None:
    with contextlib.suppress(OSError):  # Nothing is queued: the client asks again.
        packet, sender = udp.recvfrom(QUERY_BYTES_MAX)
        if response := respond(zone, packet, is_tcp=False):
            udp.sendto(response, sender)


class _Connections:
    """The TCP connections; at the limit, a new one displaces the oldest."""

    def __init__(self, zone: Zone) -> None:
        self._zone = zone
        self._open: dict[asyncio.StreamWriter, asyncio.Task[None]] = {}

    def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Start answering the queries of a connection."""
        for oldest in list(self._open)[: 1 - CONNECTIONS_MAX]:
            oldest.transport.abort()
        self._open[writer] = asyncio.create_task(self._answer(reader, writer), name="agent-dns")

    async def close(self) -> None:
        """End all connections."""
        for writer in self._open:
            writer.transport.abort()
        await asyncio.gather(*self._open.values())

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with contextlib.suppress(OSError, EOFError):
                while not writer.is_closing():
                    async with asyncio.timeout(IDLE_SECONDS):
                        length = int.from_bytes(await reader.readexactly(2))
                        packet = await reader.readexactly(length)
                        response = respond(self._zone, packet[:QUERY_BYTES_MAX], is_tcp=True)
                        if response is None or writer.is_closing():
                            return
                        writer.write(len(response).to_bytes(2) + response)
                        await writer.drain()
                    await asyncio.sleep(0)  # Pipelined queries must not starve the checks.
        finally:
            del self._open[writer]
            writer.transport.abort()
