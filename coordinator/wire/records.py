"""Encodes stored records so that adding a field to a struct leaves existing records unchanged."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

if TYPE_CHECKING:
    from collections.abc import Callable

StructT = TypeVar("StructT", bound=msgspec.Struct)


def record_encoder(kind: type[StructT], fields: int) -> Callable[[StructT], bytes]:
    """Return an encoder for a record type.

    Fields added later are left out while they and all fields after them have their defaults. So a
    record that does not use them has the same bytes as in older releases.

    Args:
        kind: The struct, an array.
        fields: How many fields it had in the first release.
    """
    encode = msgspec.msgpack.Encoder().encode
    later = [_default(field) for field in msgspec.structs.fields(kind)[fields:]]
    if not later:
        return encode

    def encode_used(record: StructT) -> bytes:
        values = list(msgspec.structs.astuple(record))
        while len(values) > fields and values[-1] == later[len(values) - fields - 1]:
            values.pop()
        return encode(values)

    return encode_used


def _default(field: msgspec.structs.FieldInfo) -> Any:
    if field.default_factory is not msgspec.NODEFAULT:
        return field.default_factory()
    return field.default
