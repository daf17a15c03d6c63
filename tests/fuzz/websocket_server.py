"""WebSocket frames and messages in the server. An input is a mode, a read size, and content.

Bit 0 of the mode selects JSON instead of MessagePack. With bit 1 the content is one message, which
gets a valid frame; without it, the content is the raw stream after the handshake.
"""

import contextlib
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from msgspec import Struct

from coordinator.server.websocket.connection import WebSocketConnection
from coordinator.server.websocket.handshake import frame_head
from coordinator_sdk.protocol import cluster, kv, locks, topics
from coordinator_sdk.protocol.codec import JSON, MSGPACK
from tests.fuzz import Parse, harness

UPGRADE = (
    "GET /v1/ws HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Protocol: {}\r\n\r\n"
)
CODECS = (MSGPACK, JSON)


def masked(first_byte: int, payload: bytes) -> bytes:
    """Encode a client's frame; the mask is zero, so that mutations of the payload stay local."""
    head = bytearray(frame_head(first_byte, len(payload)))
    head[1] |= 0x80
    return bytes(head) + bytes(4) + payload


def _seeds() -> Iterator[bytes]:
    put = kv.Put(b"key", b"value" * 30, lease=7)
    batches: list[list[Struct]] = [
        [cluster.Hello(agent="né"), kv.Range(b"a", b"b")],
        [put, kv.Txn(success=[kv.Put(b"k", b"v"), kv.Txn(failure=[kv.Delete(b"k")])])],
        [
            locks.LockAcquire("default", "lock", 7, "owner"),
            topics.TopicPublish("default", "topic", b"1"),
        ],
    ]
    for mode, codec in enumerate(CODECS):
        opcode = 2 if codec.binary else 1
        for batch in batches:
            message = codec.encode_requests(1, list(enumerate(batch, 1)), 5)
            yield bytes([mode | 2, 0]) + message
        yield bytes([mode, 9]) + masked(0x80 | opcode, message) * 2
        fragments = masked(opcode, message[:9]) + masked(0x89, b"ping") + masked(0x80, message[9:])
        yield bytes([mode, 0]) + fragments + masked(0x8A, b"")


SEEDS = list(_seeds())
FAULTS: dict[str, bytes] = {}


def _answer(connection: WebSocketConnection, id: int, body: Struct) -> None:
    MSGPACK.encode_value(body)  # A request that was accepted must be fit for the log.
    connection.answer(id, 1, None)


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    async def parse(data: bytes) -> bool:
        """The server answers the requests, or closes the connection."""
        mode, size, content = sum(data[:1]), sum(data[1:2]), data[2:]
        codec = CODECS[mode & 1]
        transport: Any = harness.Transport()
        slot = serving.connection_slots.admit("127.0.0.1", transport)
        assert slot is not None, "connection slots have leaked"
        connection = WebSocketConnection(serving, ("127.0.0.1", 1), slot)
        connection.connection_made(transport)
        try:
            connection.data_received(UPGRADE.format(codec.name).encode())
            assert transport.written.startswith(b"HTTP/1.1 101")
            connection.is_greeted = True  # A greeting would wait for a write to the log.
            stream = masked(0x82 if codec.binary else 0x81, content) if mode & 2 else content
            await harness.feed(connection, transport, stream, size)
            return not transport.is_closed
        finally:
            transport.close()
            connection.connection_lost(None)

    with harness.new_loop() as loop, harness.member(loop, folder) as serving:
        dispatcher: Any = serving.dispatcher
        dispatcher.table = defaultdict(lambda: _answer)
        with harness.checked(loop, parse) as run:
            yield run
