"""Split a message of very many requests, so that it can be decoded over several turns."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec import Raw, Struct

from coordinator_sdk.protocol.codec import DECODE_ERRORS

WHOLE_BYTES: Final = 16_384
"""A message up to this size need not be split."""
WHOLE_REQUESTS: Final = 1024
"""A message with up to this many requests is not split; the SDKs send no more."""
PIECE_REQUESTS: Final = 128


class RawFrame(Struct, array_like=True):
    """A positional message whose requests are still encoded."""

    floor: int
    requests: list[Raw]
    sent_ms: int = 0


def split(payload: bytes | bytearray, *, is_binary: bool, is_named: bool) -> list[bytes]:
    """Return messages that together mean the same; none if it has few requests, or is malformed."""
    encoding: Any = msgspec.msgpack if is_binary else msgspec.json
    try:
        whole = encoding.decode(payload, type=list[Raw] if is_named else RawFrame)
    except DECODE_ERRORS:
        return []
    requests = whole if is_named else whole.requests
    if len(requests) <= WHOLE_REQUESTS:
        return []
    pieces = [requests[at : at + PIECE_REQUESTS] for at in range(0, len(requests), PIECE_REQUESTS)]
    if is_named:
        return list(map(encoding.encode, pieces))
    return [encoding.encode((whole.floor, piece, whole.sent_ms)) for piece in pieces]
