"""WebSocket frames and messages in the SDK. An input is a mode, a read size, and content.

By the mode, the content is the raw stream after the handshake, one message that gets a valid frame,
or the response to the handshake.
"""

import asyncio
import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
from websockets.utils import accept_key

from coordinator.server.websocket.handshake import frame_head
from coordinator_sdk import Client
from coordinator_sdk._connection.calls import call_for
from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk._connection.websocket import WebSocket
from coordinator_sdk.errors import ConnectionLost, CoordinatorError, NotFound, Stopping
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Header, Part
from tests.fuzz import Parse, harness

STREAM, MESSAGE, HANDSHAKE = range(3)
ENDPOINT = parse_endpoint("http://127.0.0.1:1")
"""It is never dialled."""
ACCEPTED = (
    b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Accept: KEY\r\nSec-WebSocket-Protocol: coordinator.v1.msgpack\r\n\r\n"
)
PENDING: tuple[Any, ...] = (kv.Put(b"k", b"v"), kv.Range(b"k"))
"""The requests with the ids 1 and 2, which wait for their answers."""


def _frame(first_byte: int, payload: bytes) -> bytes:
    return frame_head(first_byte, len(payload)) + payload


def message(*items: bytes) -> bytes:
    """Join items into a server's message."""
    return MSGPACK.join_frame(Header(1, 2, 3, 4), items)


def _seeds() -> Iterator[bytes]:
    result = MSGPACK.encode_result(1, 4, kv.PutResult(4))
    messages = [
        message(result, MSGPACK.encode_failure(2, NotFound("no such key" * 12, key="k"))),
        message(MSGPACK.encode_stream([3], b"\x90")),
        message(MSGPACK.encode_closing(Stopping("bye"), ["http://127.0.0.1:2"])),
        message(*map(msgspec.msgpack.encode, (Part(False, result[:2]), Part(True, result[2:])))),
    ]
    yield from (bytes([MESSAGE, 0]) + content for content in messages)
    yield bytes([STREAM, 7]) + b"".join(_frame(0x82, content) for content in messages)
    fragments = _frame(2, messages[0][:5]) + _frame(0x89, b"ping") + _frame(0x80, messages[0][5:])
    yield bytes([STREAM, 0]) + fragments
    yield bytes([HANDSHAKE, 9]) + ACCEPTED + fragments


SEEDS = list(_seeds())
_MESSAGE = bytes([MESSAGE, 0])
FAULTS = {
    "nested message parts": _MESSAGE
    + message(msgspec.msgpack.encode(Part(True, msgspec.msgpack.encode(Part(True, b""))))),
    "parts that are not an item": _MESSAGE + message(msgspec.msgpack.encode(Part(True, b"\xc1"))),
    **{
        f"an error with the detail {name}": _MESSAGE
        + message(msgspec.msgpack.encode((1, 1, "not_found", "text", {name: 1})))
        for name in ("message", "self")
    },
}


async def parse(data: bytes) -> bool:
    """Answers reach their callers, or the connection ends with `ConnectionLost`."""
    mode, size, content = sum(data[:1]) % 3, sum(data[1:2]), data[2:]
    connection: Any = Client(ENDPOINT.url)._new_connection()
    connection.wake = lambda: None  # It would start to connect.
    answers = [asyncio.get_running_loop().create_future() for _ in PENDING]
    for id, (request, answer) in enumerate(zip(PENDING, answers, strict=True), 1):
        connection.protocol_state._calls[id] = call_for(request, answer)
    errors: list[Exception] = []
    transport: Any = harness.Transport()
    socket = WebSocket(ENDPOINT, connection._on_message, errors.append, lambda: None)
    connection._socket = socket
    socket.connection_made(transport)
    key = accept_key(re.findall(r"Key: (\S+)", transport.written.decode())[0]).encode()
    if mode == HANDSHAKE:
        content = content.replace(b"KEY", key, 1)
    else:
        socket.data_received(ACCEPTED.replace(b"KEY", key))
    stream = _frame(0x82, content) if mode == MESSAGE else content
    await harness.feed(socket, transport, stream, size)
    is_accepted = not transport.is_closed
    if is_accepted:
        socket.eof_received()
    socket.connection_lost(None)
    assert [type(error) for error in errors] == [ConnectionLost], errors
    for answer in answers:
        assert not answer.done() or isinstance(answer.exception(), CoordinatorError | None)
    return is_accepted


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    with harness.new_loop() as loop, harness.checked(loop, parse) as run:
        yield run
