"""Encode and decode frames, in MessagePack and in JSON.

Pure. A server encodes every item once, and joins the encoded items into a frame. A frame is decoded
in one typed pass, and request by request only if that fails, so that a bad request gets one error
and does not affect the others.

In JSON the arrays are the same; bytes are base64 strings and ids are 16 hexadecimal digits.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, Union

import msgspec
from msgspec import Raw, Struct

from ..errors import CoordinatorError, InvalidRequest, UnknownOperation
from .frames import SUBPROTOCOL_JSON, SUBPROTOCOL_MSGPACK, SUBPROTOCOL_NAMED, Header, Item
from .shapes import INT64_MAX, shape_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

__all__ = ["CODECS", "JSON", "MSGPACK", "Codec", "Request", "RequestDecoder", "ServerCodec"]

T = TypeVar("T")
BodyT = TypeVar("BodyT")
Buffer = bytes | bytearray | memoryview | Raw

DECODE_ERRORS = (msgspec.DecodeError, ValueError, RecursionError)
"""Everything that msgspec raises for input that it cannot decode.

`msgspec.DecodeError` is a `ValueError` only in recent releases of msgspec.
"""

_encode_bodies = msgspec.msgpack.Encoder().encode

_BIG_UINT = re.compile(rb"\xcf[\x80-\xff]").search
"""Finds bytes in a MessagePack frame that may be a number of 2^63 or more."""


class Request(Struct, Generic[BodyT], array_like=True, gc=False):
    """One request of a client's frame."""

    id: int
    body: BodyT


class _Frame(Struct, Generic[BodyT], array_like=True, gc=False):
    floor: int
    requests: list[Request[BodyT]]
    sent_ms: int = 0


class _RawRequest(Struct, array_like=True, gc=False):
    id: int
    body: Raw


class _RawFrame(Struct, array_like=True, gc=False):
    floor: int
    requests: list[_RawRequest]
    sent_ms: int = 0


DecodedFrame = tuple[int, list[Request[Any]], list[tuple[int, CoordinatorError]], int]


class ListEncoder(Protocol):
    """Encodes the list of a struct separately; the struct can then hold it as `Raw`."""

    def encode_items(self, value: Struct, field: str, items: Sequence[Struct]) -> list[bytes]:
        """Encode some items of the list ``field`` of a struct, as parts for `join_items`."""

    def join_items(self, parts: Sequence[bytes]) -> bytes:
        """Make a list of the parts from `encode_items`."""


class ServerCodec(ListEncoder, Protocol):
    """Encodes what a server sends; there is one for each subprotocol."""

    name: str
    """The WebSocket subprotocol."""
    binary: bool
    """Whether frames travel as binary messages; as text otherwise."""

    def encode_result(self, id: int, revision: int, result: Struct | None) -> bytes:
        """Encode the answer to request ``id`` as an item."""

    def encode_failure(self, id: int, error: CoordinatorError) -> bytes:
        """Encode the failure of request ``id``, or the end of stream ``id``, as an item."""

    def encode_value(self, value: Struct) -> bytes:
        """Encode a stream's value once, for any number of `encode_stream` calls."""

    def encode_stream(self, ids: Sequence[int], value: bytes) -> bytes:
        """Encode an item of the streams ``ids`` around an encoded value."""

    def encode_closing(self, error: CoordinatorError, endpoints: Sequence[str] = ()) -> bytes:
        """Encode the notice that the connection is about to be closed, as an item."""

    def join_frame(self, header: Header, items: Sequence[bytes]) -> bytes:
        """Join encoded items into a server's frame."""


class Codec(ServerCodec, Protocol):
    """Encodes and decodes the frames of a positional subprotocol, for both sides."""

    def encode_requests(
        self, floor: int, requests: Iterable[tuple[int, Struct]], sent_ms: int = 0
    ) -> bytes:
        """Encode a client's frame; ``sent_ms`` is left out if it is 0."""

    def decode_frame(self, data: Buffer | str) -> tuple[Header, list[Item]]:
        """Decode a server's frame.

        Raises:
            ValueError: It is not a frame. See `DECODE_ERRORS` for the other types.
        """

    def decode_value(self, data: Buffer, kind: type[T]) -> T:
        """Decode the result or stream value that an item carries.

        Raises:
            ValueError: It does not match ``kind``. See `DECODE_ERRORS` for the other types.
        """


class _Msgpack:
    name = SUBPROTOCOL_MSGPACK
    binary = True

    def __init__(self) -> None:
        self._encode = msgspec.msgpack.Encoder().encode
        self._encode_leniently = msgspec.msgpack.Encoder(enc_hook=str).encode
        self._frames = msgspec.msgpack.Decoder(tuple[Header, list[Item]])
        self._decoders: dict[Any, Any] = {}

    def encode_result(self, id: int, revision: int, result: Struct | None) -> bytes:
        return self._encode((0, id, revision, result))  # 0 to 3 are the tags of `frames.Item`.

    def encode_items(self, value: Struct, field: str, items: Sequence[Struct]) -> list[bytes]:
        return list(map(self._encode, items))

    def join_items(self, parts: Sequence[bytes]) -> bytes:
        return b"".join((_array_header(len(parts)), *parts))

    def encode_failure(self, id: int, error: CoordinatorError) -> bytes:
        return self._encode_leniently((1, id, error.code, error.message, error.details))

    def encode_value(self, value: Struct) -> bytes:
        return self._encode(value)

    def encode_stream(self, ids: Sequence[int], value: bytes) -> bytes:
        return b"\x93\x02" + self._encode(ids) + value  # [2, ids, value]

    def encode_closing(self, error: CoordinatorError, endpoints: Sequence[str] = ()) -> bytes:
        return self._encode((3, error.code, error.message, endpoints))

    def join_frame(self, header: Header, items: Sequence[bytes]) -> bytes:
        return b"".join((b"\x92", self._encode(header), _array_header(len(items)), *items))

    def encode_requests(
        self, floor: int, requests: Iterable[tuple[int, Struct]], sent_ms: int = 0
    ) -> bytes:
        return self._encode((floor, requests, sent_ms) if sent_ms else (floor, requests))

    def decode_frame(self, data: Buffer | str) -> tuple[Header, list[Item]]:
        return self._frames.decode(data)  # type: ignore[arg-type]

    def decode_value(self, data: Buffer, kind: type[T]) -> T:
        decoder = self._decoders.get(kind)
        if decoder is None:
            decoder = self._decoders[kind] = msgspec.msgpack.Decoder(kind)
        value: T = decoder.decode(data)
        return value


def _array_header(count: int) -> bytes:
    """Encode the header of a MessagePack array."""
    if count < 16:
        return bytes((0x90 | count,))
    if count < 65536:
        return b"\xdc" + count.to_bytes(2, "big")
    return b"\xdd" + count.to_bytes(4, "big")


class _Json:
    name = SUBPROTOCOL_JSON
    binary = False

    def __init__(self) -> None:
        self._encode = msgspec.json.Encoder(enc_hook=str).encode
        self._frames = msgspec.json.Decoder(tuple[list[Any], list[_AnyItem]])

    def encode_result(self, id: int, revision: int, result: Struct | None) -> bytes:
        value = b"null" if result is None else self.encode_value(result)
        return b"[0,%d,%d,%b]" % (id, revision, value)

    def encode_items(self, value: Struct, field: str, items: Sequence[Struct]) -> list[bytes]:
        return list(map(self.encode_value, items))

    def join_items(self, parts: Sequence[bytes]) -> bytes:
        return b"[%b]" % b",".join(parts)

    def encode_failure(self, id: int, error: CoordinatorError) -> bytes:
        return self._encode((1, id, error.code, error.message, error.details))

    def encode_value(self, value: Struct) -> bytes:
        shape = shape_of(type(value))
        # No struct with an encoded list has ids outside of it.
        if not shape.has_ids or Raw in map(type, msgspec.structs.astuple(value)):
            return self._encode(value)
        return self._encode(shape.ids_to_json(msgspec.to_builtins(value)))

    def encode_stream(self, ids: Sequence[int], value: bytes) -> bytes:
        return b"[2,%b,%b]" % (self._encode(ids), value)

    def encode_closing(self, error: CoordinatorError, endpoints: Sequence[str] = ()) -> bytes:
        return self._encode((3, error.code, error.message, endpoints))

    def join_frame(self, header: Header, items: Sequence[bytes]) -> bytes:
        return b"[%b,[%b]]" % (self.encode_value(header), b",".join(items))

    def encode_requests(
        self, floor: int, requests: Iterable[tuple[int, Struct]], sent_ms: int = 0
    ) -> bytes:
        parts = (b"[%d,%b]" % (id, self.encode_value(body)) for id, body in requests)
        sent = b",%d" % sent_ms if sent_ms else b""
        return b"[%d,[%b]%b]" % (floor, b",".join(parts), sent)

    def decode_frame(self, data: Buffer | str) -> tuple[Header, list[Item]]:
        header, items = self._frames.decode(data)
        plain = shape_of(Header).ids_from_json(header)
        return msgspec.convert(plain, Header), items

    def decode_value(self, data: Buffer, kind: type[T]) -> T:
        shape = shape_of(kind)
        if not shape.has_ids:
            return msgspec.json.decode(data, type=kind)
        plain = msgspec.json.decode(data)
        return msgspec.convert(shape.ids_from_json(plain), kind)


_AnyItem: Any = Item
MSGPACK: Codec = _Msgpack()
"""For programs: binary messages."""
JSON: Codec = _Json()
"""For browsers and scripts: text messages."""
CODECS: dict[str, Codec] = {MSGPACK.name: MSGPACK, JSON.name: JSON}
"""The codecs by subprotocol, the preferred one first."""


class RequestDecoder:
    """Decodes the frames of clients."""

    def __init__(self, requests: Sequence[type[Struct]], codec: Codec = MSGPACK) -> None:
        """Prepare for a set of operations.

        Args:
            requests: The types of the operations; each has its own tag.
            codec: The encoding of the frames.
        """
        self._bodies: Any = Union[tuple(requests)]  # noqa: UP007 - built at run time
        self._kinds = {str(kind.__struct_config__.tag): kind for kind in requests}
        self._decode_whole: Any = None
        if codec.binary:
            kind: Any = _Frame[self._bodies]  # type: ignore[name-defined]
            self._decode_whole = msgspec.msgpack.Decoder(kind).decode
            self._decode_envelope: Any = msgspec.msgpack.Decoder(_RawFrame).decode
            self._decode_typed: Any = msgspec.msgpack.Decoder(self._bodies).decode
            self._decode_untyped: Any = msgspec.msgpack.Decoder().decode
        else:
            self._decode_envelope = msgspec.json.Decoder(_RawFrame).decode
            self._decode_typed = self._from_json
            self._decode_untyped = msgspec.json.Decoder().decode

    def decode_timed(self, data: Buffer | str) -> DecodedFrame:
        """Decode one frame.

        Args:
            data: The bytes or the text of one WebSocket message.

        Returns:
            The floor (see `frames`); the well-formed requests; the id and error of each malformed
            one; and when the frame was sent, 0 if it does not say.

        Raises:
            InvalidRequest: The frame itself is malformed, so none of its requests can be answered.
        """
        if self._decode_whole is not None and not isinstance(data, str):
            try:
                frame = self._decode_whole(data)
            except DECODE_ERRORS:
                pass
            else:
                if not _BIG_UINT(data) or self._all_fit(frame.floor, frame.requests):
                    return frame.floor, frame.requests, [], frame.sent_ms
        return self._decode_each(data)

    def _all_fit(self, floor: int, requests: list[Request[Any]]) -> bool:
        """Whether all numbers in a frame fit 64 bits, although `_BIG_UINT` has matched."""
        if max([floor, *[request.id for request in requests]]) > INT64_MAX:
            return False
        bodies = [request.body for request in requests]
        # Usually the match is an id followed by an array header; then no body matches.
        return not _BIG_UINT(_encode_bodies(bodies)) or not any(
            shape_of(type(body)).oversized(body) is not None for body in bodies
        )

    def _decode_each(self, data: Buffer | str) -> DecodedFrame:
        requests: list[Request[Any]] = []
        failures: list[tuple[int, CoordinatorError]] = []
        sent_ms = 0
        try:
            frame = self._decode_envelope(data)
        except (*DECODE_ERRORS, TypeError) as error:
            floor, raws = self._salvage(data, error, failures)
        else:
            floor, raws, sent_ms = frame.floor, frame.requests, frame.sent_ms
        ids = [floor, *(raw.id for raw in raws), *(id for id, _ in failures)]
        if any(abs(id) > INT64_MAX for id in ids):
            raise InvalidRequest("floor and request IDs must be 64-bit integers", field="frame")
        for raw in raws:
            body = self._decode_body(raw.body)
            if isinstance(body, CoordinatorError):
                failures.append((raw.id, body))
            else:
                requests.append(Request(raw.id, body))
        return floor, requests, failures, sent_ms

    def _salvage(
        self,
        data: Buffer | str,
        error: Exception,
        failures: list[tuple[int, CoordinatorError]],
    ) -> tuple[int, list[_RawRequest]]:
        """Recover the good requests of a JSON frame that contains invalid strings or numbers."""
        broken = InvalidRequest(
            f"a frame must have the form [floor, [[id, [operation, ...]], ...]]: {error}",
            field="frame",
        )
        if self._decode_whole is not None:  # MessagePack
            raise broken
        if (data[:1] == "{") if isinstance(data, str) else (bytes(data)[:1] == b"{"):
            raise InvalidRequest(
                "a frame must be an array; to send JSON objects, open the WebSocket with the "
                f"subprotocol {SUBPROTOCOL_NAMED}",
                field="frame",
            )
        try:
            floor, plain, *_ = json.loads(data if isinstance(data, str | bytes) else bytes(data))
            pairs = [(id, body) for id, body in plain]
        except (*DECODE_ERRORS, TypeError):
            raise broken from None
        if any(type(number) is not int for number in (floor, *(id for id, _ in pairs))):
            raise broken
        raws: list[_RawRequest] = []
        for id, body in pairs:
            try:
                raws.append(_RawRequest(id, Raw(msgspec.json.encode(body))))
            except DECODE_ERRORS as reason:
                malformed = f"the request is malformed: {reason}"
                failures.append((id, InvalidRequest(malformed, field="request")))
        return floor, raws

    def _decode_body(self, raw: Raw) -> Any:
        try:
            body = self._decode_typed(raw)
            name = shape_of(type(body)).oversized(body)
        except msgspec.ValidationError as error:
            return self._explain(raw, str(error))
        except RecursionError:
            return InvalidRequest("the request is nested too deeply", field="request")
        except DECODE_ERRORS as error:
            return InvalidRequest(f"the request is malformed: {error}", field="request")
        if name is not None:
            return InvalidRequest(f"{name}: must fit in a 64-bit integer", field=name)
        return body

    def _from_json(self, raw: Raw) -> Any:
        plain = msgspec.json.decode(raw)
        tag = plain[0] if isinstance(plain, list) and plain else None
        if not isinstance(tag, str) or tag not in self._kinds:
            raise msgspec.ValidationError("unknown operation")
        kind = self._kinds[tag]
        return msgspec.convert(shape_of(kind).ids_from_json(plain), kind)

    def _explain(self, raw: Raw, message: str) -> CoordinatorError:
        try:
            plain = self._decode_untyped(raw)
        except DECODE_ERRORS:
            return InvalidRequest(f"the request is malformed: {message}", field="request")
        tag = plain[0] if isinstance(plain, list) and plain else None
        if not isinstance(tag, str):
            return InvalidRequest(
                "operation: a request must be an array that starts with the operation name",
                field="operation",
            )
        if tag not in self._kinds:
            return UnknownOperation(f"unknown operation {tag[:80]!r}", operation=tag[:80])
        name, reason = shape_of(self._kinds[tag]).locate(message, plain)
        return InvalidRequest(f"{name or tag}: {reason}", field=name or "request")
