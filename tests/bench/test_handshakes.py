"""The subscribers benchmark tells at which stage a handshake was abandoned, and why."""

import asyncio
import contextlib
import ssl
from collections import Counter

import pytest
from websockets.asyncio.server import serve

from coordinator_sdk import TLS, Client
from coordinator_sdk._connection import connection
from coordinator_sdk.errors import ConnectionLost
from tests.bench.subscribers.handshakes import Handshakes, summary
from tests.support.production import certificate

pytestmark = pytest.mark.medium


@pytest.fixture
def dial(monkeypatch):
    """Return a function that starts a counted handshake with a server."""
    monkeypatch.setattr(connection, "WebSocket", connection.WebSocket)  # Restores it afterward.

    def start(server, *, is_urgent):
        port = next(iter(server.sockets)).getsockname()[1]
        link = Client(f"https://127.0.0.1:{port}", tls=TLS(ca=certificate("ca")))._connection
        urgent = link.tls_contexts.context(link.endpoint)
        standby = link.tls_contexts.for_standbys.context(link.endpoint)
        original = urgent.sslobject_class
        handshakes = Handshakes(Counter(), urgent, standby)
        assert issubclass(urgent.sslobject_class, original)
        return handshakes, link.lines.borrow(link.endpoint, 30, is_urgent=is_urgent)

    return start


@pytest.mark.parametrize(
    "reason", ["client timeout", "no longer needed", "closed by the member", "member stopped"]
)
async def test_an_unanswered_handshake_has_one_reason(reason, dial):
    accepted = asyncio.Queue()
    server = await asyncio.start_server(lambda *pair: accepted.put_nowait(pair), "127.0.0.1", 0)
    handshakes, line = dial(server, is_urgent=True)
    reader, writer = await accepted.get()
    with contextlib.closing(server), contextlib.closing(writer):
        await reader.readexactly(1)
        if reason == "member stopped":
            handshakes.restarting_port = line.socket.endpoint.port
        if reason == "client timeout":
            line._dialing.cancel()  # This is what its timeout does.
        elif reason == "no longer needed":
            line.close()
        else:
            writer.close()
        with pytest.raises((OSError, ConnectionLost)):
            await line.opened()
    totals = summary(handshakes.counts)
    assert totals["started"] == totals["abandoned"] == 1
    assert list(totals["causes"]) == [f"urgent, TLS, {reason}"]


async def test_a_close_frame_is_no_answer(dial):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate("server"), certificate("server-key"))
    async with serve(lambda socket: socket.recv(), "127.0.0.1", 0, ssl=context) as server:
        handshakes, line = dial(server, is_urgent=False)
        await line.opened()
        assert await line.greet() is None
    totals = summary(handshakes.counts)
    assert totals["finished"] == 0
    assert list(totals["causes"]) == ["standby, greeting, closed by the member"]
