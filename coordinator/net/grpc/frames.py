"""Encode HTTP/2 frames, and make the checks on them that need no connection state. Pure."""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS = 0, 1, 2, 3, 4
PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 5, 6, 7, 8, 9

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
"""The first bytes that a client sends."""

END_STREAM, ACK, END_HEADERS, PADDED, HAS_PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20

HEADER_TABLE_SIZE, ENABLE_PUSH, MAX_CONCURRENT_STREAMS = 1, 2, 3
INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE, MAX_HEADER_LIST_SIZE = 4, 5, 6

DEFAULT_WINDOW: Final = 65_535
STREAM_WINDOW: Final = 1 << 20
"""Our receive window for each stream."""
WINDOW_MAX: Final = (1 << 31) - 1  # Also masks the reserved bit of stream ids and increments.
FRAME_BYTES_MIN: Final = 16_384  # The default of MAX_FRAME_SIZE, and the lowest it can be set to.
FRAME_BYTES_MAX: Final = (1 << 24) - 1

read_header: Final = struct.Struct("!LBL").unpack_from
"""Read the 9 bytes of a frame header at an offset: ``length << 8 | type``, flags and stream id."""


class H2Error(IntEnum):
    """The error codes of HTTP/2."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    INTERNAL_ERROR = 2
    FLOW_CONTROL_ERROR = 3
    SETTINGS_TIMEOUT = 4
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    CONNECT_ERROR = 10
    ENHANCE_YOUR_CALM = 11


class ConnectionBroken(Exception):
    """An HTTP/2 connection error: the peer violated the protocol, and the connection must end."""

    def __init__(self, code: H2Error, reason: str) -> None:
        super().__init__(reason)
        self.code = code
        self.reason = reason


class StreamBroken(Exception):
    """An HTTP/2 stream error: a request is malformed, and its stream must be reset."""


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Encode a frame."""
    length = len(payload)
    head = struct.pack(">BHBBL", length >> 16, length & 0xFFFF, kind, flags, stream)
    return head + payload


def settings_frame(settings: dict[int, int]) -> bytes:
    """Encode our SETTINGS frame."""
    parts = [struct.pack(">HL", key, value) for key, value in settings.items()]
    return frame(SETTINGS, 0, 0, b"".join(parts))


def window_update(stream: int, amount: int) -> bytes:
    """Encode a WINDOW_UPDATE, which lets the peer send `amount` more bytes."""
    return frame(WINDOW_UPDATE, 0, stream, amount.to_bytes(4, "big"))


def reset(stream: int, code: H2Error) -> bytes:
    """Encode a RST_STREAM, which ends a stream at once."""
    return frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))


def goaway(last_stream: int, code: H2Error, reason: str = "") -> bytes:
    """Encode a GOAWAY, which ends the connection and names the last request served."""
    payload = struct.pack(">LL", last_stream, code) + reason.encode()[:200]
    return frame(GOAWAY, 0, 0, payload)


def read_settings(payload: bytes) -> dict[int, int]:
    """Decode a SETTINGS frame; a later value replaces an earlier one.

    Raises:
        ConnectionBroken: A value is not allowed.
    """
    if len(payload) % 6:
        raise ConnectionBroken(H2Error.FRAME_SIZE_ERROR, "SETTINGS has an invalid length")
    settings: dict[int, int] = {}
    for key, value in struct.iter_unpack(">HL", payload):
        if key == ENABLE_PUSH and value > 1:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "ENABLE_PUSH must be 0 or 1")
        if key == INITIAL_WINDOW_SIZE and value > WINDOW_MAX:
            raise ConnectionBroken(H2Error.FLOW_CONTROL_ERROR, "INITIAL_WINDOW_SIZE is too large")
        if key == MAX_FRAME_SIZE and not FRAME_BYTES_MIN <= value <= FRAME_BYTES_MAX:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "MAX_FRAME_SIZE is out of range")
        settings[key] = value
    return settings


def without_padding(flags: int, payload: bytes) -> bytes:
    """Remove the padding from the payload of a DATA or HEADERS frame.

    Raises:
        ConnectionBroken: The padding is longer than the payload.
    """
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "the padding is longer than the frame")
    return payload[1 : len(payload) - payload[0]]


def header_block(flags: int, stream: int, payload: bytes) -> bytes:
    """Extract the header block from the payload of a HEADERS frame.

    Raises:
        ConnectionBroken: The payload is too short, or the stream depends on itself.
    """
    payload = without_padding(flags, payload)
    if flags & HAS_PRIORITY:
        if len(payload) < 5:
            raise ConnectionBroken(
                H2Error.FRAME_SIZE_ERROR, "HEADERS is too short for its priority"
            )
        if int.from_bytes(payload[:4], "big") & WINDOW_MAX == stream:
            raise ConnectionBroken(H2Error.PROTOCOL_ERROR, "a stream depends on itself")
        payload = payload[5:]
    return payload
