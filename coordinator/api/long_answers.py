"""Encode answers with long lists in turns with other requests."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec import Struct

if TYPE_CHECKING:
    from msgspec import Raw

    from coordinator.node.node import Node
    from coordinator_sdk.protocol.codec import ServerCodec

ITEMS_PER_TURN: Final = 1000
"""How many items of a list are encoded in one turn."""


def long_list_of(value: Struct) -> str:
    """Return the name of the field that holds a long list of structs; empty if there is none."""
    for name in value.__struct_fields__:
        items = getattr(value, name)
        if isinstance(items, list) and len(items) > ITEMS_PER_TURN and isinstance(items[0], Struct):
            return name
    return ""


async def encoded_in_turns(node: Node, codec: ServerCodec, value: Struct) -> Struct | Raw:
    """Pre-encode a struct if it has a long list; `Codec.encode_result` takes either form."""
    field = long_list_of(value)
    if not field:
        return value
    items = getattr(value, field)
    parts: list[bytes] = []
    for start in range(0, len(items), ITEMS_PER_TURN):
        parts += codec.encode_items(value, field, items[start : start + ITEMS_PER_TURN])
        await node.turns.next()
    return codec.encode_list(value, field, parts)
