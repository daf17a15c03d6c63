"""A client that is still reading one large message over TLS is neither slow nor silent."""

import asyncio
import json
import socket
from contextlib import asynccontextmanager

import pytest
from websockets.client import ClientProtocol
from websockets.uri import parse_uri

from coordinator.all_domains import apis
from coordinator_sdk import TLS, Client
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from tests.support import production
from tests.support.member import running
from tests.support.waiting import PATIENCE_SECONDS, until

pytestmark = pytest.mark.medium

SOCKET_BYTES = 16_384
STEP_BYTES = 110_000
"""This is more than the sockets buffer, so the member must have sent a part of each step."""
TICKS = 5
"""A silent client is closed at the third one."""


class Page:
    """A blocking WebSocket, which reads nothing ahead of the test and answers no ping."""

    def __init__(self, port):
        link = socket.socket()
        link.settimeout(PATIENCE_SECONDS)
        link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SOCKET_BYTES)
        link.connect(("127.0.0.1", port))
        self.link = production.client_context().wrap_socket(link, server_hostname="127.0.0.1")
        self.received = bytearray()
        uri = parse_uri(f"wss://127.0.0.1:{port}/v1/ws")
        core = ClientProtocol(uri, subprotocols=[SUBPROTOCOL_NAMED])
        self.link.sendall(core.connect().serialize())
        self.read_until(lambda data: b"\r\n\r\n" in data)
        core.receive_data(self.received)
        for id, op in enumerate(("topics.listen", "topics.subscribe"), 1):
            core.send_text(json.dumps({"id": id, "op": op, "params": {"pattern": "a"}}).encode())
        self.link.sendall(b"".join(core.data_to_send()))
        self.read_until(lambda data: b'"id":2' in data)

    def read_until(self, is_enough):
        while not is_enough(self.received):
            data = self.link.recv(SOCKET_BYTES)
            assert data
            self.received += data

    def read_step(self):
        size = len(self.received) + STEP_BYTES
        self.read_until(lambda data: len(data) >= size)


@asynccontextmanager
async def large_message_in_flight(folder):
    """Yield a page, the member's connection to it, and another client."""
    settings = {name: production.settings()[name] for name in ("cert_file", "key_file")}
    settings["listen_client_urls"] = ("https://127.0.0.1:0",)
    async with running(folder, domains=apis(), **settings) as member:
        page = await asyncio.to_thread(Page, member.port)
        (connection,) = member.serving.websockets
        link = connection.transport.get_extra_info("socket")
        link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SOCKET_BYTES)
        tls = TLS(ca=production.certificate("ca"))
        with page.link:
            async with Client(f"https://127.0.0.1:{member.port}", tls=tls) as client:
                await client.topics.publish("a", "x" * 900_000)
                await until(connection.transport.get_write_buffer_size)
                yield page, connection, client


def tick(connection):
    connection._timer.cancel()
    connection._tick()


async def test_a_signal_waits_behind_the_message(tmp_path):
    async with large_message_in_flight(tmp_path) as (page, _, client):
        await client.topics.signal("a", "typing")
        await asyncio.to_thread(page.read_until, lambda data: b"typing" in data)


async def test_reading_the_message_counts_as_a_sign_of_life(tmp_path):
    async with large_message_in_flight(tmp_path) as (page, connection, _):
        for _ in range(TICKS):
            await asyncio.to_thread(page.read_step)
            tick(connection)
        assert not connection._is_closing


async def test_a_client_that_reads_nothing_is_closed(tmp_path):
    async with large_message_in_flight(tmp_path) as (_, connection, _):
        for _ in range(2 * TICKS):  # Bytes that were in flight can still count as progress.
            if not connection._is_closing:
                tick(connection)
        assert connection._is_closing
