"""Encode answers with long lists in turns with other requests."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar

from msgspec import Raw, Struct, structs

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.node.node import Node
    from coordinator_sdk.protocol.codec import ListEncoder

StructT = TypeVar("StructT", bound=Struct)

ITEMS_PER_TURN: Final = 1000
"""How many items of a list are encoded in one turn."""


def long_list_of(value: Struct) -> str:
    """Return the name of the field that holds a long list of structs; empty if there is none."""
    for name in value.__struct_fields__:
        items = getattr(value, name)
        if isinstance(items, list) and len(items) > ITEMS_PER_TURN and isinstance(items[0], Struct):
            return name
    return ""


def with_encoded_list(
    codec: ListEncoder, value: StructT, field: str, parts: Sequence[bytes]
) -> StructT:
    """Return a copy of a struct with the parts of `ListEncoder.encode_items` in place of a list."""
    return structs.replace(value, **{field: Raw(codec.join_items(parts))})


async def encoded_in_turns(node: Node, codec: ListEncoder, value: StructT) -> StructT:
    """Encode the long list of a struct, if it has one; only ``codec`` can encode the result."""
    field = long_list_of(value)
    if not field:
        return value
    items = getattr(value, field)
    parts: list[bytes] = []
    for start in range(0, len(items), ITEMS_PER_TURN):
        parts += codec.encode_items(value, field, items[start : start + ITEMS_PER_TURN])
        await node.turns.next()
    return with_encoded_list(codec, value, field, parts)
