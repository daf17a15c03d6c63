"""The HTTP/2 server and its gRPC streams. An input is a read size, and frames from a client."""

import contextlib
import gzip
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import hpack

from coordinator.compat.etcd_v3.call_metrics import ClientBytes
from coordinator.compat.etcd_v3.calls import Call, CallHandler
from coordinator.compat.etcd_v3.server import http2, services
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import Message, encoded
from coordinator.net.grpc.frames import DATA, END_HEADERS, END_STREAM, HEADERS, frame
from tests.fuzz import Parse, harness

PUT = b"\x0a\x01k\x12\x05value"
WATCH = b"\x0a\x03\x0a\x01k"


def _head(method: str, *extra: tuple[str, str]) -> bytes:
    headers = [(":method", "POST"), (":scheme", "http"), (":path", f"/etcdserverpb.{method}")]
    headers += [("content-type", "application/grpc"), *extra]
    return hpack.Encoder().encode(headers, huffman=False)


def _message(payload: bytes, is_compressed: bool = False) -> bytes:
    return bytes([is_compressed]) + len(payload).to_bytes(4, "big") + payload


_PUT = _head("KV/Put", ("grpc-timeout", "5S"), ("token", "abc"), ("content-length", "15"))
_STREAMS = [
    frame(HEADERS, END_HEADERS, 1, _PUT) + frame(DATA, END_STREAM, 1, _message(PUT)),
    frame(HEADERS, frames.PADDED | frames.HAS_PRIORITY, 3, b"\1" + bytes(5) + _PUT[:9] + b"\0")
    + frame(frames.CONTINUATION, END_HEADERS, 3, _PUT[9:])
    + frame(DATA, frames.PADDED, 3, b"\2" + _message(PUT)[:7] + b"\0\0")
    + frame(DATA, END_STREAM, 3, _message(PUT)[7:]),
    frame(HEADERS, END_HEADERS, 1, _head("KV/Put", ("grpc-encoding", "gzip")))
    + frame(DATA, END_STREAM, 1, _message(gzip.compress(PUT, mtime=0), True)),
    frames.settings_frame({frames.INITIAL_WINDOW_SIZE: 3, frames.HEADER_TABLE_SIZE: 0})
    + frame(HEADERS, END_HEADERS, 1, _head("Watch/Watch", ("hasleader", "true")))
    + frame(DATA, 0, 1, _message(WATCH) * 2)
    + frames.window_update(1, 9)
    + frames.window_update(0, 9)
    + frame(HEADERS, END_HEADERS | END_STREAM, 1, b"\0\1a\1b")
    + frames.reset(1, frames.H2Error.CANCEL),
    frame(HEADERS, END_HEADERS, 1, _head("KV/None", ("origin", "http://localhost")))
    + frame(frames.PING, 0, 0, bytes(8))
    + frame(frames.PRIORITY, 0, 1, bytes(5))
    + frames.goaway(0, frames.H2Error.NO_ERROR),
]
SEEDS = [bytes([size]) + frames.settings_frame({}) + s for s in _STREAMS for size in (0, 7)]
FAULTS: dict[str, bytes] = {}


class _Echo(CallHandler):
    def __init__(self, call: Call) -> None:
        self._call = call

    def received(self, message: Message) -> None:
        self._call.send(encoded(message))

    def half_closed(self) -> None:
        self._call.finish()


def _echo(call: Call, message: Message) -> None:
    call.reply(encoded(message))


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    async def parse(data: bytes) -> bool:
        """The server writes whole frames, and holds nothing after the connection has ended."""
        transport: Any = harness.Transport()
        slot = serving.connection_slots.admit("127.0.0.1", transport)
        assert slot is not None, "connection slots have leaked"
        connection: Any = connect(set(), ("127.0.0.1", 1), slot)
        connection.connection_made(transport)
        try:
            await harness.feed(connection, transport, frames.PREFACE + data[1:], sum(data[:1]))
        finally:
            connection.connection_lost(None)
        assert (connection.held_bytes, connection.queued_bytes) == (0, 0)
        at, written, is_accepted = 0, transport.written, not transport.is_closed
        while at < len(written):
            is_accepted &= written[at + 3] != frames.GOAWAY
            at += 9 + int.from_bytes(written[at : at + 3], "big")
        assert at == len(written)
        return is_accepted

    with harness.new_loop() as loop, harness.member(loop, folder) as serving:
        backups: Any = None
        echoing = {
            path: replace(served, unary=_echo)
            if served.unary is not None
            else replace(served, open_handler=_Echo)
            for path, served in services(serving, backups).items()
        }
        connect = http2(serving, echoing, ClientBytes())
        with harness.checked(loop, parse) as run:
            yield run
