"""Filters, sorts and limits the records that a range has found.

Pure. `finish` does it for a small range. `Selection` does it in chunks for a large one: it never
sorts a large list in one go, and keeps little more than the limit asks for. The rules are etcd's: a
sort target without an order sorts only the records within the limit.
"""

from __future__ import annotations

from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from coordinator_sdk.protocol.kv import KeyValue, Range, SortOrder, SortTarget

if TYPE_CHECKING:
    from collections.abc import Callable

    from .ranges import Steps

SORT_CHUNK_RECORDS: Final = 500
"""How many records are sorted in one go."""

_NONE: Final = int(SortOrder.NONE)
_ASCEND: Final = int(SortOrder.ASCEND)
_DESCEND: Final = int(SortOrder.DESCEND)
_KEY: Final = int(SortTarget.KEY)
_SORT_KEYS: Final[dict[int, Callable[[KeyValue], Any]]] = {
    int(SortTarget.KEY): attrgetter("key"),
    int(SortTarget.VERSION): attrgetter("version"),
    int(SortTarget.CREATE): attrgetter("create_revision"),
    int(SortTarget.MOD): attrgetter("mod_revision"),
    int(SortTarget.VALUE): attrgetter("value"),
}


def with_value(kv: KeyValue, value: bytes) -> KeyValue:
    """A record with another value."""
    return KeyValue(kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.lease, value)


def is_filtered(op: Range) -> bool:
    """Whether a range wants records of certain revisions only."""
    return bool(
        op.min_mod_revision
        or op.max_mod_revision
        or op.min_create_revision
        or op.max_create_revision
    )


def wanted(op: Range) -> int:
    """How many records to fetch before sorting and limiting; 0 means all."""
    if op.limit <= 0 or is_filtered(op):
        return 0
    if op.sort_order != _NONE and not (op.sort_order == _ASCEND and op.sort_target == _KEY):
        return 0
    # One more than the limit tells whether there are more.
    return op.limit + 1


def finish(op: Range, kvs: list[KeyValue]) -> tuple[list[KeyValue], bool]:
    """Filter, sort and limit fetched records; also return whether the limit left any out."""
    if is_filtered(op):
        kvs = [kv for kv in kvs if _matches_filters(op, kv)]
    if op.sort_order != _NONE or op.sort_target != _KEY:
        kvs = _ordered(op, kvs)
    more = 0 < op.limit < len(kvs)
    if more:
        kvs = kvs[: op.limit]
    if op.keys_only:
        kvs = [with_value(kv, b"") for kv in kvs]
    return kvs, more


def _ordered(op: Range, kvs: list[KeyValue]) -> list[KeyValue]:
    # Stable in both directions: records that compare equal stay in the order of keys.
    return sorted(kvs, key=_SORT_KEYS[op.sort_target], reverse=op.sort_order == _DESCEND)


def _matches_filters(op: Range, kv: KeyValue) -> bool:
    if op.max_mod_revision and kv.mod_revision > op.max_mod_revision:
        return False
    if op.min_mod_revision and kv.mod_revision < op.min_mod_revision:
        return False
    if op.max_create_revision and kv.create_revision > op.max_create_revision:
        return False
    return not (op.min_create_revision and kv.create_revision < op.min_create_revision)


class Selection:
    """Filters, sorts and limits a large range whose records arrive in chunks, in key order.

    Args:
        op: The range.
    """

    def __init__(self, op: Range) -> None:
        self._op = op
        self._is_filtered = is_filtered(op)
        self._is_reversed = op.sort_target == _KEY and op.sort_order == _DESCEND
        self._needs_sorting = op.sort_target != _KEY
        self._keep_max = op.limit + 1 if op.limit > 0 else 0
        self._takes_first = bool(wanted(op)) or not (self._needs_sorting or self._is_reversed)
        self._kvs: list[KeyValue] = []

    @property
    def is_complete(self) -> bool:
        """Whether no later record can be part of the answer."""
        return self._takes_first and 0 < self._keep_max <= len(self._kvs)

    def add(self, kvs: list[KeyValue]) -> None:
        """Add the next chunk."""
        if self._is_filtered:
            kvs = [kv for kv in kvs if _matches_filters(self._op, kv)]
        self._kvs += kvs
        keep_max = self._keep_max
        if not keep_max:
            return
        if self._takes_first:
            del self._kvs[keep_max:]
        elif keep_max <= SORT_CHUNK_RECORDS and len(self._kvs) >= 2 * SORT_CHUNK_RECORDS:
            if self._is_reversed:
                del self._kvs[:-keep_max]
            else:
                self._kvs = _ordered(self._op, self._kvs)[:keep_max]

    def finish_steps(self) -> Steps[tuple[list[KeyValue], bool]]:
        """Sort and limit the records; also return whether the limit left any out."""
        op, kvs = self._op, self._kvs
        if self._is_reversed:
            kvs.reverse()
        elif self._needs_sorting:
            chunks = []
            for start in range(0, len(kvs), SORT_CHUNK_RECORDS):
                chunks.append(_ordered(op, kvs[start : start + SORT_CHUNK_RECORDS]))
                yield
            merged = merge(
                *chunks, key=_SORT_KEYS[op.sort_target], reverse=op.sort_order == _DESCEND
            )
            kvs = []
            while not 0 < self._keep_max <= len(kvs) and (
                chunk := list(islice(merged, SORT_CHUNK_RECORDS))
            ):
                kvs += chunk
                yield
        more = 0 < op.limit < len(kvs)
        if more:
            del kvs[op.limit :]
        if op.keys_only:
            for start in range(0, len(kvs), SORT_CHUNK_RECORDS):
                chunk = kvs[start : start + SORT_CHUNK_RECORDS]
                kvs[start : start + SORT_CHUNK_RECORDS] = [with_value(kv, b"") for kv in chunk]
                yield
        return kvs, more
