"""A listener without TLS: WebSocket handshakes are queued, and other connections are not."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable
from typing import Any
from unittest.mock import Mock

import pytest
import uvloop

from coordinator.net import listener
from coordinator.net.listener import Listener
from coordinator_sdk.protocol.frames import WEBSOCKET_PATH
from tests.net.tls.listening import HANGING_SECONDS
from tests.support.waiting import until

UPGRADE = f"GET {WEBSOCKET_PATH} HTTP/1.1\r\n".encode()
REQUEST = b"GET /readyz HTTP/1.1\r\n"


class Port:
    """Sends first messages before the listener's loop runs again, and records what is served."""

    def __init__(self, bound: socket.socket, stack: contextlib.ExitStack, **options: Any) -> None:
        self.listener = Listener(bound, None, self.make, handshake_s=HANGING_SECONDS, **options)
        stack.callback(self.listener.close)
        self.transports: list[asyncio.Transport] = []
        self.received: list[bytes] = []
        self.losses: list[Exception | None] = []
        self.made = 0
        self._address = bound.getsockname()
        self._stack = stack

    def send(self, data: bytes) -> socket.socket:
        client = self._stack.enter_context(socket.create_connection(self._address))
        client.sendall(data)
        return client

    def make(self) -> Any:
        self.made += 1
        protocol = Mock(spec=asyncio.Protocol, data_received=self.received.append)
        protocol.connection_made, protocol.connection_lost = self._keep, self.losses.append
        return protocol

    def _keep(self, transport: asyncio.Transport) -> None:
        self.transports.append(transport)
        self._stack.callback(transport.abort)


@contextlib.asynccontextmanager
async def plain_port(**options: Any) -> AsyncIterator[Port]:
    with contextlib.ExitStack() as stack:
        bound = socket.create_server(("127.0.0.1", 0))
        bound.setblocking(False)
        yield Port(bound, stack, **options)
    await asyncio.sleep(0)


@pytest.fixture(params=[asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Callable[[Any], None]:
    """Run a coroutine on each kind of loop."""
    return request.param


@pytest.mark.skipif(not listener._HUNG_UP, reason="only Linux reports that the client has left")
def test_a_websocket_whose_client_has_left_is_not_served(run) -> None:
    """An HTTP client may close its side after the request, and still wait for the response."""

    async def scene() -> None:
        async with plain_port() as port:
            for _ in range(20):
                port.send(UPGRADE + b"left").close()
            port.send(REQUEST).shutdown(socket.SHUT_WR)
            port.send(UPGRADE)
            await until(lambda: UPGRADE in port.received and REQUEST in port.received)
            assert port.made == 2

    run(scene())


def test_other_connections_overtake_waiting_websockets(run, monkeypatch) -> None:
    """That includes a connection that has sent nothing yet."""
    monkeypatch.setattr(listener, "FIRST_PACE", 0.0)

    async def scene() -> None:
        async with plain_port() as port:
            for data in (*[UPGRADE] * 5, b"", REQUEST):
                port.send(data)
            await until(lambda: UPGRADE in port.received and REQUEST in port.received)
            assert port.made == 3

    run(scene())


def test_a_full_queue_evicts_nobody(run) -> None:
    async def scene() -> None:
        async with plain_port(pending_max=2) as port:
            for data in [UPGRADE, UPGRADE, UPGRADE, REQUEST] * 3:
                port.send(data)
            await until(lambda: len(port.received) == 12)

    run(scene())


@pytest.mark.parametrize("data", [UPGRADE, REQUEST], ids=["websocket", "request"])
def test_closing_in_any_turn_leaves_no_connection_half_made(run, data: bytes) -> None:
    """A stopping server would wait in vain for such a connection to end."""

    async def scene() -> None:
        for turns in range(8):
            async with plain_port() as port:
                for _ in range(3):
                    port.send(data)
                for _ in range(turns):
                    await asyncio.sleep(0)
                port.listener.close()
                await port.listener.wait_closed()
                made = port.made
                await asyncio.sleep(0)
                assert [each.is_closing() for each in port.transports] == [False] * made
            assert len(port.losses) == made

    run(scene())
