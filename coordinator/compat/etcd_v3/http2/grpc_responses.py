"""Build the HTTP/2 header blocks and frames of gRPC responses. Pure.

We never add a header to the HPACK table, so a block means the same on every connection, and the
blocks of a successful call are encoded only once. A client that allows a smaller table than the
default must be told once, with `NO_TABLE`, that ours has size zero.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from coordinator.compat.etcd_v3.http2.compression import ENCODINGS
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import varint
from coordinator.net.grpc.codes import Code

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.errors import StatusError


def literal(name: bytes, value: bytes) -> bytes:
    """Encode a header without adding it to the compression table."""
    assert len(name) < 127, "a longer name needs another encoding"
    return b"\x00" + bytes((len(name),)) + name + _length(value) + value


def _length(value: bytes) -> bytes:
    size = len(value)
    return bytes((size,)) if size < 127 else b"\x7f" + varint(size - 127)


NO_TABLE = b"\x20"
"""An HPACK table size update to zero; goes at the start of a header block."""
STATUS_200 = b"\x88"  # Entry 8 of HPACK's static table.
_CONTENT_TYPE = literal(b"content-type", b"application/grpc")
ACCEPT = literal(b"grpc-accept-encoding", b",".join(ENCODINGS))
HEADERS = STATUS_200 + _CONTENT_TYPE
OK = literal(b"grpc-status", b"0") + literal(b"grpc-message", b"")

DATA = bytes((frames.DATA, 0))
"""The type and flags of a DATA frame."""

# The length, type and flags of the two header frames of a successful call.
_HEADERS_START = frames.frame(frames.HEADERS, frames.END_HEADERS, 0, HEADERS)[:5]
_OK_START = frames.frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, 0, OK)[:5]
_before_message = struct.Struct(f"!5sL{len(HEADERS)}sLxLxL").pack
_after_message = struct.Struct(f"!5sL{len(OK)}s").pack


def whole_response(stream: int, message: bytes) -> bytes:
    """Encode the three frames of a successful unary call whose message fits into one frame."""
    size = len(message)
    # After the DATA frame's length, its type, its flags and the message's compression flag are 0.
    start = _before_message(_HEADERS_START, stream, HEADERS, (size + 5) << 8, stream, size)
    return start + message + _after_message(_OK_START, stream, OK)


def percent_encoded(message: str) -> bytes:
    """Percent-encode a status message for a header."""
    return b"".join(
        bytes((byte,)) if 0x20 <= byte <= 0x7E and byte != 0x25 else b"%%%02X" % byte
        for byte in message.encode(errors="replace")
    )


def trailers(error: StatusError) -> bytes:
    """Encode the trailers for the status of a failed call."""
    block = literal(b"grpc-status", b"%d" % error.code) + literal(
        b"grpc-message", percent_encoded(error.message[:4096])
    )
    # The cause may be an unsupported encoding, so list the supported ones.
    return block + ACCEPT if error.code is Code.UNIMPLEMENTED else block
