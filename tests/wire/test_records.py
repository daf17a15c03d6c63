"""Records whose struct has gained fields."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from coordinator.wire.records import record_encoder


class Old(Struct, array_like=True):
    """A record as the first release has it."""

    name: str
    size: int = 0


class Grown(Struct, array_like=True):
    """The same with two fields more."""

    name: str
    size: int = 0
    colour: str = ""
    labels: list[str] = []


def test_later_fields_are_stored_only_if_used() -> None:
    """A record without the later fields keeps its bytes; with them it is read as it was."""
    old, grown = record_encoder(Old, 2), record_encoder(Grown, 2)
    assert old(Old("a")) == grown(Grown("a")) == msgspec.msgpack.encode(["a", 0])
    for record in (Grown("a"), Grown("a", 1, "red"), Grown("a", 0, "", ["x"])):
        assert msgspec.msgpack.decode(grown(record), type=Grown) == record
    assert grown(Grown("a", 1, "red")) == msgspec.msgpack.encode(["a", 1, "red"])
