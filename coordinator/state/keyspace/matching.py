"""Finds the watches whose key, prefix or range contains a key.

Pure. A lookup costs one dictionary access for single keys, and one for each distinct prefix length,
however many spans are registered. Other ranges are searched without visiting those that miss the
key.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from operator import itemgetter
from typing import Generic, NamedTuple, TypeVar

from coordinator_sdk.protocol.kv import FROM_KEY, prefix_end

from .intervals import Intervals
from .records import DERIVED

Item = TypeVar("Item")


class Span(NamedTuple):
    """A key or a range of keys of one space, as requests state it."""

    space: int
    key: bytes
    range_end: bytes

    @property
    def prefix(self) -> bytes | None:
        """The prefix that makes up exactly this range; None if there is no such prefix."""
        if not self.range_end:
            return None
        if self.range_end == FROM_KEY and self.key <= FROM_KEY:
            return b""
        return self.key if self.range_end == prefix_end(self.key) else None


class _Index(Generic[Item]):
    """The items of one space."""

    __slots__ = ("exact", "lengths", "open_ranges", "prefixes", "ranges", "uses")

    def __init__(self) -> None:
        self.exact: dict[bytes, Item] = {}
        self.prefixes: dict[bytes, Item] = {}
        self.lengths: list[int] = []
        """The lengths of the prefixes that are present, ascending."""
        self.uses: dict[int, int] = {}
        """How many prefixes have each of these lengths."""
        self.ranges: Intervals[Item] = Intervals()
        """The other ranges that have an end."""
        self.open_ranges: list[tuple[bytes, Item]] = []
        """Ranges without an end, by lower bound."""

    def __bool__(self) -> bool:
        return bool(self.exact or self.prefixes or self.ranges.root or self.open_ranges)


class Matcher(Generic[Item]):
    """Maps spans to one item each, and finds the items by key."""

    __slots__ = ("_indexes",)

    def __init__(self) -> None:
        self._indexes: tuple[_Index[Item], ...] = tuple(_Index() for _ in range(DERIVED + 1))

    def add(self, span: Span, item: Item) -> None:
        """Register the item of a span that has none."""
        index = self._indexes[span.space]
        prefix = span.prefix
        if not span.range_end:
            index.exact[span.key] = item
        elif prefix is None and span.range_end == FROM_KEY:
            insort(index.open_ranges, (span.key, item), key=itemgetter(0))
        elif prefix is None:
            index.ranges.add(span.key, span.range_end, item)
        else:
            index.prefixes[prefix] = item
            length = len(prefix)
            index.uses[length] = index.uses.get(length, 0) + 1
            if index.uses[length] == 1:
                insort(index.lengths, length)

    def remove(self, span: Span) -> None:
        """Undo `add`."""
        index = self._indexes[span.space]
        prefix = span.prefix
        if not span.range_end:
            del index.exact[span.key]
        elif prefix is None and span.range_end == FROM_KEY:
            del index.open_ranges[bisect_left(index.open_ranges, span.key, key=itemgetter(0))]
        elif prefix is None:
            index.ranges.remove(span.key, span.range_end)
        else:
            del index.prefixes[prefix]
            length = len(prefix)
            index.uses[length] -= 1
            if not index.uses[length]:
                del index.uses[length]
                index.lengths.remove(length)

    @property
    def spaces(self) -> frozenset[int]:
        """The spaces that any span lies in."""
        return frozenset([space for space, index in enumerate(self._indexes) if index])

    def match(self, space: int, key: bytes) -> list[Item]:
        """The items of every span that contains a key."""
        index = self._indexes[space]
        items: list[Item] = []
        item = index.exact.get(key)
        if item is not None:
            items.append(item)
        if index.lengths:
            prefixes = index.prefixes
            size = len(key)
            for length in index.lengths:
                if length > size:
                    break
                item = prefixes.get(key[:length])
                if item is not None:
                    items.append(item)
        if index.ranges.root is not None:
            items += index.ranges.match(key)
        for lower, item in index.open_ranges:
            if lower > key:
                break
            items.append(item)
        return items
