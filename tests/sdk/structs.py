"""Values for the structs of the contract, made from their types."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from importlib import import_module
from pkgutil import iter_modules
from random import Random
from typing import Any

from hypothesis import strategies as st
from msgspec import Struct, inspect

from coordinator_sdk import protocol

_WITHOUT_MESSAGES = {"codec", "frames", "requests", "shapes"}
EDGES = [0, 1, -1, 127, 128, -32, -33, 255, 256, 65_535, 65_536, 1 << 32, (1 << 63) - 1, -(1 << 63)]
"""Numbers beside which an encoding changes its form."""
LETTERS = 'aZ0 \0\x1f"\\/\x7fé\u2028\ufeff\uffff\U0010ffff'


def every_struct() -> list[type[Struct]]:
    """Every struct of the contract that can travel on its own."""
    names = {module.name for module in iter_modules(protocol.__path__)} - _WITHOUT_MESSAGES
    modules = [import_module(f"{protocol.__name__}.{name}") for name in names]
    found = {
        kind
        for module in modules
        for kind in vars(module).values()
        if isinstance(kind, type) and issubclass(kind, Struct) and kind is not Struct
    }
    return sorted(found, key=lambda kind: (kind.__module__, kind.__name__))


def value_of(info: inspect.Type, random: Random, depth: int = 2) -> Any:
    """Make some value of a type."""
    match info:
        case inspect.Metadata():
            if (info.extra or {}).get("id"):
                return random.choice(
                    [*(edge for edge in EDGES if edge >= 0), random.getrandbits(63)]
                )
            return value_of(info.type, random, depth)
        case inspect.IntType():
            return random.choice([*EDGES, random.getrandbits(64) - (1 << 63)])
        case inspect.BoolType():
            return random.random() < 0.5
        case inspect.StrType():
            return "".join(random.choices(LETTERS, k=random.randint(0, 8)))
        case inspect.BytesType():
            return random.randbytes(random.randint(0, 8))
        case inspect.NoneType():
            return None
        case inspect.ListType():
            count = random.randint(0, 3) if depth > 0 else 0
            return [value_of(info.item_type, random, depth - 1) for _ in range(count)]
        case inspect.DictType():
            return {
                value_of(info.key_type, random): value_of(info.value_type, random, depth - 1)
                for _ in range(random.randint(0, 2))
            }
        case inspect.UnionType():
            return value_of(random.choice(info.types), random, depth)
        case inspect.StructType():
            return struct_value(info.cls, random, depth)
    raise NotImplementedError(info)


@cache
def _fields(kind: type[Struct]) -> Sequence[inspect.Field]:
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    return info.fields


def struct_value(kind: type[Struct], random: Random, depth: int = 2) -> Any:
    """Make an instance of a struct, with some value in each field."""
    return kind(**{part.name: value_of(part.type, random, depth) for part in _fields(kind)})


def struct_values(kind: type[Struct]) -> st.SearchStrategy[Any]:
    """Instances of a struct, for hypothesis."""
    return st.integers(0, (1 << 32) - 1).map(lambda seed: struct_value(kind, Random(seed)))
