"""The SDK's WebSocket against the server side of websockets, without a network."""

import logging
from typing import Any
from unittest.mock import Mock

import pytest
from websockets.http11 import Request
from websockets.server import ServerProtocol

from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk._connection.websocket import WebSocket
from coordinator_sdk.errors import ConnectionLost


class Pair:
    """An open connection, and the messages that the SDK has received on it."""

    def __init__(self) -> None:
        self.server = ServerProtocol(logger=logging.Logger("server", logging.ERROR))
        self.messages: list[Any] = []
        endpoint = parse_endpoint("http://127.0.0.1:1")  # It is never dialled.
        self.socket = WebSocket(endpoint, self.messages.append, Mock(), Mock())
        self.transport = Mock(write=self.server.receive_data, is_closing=lambda: False)
        self.socket.connection_made(self.transport)
        (request,) = self.server.events_received()
        assert isinstance(request, Request)
        self.server.send_response(self.server.accept(request))
        self.deliver()

    def deliver(self, read_size: int = 4096) -> None:
        """Pass the server's output to the SDK."""
        data = b"".join(self.server.data_to_send())
        for start in range(0, len(data), read_size):
            self.socket.data_received(data[start : start + read_size])


@pytest.mark.parametrize("read_size", [1, 4096])
async def test_fragments_are_joined_and_pings_are_answered(read_size: int) -> None:
    """Messages arrive whole and in order, however they are split."""
    pair = Pair()
    pair.server.send_binary(b"fir", fin=False)
    pair.server.send_ping(b"")
    pair.server.send_continuation(b"st", fin=True)
    pair.server.send_binary(b"second")
    pair.deliver(read_size)
    assert pair.messages == [b"first", b"second"]
    assert len(pair.server.events_received()) == 1


@pytest.mark.parametrize(
    "frame",
    [b"\x82\x80mask", b"\x82\x7f" + (1 << 40).to_bytes(8), b"\x83\x00", b"\x80\x00", b"\x81\x00"],
    ids=["masked", "too large", "unknown opcode", "stray continuation", "text"],
)
async def test_an_invalid_frame_ends_the_connection_at_once(frame: bytes) -> None:
    """The SDK delivers the earlier messages, and does not wait for the server to disconnect."""
    pair = Pair()
    pair.socket.data_received(b"\x82\x02ok" + frame)
    assert pair.messages == [b"ok"]
    pair.transport.abort.assert_called_once()
    pair.socket.data_received(b"\x82")
    pair.socket.eof_received()
    pair.socket.connection_lost(None)
    assert isinstance(pair.socket.lost.result(), ConnectionLost)


async def test_sending_on_a_closing_connection_is_no_error() -> None:
    """The owner learns of the end from the transport, with the server's reason."""
    pair = Pair()
    pair.server.send_close(1001, "stopping")
    pair.deliver()
    pair.socket.send(b"late")
    pair.transport.abort.assert_not_called()
    pair.socket.eof_received()
    pair.socket.connection_lost(None)
    assert "stopping" in str(pair.socket.lost.result())


async def test_messages_are_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    """An application's debug log gets no frames, which may contain credentials."""
    with caplog.at_level(logging.DEBUG):
        pair = Pair()
        caplog.clear()
        pair.socket.send(b"password")
        pair.server.send_binary(b"token")
        pair.deliver()
    assert pair.messages == [b"token"]
    assert caplog.messages == []
