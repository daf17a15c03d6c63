"""Copies and compares object graphs, so that the search needs no help from a core."""

from __future__ import annotations

import enum
import functools
import random
import types
from collections import deque
from collections.abc import Hashable, Iterable
from typing import Any, TypeVar

import msgspec

from tests.raft.checker.adapter import Limits, Status, Write
from tests.raft.checker.model import Disk, Log, Record, State

T = TypeVar("T")

_SHARED = (
    *(int, float, str, bytes, type(None), enum.Enum, frozenset, range),
    *(type, types.FunctionType, types.BuiltinFunctionType),
    random.Random,  # The search uses a generator without state.
    *(Disk, Log, Record, State, Limits, Status, Write),
)
_MISSING = object()


class _SharedKinds(dict[type, bool]):
    def __missing__(self, kind: type) -> bool:
        self[kind] = issubclass(kind, _SHARED)
        return self[kind]


_is_shared = _SharedKinds()


@functools.cache
def _slots(kind: type) -> tuple[str, ...]:
    return tuple(name for base in kind.__mro__ for name in vars(base).get("__slots__", ()))


def _attributes(value: Any) -> list[tuple[str, Any]]:
    kind: type = type(value)
    slots = [(name, getattr(value, name, _MISSING)) for name in _slots(kind)]
    return [*slots, *getattr(value, "__dict__", {}).items()]


def clone(value: T) -> T:
    """Return a deep copy; several times faster than `copy.deepcopy`."""
    copies: dict[int, Any] = {}

    def copy_all(values: Iterable[Any]) -> list[Any]:
        return [each if _is_shared[type(each)] else copy(each) for each in values]

    def copy(old: Any) -> Any:
        kind = type(old)
        new = copies.get(id(old))
        if new is not None:
            return new
        if kind is list:
            new = copy_all(old)
        elif kind is tuple:
            new = tuple(copy_all(old))
        elif kind is set:
            new = set(old)
        elif kind is deque:
            new = deque(copy_all(old), old.maxlen)
        elif kind is dict:
            new = dict(zip(old, copy_all(old.values()), strict=True))
        elif hasattr(old, "_make"):  # A named tuple.
            new = old._make(copy_all(old))
        elif isinstance(old, msgspec.Struct):
            values = copy_all(msgspec.structs.astuple(old))
            new = type(old)(**dict(zip(old.__struct_fields__, values, strict=True)))
        elif kind is types.MethodType:
            new = types.MethodType(old.__func__, copy_all([old.__self__])[0])
        elif kind is functools.partial:
            function, *arguments = copy_all((old.func, *old.args))
            new = functools.partial(function, *arguments, **copy(old.keywords))
        else:
            new = copies[id(old)] = object.__new__(kind)
            for name, each in _attributes(old):
                if each is not _MISSING:
                    object.__setattr__(new, name, each if _is_shared[type(each)] else copy(each))
        copies[id(old)] = new
        return new

    return copy(value)


def fingerprint(value: object) -> Hashable:
    """Return a value that is equal for two graphs only if all their fields are."""
    seen: dict[int, int] = {}

    def freeze_all(values: Iterable[Any]) -> Hashable:
        return tuple([each if _is_shared[type(each)] else freeze(each) for each in values])

    def freeze(each: Any) -> Hashable:
        kind = type(each)
        if kind is list or kind is deque or isinstance(each, tuple):
            return freeze_all(each)
        if kind is set:
            return frozenset(each)
        if kind is dict:
            return (tuple(each), freeze_all(each.values()))
        if isinstance(each, msgspec.Struct):
            return (kind, freeze_all(msgspec.structs.astuple(each)))
        if kind is types.MethodType:
            return freeze_all((each.__func__, each.__self__))
        if kind is functools.partial:
            return freeze_all((each.func, each.args, each.keywords))
        if id(each) in seen:
            return (object, seen[id(each)])
        seen[id(each)] = len(seen)
        return (kind, freeze_all([field for _, field in _attributes(each)]))

    return freeze(value)
