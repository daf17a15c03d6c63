"""Find the requests of a message, with their ids and operations, without decoding their bodies.

The decoder skips whatever a struct has no field for, and builds nothing from it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta, Raw, Struct

from coordinator.api.admission.untrusted import too_large
from coordinator.server.websocket.pieces import WHOLE_REQUESTS, RawFrame

_Id = Annotated[int, Meta(ge=0, le=(1 << 63) - 1)]
_FIELDS: Final = [(f"request_{number}", Raw, Raw()) for number in range(WHOLE_REQUESTS + 1)]
_FirstRequests: Any = msgspec.defstruct("_FirstRequests", _FIELDS, array_like=True)
"""Unlike a list, this costs the same memory however many requests follow."""


class _Frame(Struct, array_like=True):
    floor: int
    requests: _FirstRequests
    sent_ms: int = 0


class _Body(Struct, array_like=True):
    op: str


class _Positional(Struct, array_like=True):
    id: _Id
    body: _Body


class _Named(Struct):
    id: _Id
    op: str


class _LoneFrame(Struct, array_like=True):
    floor: int
    requests: tuple[_Positional]
    sent_ms: int = 0


_decode_lone_binary: Final = msgspec.msgpack.Decoder(_LoneFrame).decode
_decode_lone_text: Final = msgspec.json.Decoder(_LoneFrame).decode
_decode_lone_named: Final = msgspec.json.Decoder(_Named | tuple[_Named]).decode


def lone_operation(payload: bytes | bytearray, *, is_binary: bool, is_named: bool) -> str:
    """Return the operation of a message with one request; others raise one of `DECODE_ERRORS`."""
    if is_named:
        found: _Named | tuple[_Named] = _decode_lone_named(payload)
        return found.op if isinstance(found, _Named) else found[0].op
    frame = _decode_lone_binary(payload) if is_binary else _decode_lone_text(payload)
    return frame.requests[0].body.op


class Outline:
    """The encoded requests of one message. Malformed data raises one of `DECODE_ERRORS`.

    Attributes:
        requests: Those that have not been taken yet, the last one first.

    Raises:
        RequestTooLarge: The message has too many requests.
    """

    def __init__(self, payload: bytes | bytearray, *, is_binary: bool, is_named: bool) -> None:
        self._encoding: Any = msgspec.msgpack if is_binary else msgspec.json
        self._envelope: tuple[int, int] | None = None
        found: Sequence[Raw]
        if not is_named and len(payload) <= WHOLE_REQUESTS:  # A request has at least one byte.
            small = self._encoding.decode(payload, type=RawFrame)
            self._envelope = small.floor, small.sent_ms
            found = small.requests
        elif not is_named:
            frame = self._encoding.decode(payload, type=_Frame)
            self._envelope = frame.floor, frame.sent_ms
            found = msgspec.structs.astuple(frame.requests)
        elif payload.lstrip().startswith(b"["):
            found = msgspec.structs.astuple(self._encoding.decode(payload, type=_FirstRequests))
        else:
            found = (Raw(payload),)
        self.requests: list[Raw] = list(takewhile(len, found))[::-1]
        if len(self.requests) > WHOLE_REQUESTS:
            what = "a message from a visitor or before a login"
            raise too_large(what, WHOLE_REQUESTS, "requests")

    def head(self) -> tuple[int, str]:
        """Return the id and the operation of the next request."""
        if self._envelope is None:
            named = self._encoding.decode(self.requests[-1], type=_Named)
            return named.id, named.op
        positional = self._encoding.decode(self.requests[-1], type=_Positional)
        return positional.id, positional.body.op

    def take(self, count: int) -> bytes:
        """Remove the next requests, and return a message that has only them."""
        taken = [self.requests.pop() for _ in range(count)]
        if self._envelope is None:
            return bytes(taken[0] if count == 1 else self._encoding.encode(taken))
        floor, sent_ms = self._envelope
        return bytes(self._encoding.encode((floor, taken, sent_ms)))
