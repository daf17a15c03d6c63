"""The tests' own listeners leave no connection open."""

import asyncio
import socket
from contextlib import asynccontextmanager, suppress

import pytest

from tests.support.listeners import listening
from tests.support.tcp_proxy import Proxy


async def read_request(reader, writer):
    await reader.readuntil(b"\r\n\r\n")


@asynccontextmanager
async def proxied(serve):
    async with listening(serve) as port, Proxy(lambda: port) as proxy:
        yield proxy.port


@pytest.mark.parametrize("listener", [listening, proxied])
@pytest.mark.parametrize("iterations", range(8))
async def test_closing_a_listener_ends_a_connection_at_any_stage(listener, iterations):
    """Accepting takes several iterations of the loop, and the listener may close in any of them."""
    with socket.socket() as client:
        async with listener(read_request) as port:
            client.connect(("127.0.0.1", port))
            for _ in range(iterations):
                await asyncio.sleep(0)
        client.settimeout(5)
        # A connection that was still in the backlog is reset.
        with suppress(ConnectionResetError):
            assert await asyncio.to_thread(client.recv, 1) == b""
