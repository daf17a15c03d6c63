"""Decode positional frames, but count the elements of a large request first."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Raw, Struct, inspect

from coordinator.api.element_counts import check_counts, counted_fields
from coordinator_sdk.errors import CoordinatorError, InvalidRequest
from coordinator_sdk.protocol.codec import DECODE_ERRORS, RequestDecoder

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator_sdk.protocol.codec import Buffer, Codec, DecodedFrame

UNCOUNTED_BYTES: Final = 65_536
"""A request up to this size is quick to decode, whatever it contains."""


class _Frame(Struct, array_like=True):
    floor: int
    requests: list[tuple[int, Raw]]
    sent_ms: int = 0


class CountingDecoder:
    """Refuses the requests that have too many elements, and decodes the others.

    Args:
        kinds: The request types.
        codec: The encoding of the frames.
        ops_max: The limit on the operations of a transaction.
    """

    def __init__(self, kinds: Sequence[type[Struct]], codec: Codec, ops_max: int) -> None:
        self._decode = RequestDecoder(kinds, codec).decode_timed
        self._kinds = {kind.__struct_config__.tag: kind for kind in kinds}
        self._encoding: Any = msgspec.msgpack if codec.binary else msgspec.json
        self._ops_max = ops_max

    def decode_timed(self, data: Buffer | str) -> DecodedFrame:
        """Decode one frame, as `RequestDecoder.decode_timed` does."""
        if len(data) <= UNCOUNTED_BYTES:
            return self._decode(data)
        try:
            frame = self._encoding.decode(data, type=_Frame)
        except DECODE_ERRORS:
            return self._decode(data)
        accepted: list[tuple[int, Raw]] = []
        refused: list[tuple[int, CoordinatorError]] = []
        for id, body in frame.requests:
            if len(body) > UNCOUNTED_BYTES and (error := self._refusal(body)) is not None:
                refused.append((id, error))
            else:
                accepted.append((id, body))
        if refused:
            data = self._encoding.encode((frame.floor, accepted, frame.sent_ms))
        floor, requests, failures, sent_ms = self._decode(data)
        return floor, requests, refused + failures, sent_ms

    def _refusal(self, body: Raw) -> InvalidRequest | None:
        try:
            values = self._encoding.decode(body, type=list[Raw])
            kind = self._kinds[self._encoding.decode(values[0], type=str)]
            check_counts(kind, self._outline(kind, values), self._ops_max)
        except InvalidRequest as error:
            return error.with_traceback(None)
        except (*DECODE_ERRORS, LookupError):
            pass  # The decoder explains what is malformed.
        return None

    def _outline(self, kind: type[Struct], values: list[Raw]) -> dict[str, Any]:
        """Return the lists and maps of a struct by name, with their elements still encoded."""
        if kind.__struct_config__.tag is not None:
            values = values[1:]
        fields = dict(zip(kind.__struct_fields__, values, strict=False))
        outline: dict[str, Any] = {}
        for name, info in counted_fields(kind):
            container = dict[str, Raw] if isinstance(info, inspect.DictType) else list[Raw]
            with suppress(KeyError, msgspec.ValidationError):  # It is omitted, or null.
                outline[name] = self._encoding.decode(fields[name], type=container)
                if isinstance(info, inspect.StructType):
                    outline[name] = self._outline(info.cls, outline[name])
        return outline
