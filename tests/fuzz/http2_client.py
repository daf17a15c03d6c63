"""The etcd engine's gRPC client. An input is a read size, and frames from a server."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hpack

from coordinator.engines.etcd.grpc_client import CallFailed, GrpcConnection
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from coordinator.net.grpc.frames import DATA, END_HEADERS, END_STREAM, HEADERS, frame
from tests.fuzz import Parse, harness

CALLS = {"/etcdserverpb.KV/Range": True, "/etcdserverpb.Watch/Watch": False}
"""The calls on streams 1 and 3, and whether they are unary."""

_SETTINGS = frames.settings_frame({frames.INITIAL_WINDOW_SIZE: 9, frames.MAX_FRAME_SIZE: 20_000})
_RESPONSE = b"\0\0\0\0\4\x0a\2\x18\7"


def _trailers(stream: int, status: str) -> bytes:
    headers = [("grpc-status", status), ("grpc-message", "a%20b")]
    block = hpack.Encoder().encode(headers, huffman=False)
    return frame(HEADERS, END_HEADERS | END_STREAM, stream, block)


_STREAMS = [
    frame(HEADERS, END_HEADERS, 1, b"\x88") + frame(DATA, 0, 1, _RESPONSE) + _trailers(1, "0"),
    frame(HEADERS, 0, 3, b"\x88")
    + frame(frames.CONTINUATION, END_HEADERS, 3, b"\0\1a\1b")
    + frame(DATA, frames.PADDED, 3, b"\1" + _RESPONSE * 2 + b"\0")
    + _trailers(3, "14"),
    frame(frames.PING, 0, 0, bytes(8))
    + frames.window_update(0, 5)
    + frames.window_update(3, 5)
    + frames.reset(1, frames.H2Error.CANCEL)
    + frames.goaway(3, frames.H2Error.NO_ERROR, "bye"),
]
SEEDS = [bytes([size]) + _SETTINGS + stream for stream in _STREAMS for size in (0, 5)]
FAULTS = {
    "a response that is not protobuf": b"\0" + _SETTINGS + frame(DATA, 0, 1, b"\0\0\0\0\1\xff"),
    "a status with more digits than int() takes": b"\0" + _SETTINGS + _trailers(1, "1" * 5000),
}


async def parse(data: bytes) -> bool:
    """Every call ends with its responses or with `CallFailed`."""
    transport: Any = harness.Transport()
    connection = GrpcConnection("127.0.0.1:1")
    connection.connection_made(transport)
    calls = [
        connection.begin(path, METHODS[path].request(), is_unary=is_unary)
        for path, is_unary in CALLS.items()
    ]
    await harness.feed(connection, transport, data[1:], sum(data[:1]))
    connection.connection_lost(None)
    for call in calls:
        with contextlib.suppress(CallFailed):
            while await call.answer() is not None:
                pass
    return connection.error is None


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    with harness.new_loop() as loop, harness.checked(loop, parse) as run:
        yield run
