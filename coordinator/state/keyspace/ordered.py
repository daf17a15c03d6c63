"""An ordered set of keys, with fast bulk insertion and removal of neighbouring keys.

Pure. The keys are stored in sorted lists of a few hundred each. Changing one key moves few others.
A bulk change splices whole lists, and compares hardly any keys.

The list of sorted lists, with a binary search among the lists, is the algorithm of Grant Jenks's
Sorted Containers: https://grantjenks.com/docs/sortedcontainers/implementation.html
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import chain
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

PART_KEYS: Final = 250
"""Size of a new list; a list that grows to twice this is split."""
SPARSE: Final = 8
"""A bulk change goes key by key if its range holds more than this many keys per changed key."""


class OrderedKeys:
    """An ordered set of keys. An upper bound is exclusive, and None is no bound.

    Args:
        keys: The initial keys, sorted and unique.
    """

    __slots__ = ("_lasts", "_parts", "_sizes")

    def __init__(self, keys: Sequence[bytes] = ()) -> None:
        self._parts: list[list[bytes]] = []
        """None of these lists is empty."""
        self._lasts: list[bytes] = []
        """The last key of each."""
        self._sizes: list[int] = []
        """How many keys each has."""
        self._replace(0, 0, keys)

    def __len__(self) -> int:
        return sum(self._sizes)

    def __bool__(self) -> bool:
        return bool(self._sizes)

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(self._parts)

    # -- reading ---------------------------------------------------------------------------

    def first(
        self, lower: bytes, upper: bytes | None, count: int, exclude_lower: bool = False
    ) -> list[bytes]:
        """The first keys of a range, in order."""
        find = bisect_right if exclude_lower else bisect_left
        number = find(self._lasts, lower)
        parts = self._parts
        if number == len(parts):
            return []
        part = parts[number]
        begin = find(part, lower)
        if upper is not None and part[begin] >= upper:
            return []
        keys = part[begin : begin + count]
        while len(keys) < count and (upper is None or keys[-1] < upper):
            number += 1
            if number == len(parts):
                return keys
            keys += parts[number][: count - len(keys)]
        if upper is not None and keys and keys[-1] >= upper:
            del keys[bisect_left(keys, upper) :]
        return keys

    def last(self, lower: bytes, upper: bytes | None, count: int) -> list[bytes]:
        """The last keys of a range, in order, without walking it."""
        lasts = self._lasts
        number = len(lasts) if upper is None else bisect_left(lasts, upper)
        keys: list[bytes] = []
        if upper is not None and number < len(lasts):
            part = self._parts[number]
            end = bisect_left(part, upper)
            keys = part[end - count : end] if end >= count else part[:end]
            if end >= count and keys[0] >= lower:
                return keys
        while number and len(keys) < count and (not keys or keys[0] > lower):
            number -= 1
            keys[:0] = self._parts[number][len(keys) - count :]
        if keys and keys[0] < lower:
            del keys[: bisect_left(keys, lower)]
        return keys

    def keys(self, lower: bytes, upper: bytes | None) -> Iterator[bytes]:
        """Iterate over the keys of a range, in order; the set must not change meanwhile."""
        number, begin = self._locate(lower)
        last, end = self._locate(upper)
        if (number, begin) >= (last, end):
            return
        for part in range(number, last):
            yield from self._parts[part][begin:]
            begin = 0
        if end:
            yield from self._parts[last][begin:end]

    def count(self, lower: bytes, upper: bytes | None) -> int:
        """How many keys a range has."""
        lasts, parts, sizes = self._lasts, self._parts, self._sizes
        number = bisect_left(lasts, lower)
        if number == len(lasts):
            return 0
        begin = bisect_left(parts[number], lower)
        last = len(lasts) if upper is None else bisect_left(lasts, upper)
        if upper is None or last == len(lasts):
            return sum(sizes[number:]) - begin
        end = bisect_left(parts[last], upper)
        return max(0, sum(sizes[number:last]) - begin + end) if number <= last else 0

    def _locate(self, key: bytes | None) -> tuple[int, int]:
        """Return the list and the position in it of the first key at or after a bound."""
        if key is None:
            return len(self._lasts), 0
        number = bisect_left(self._lasts, key)
        if number == len(self._lasts):
            return number, 0
        return number, bisect_left(self._parts[number], key)

    # -- changing --------------------------------------------------------------------------

    def insert(self, key: bytes) -> None:
        """Add a key, if it is not there."""
        lasts, parts = self._lasts, self._parts
        number = bisect_left(lasts, key)
        if number < len(lasts):
            part = parts[number]
            position = bisect_left(part, key)
            if part[position] == key:
                return
            part.insert(position, key)
        elif parts:
            number -= 1
            part = parts[number]
            part.append(key)
            lasts[number] = key
        else:
            parts.append([key])
            lasts.append(key)
            self._sizes.append(1)
            return
        self._sizes[number] += 1
        if len(part) >= 2 * PART_KEYS:
            self._replace(number, number + 1, part)

    def remove(self, key: bytes) -> None:
        """Remove a key; KeyError if it is not there."""
        lasts = self._lasts
        number = bisect_left(lasts, key)
        if number == len(lasts):
            raise KeyError(key)
        part = self._parts[number]
        position = bisect_left(part, key)
        if part[position] != key:
            raise KeyError(key)
        del part[position]
        if not part:
            del self._parts[number], lasts[number], self._sizes[number]
            return
        self._sizes[number] -= 1
        if position == len(part):
            lasts[number] = part[-1]

    def insert_all(self, keys: Sequence[bytes]) -> None:
        """Add keys that are sorted, unique and not in the set."""
        if not keys:
            return
        lower, upper = keys[0], keys[-1]
        count = self.count(lower, upper)
        if count > SPARSE * len(keys):
            for key in keys:
                self.insert(key)
        else:
            self._replace_range(lower, upper, sorted([*self.keys(lower, upper), *keys]))

    def remove_all(self, keys: Sequence[bytes]) -> None:
        """Remove keys that are sorted, unique and in the set."""
        if not keys:
            return
        lower, upper = keys[0], keys[-1] + b"\0"
        count = self.count(lower, upper)
        if count > SPARSE * len(keys):
            for key in keys:
                self.remove(key)
        elif count > len(keys):
            gone = frozenset(keys)
            self._replace_range(lower, upper, [k for k in self.keys(lower, upper) if k not in gone])
        else:
            self._replace_range(lower, upper, [])

    def _replace_range(self, lower: bytes, upper: bytes, keys: Sequence[bytes]) -> None:
        """Replace the keys of a range with ``keys``."""
        number, begin = self._locate(lower)
        last, end = self._locate(upper)
        parts = self._parts
        after = parts[last][end:] if end else []
        if number and not begin:  # Merge with the previous list, or small lists would pile up.
            number -= 1
            begin = len(parts[number])
        before = parts[number][:begin] if begin else []
        self._replace(number, last + (end > 0), [*before, *keys, *after])

    def _replace(self, number: int, end: int, keys: Sequence[bytes]) -> None:
        """Replace the lists from ``number`` up to ``end`` with lists of ``keys``."""
        count = max(1, len(keys) // PART_KEYS)
        size = max(1, -(-len(keys) // count))
        parts = [list(keys[start : start + size]) for start in range(0, len(keys), size)]
        self._parts[number:end] = parts
        self._lasts[number:end] = [part[-1] for part in parts]
        self._sizes[number:end] = map(len, parts)
