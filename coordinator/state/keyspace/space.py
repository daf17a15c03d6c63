"""One space of keys: live records, their order, and their history.

Pure. A point read or write of an existing key touches only dictionaries; the ordered sets change
only when a key appears or goes. Invariants:

- ``keys`` holds exactly the keys of ``live``; ``deleted_keys`` exactly the keys of ``history`` that
  are not live.
- ``history[key]`` is ordered by (mod_revision, sub), is never empty, and ends below the live
  record.
- ``subs`` holds the position within its entry of every live record for which it is not 0.
- ``digests`` holds the digest of some live records: what is written again soon is not hashed twice.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from .ordered import OrderedKeys

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator_sdk.protocol.kv import KeyValue

    from .records import Version

DIGESTS_MAX: Final = 131_072
"""Size of the cache of row digests. It is cleared when full, so that it needs no bookkeeping."""

SPARSE_BYTES: Final = 1 << 20
"""A sparse dictionary is rebuilt once it is this much larger than its entries justify."""
SPARSE_ENTRY_BYTES: Final = 400
"""Bytes per entry in a dictionary that has several times the capacity that it needs."""

_mod_revision = attrgetter("mod_revision")


class Space:
    """The state of one space. Written only by the open transaction, by sweeping and by loading."""

    __slots__ = ("digests", "deleted_keys", "history", "keys", "live", "number", "subs")

    def __init__(self, number: int) -> None:
        self.number = number
        self.live: dict[bytes, KeyValue] = {}
        self.keys = OrderedKeys()
        self.deleted_keys = OrderedKeys()
        self.history: dict[bytes, list[Version]] = {}
        self.subs: dict[bytes, int] = {}
        self.digests: dict[bytes, int] = {}

    def shrink_tables(self) -> None:
        """Shrink dictionaries that have lost most entries; they do not shrink by themselves."""
        tables: tuple[dict[bytes, Any], ...] = (self.live, self.history, self.subs)
        for table in tables:
            if table.__sizeof__() > SPARSE_BYTES + SPARSE_ENTRY_BYTES * len(table):
                rest = dict(table.items())
                table.clear()
                table.update(rest)

    def find_at(self, key: bytes, revision: int) -> KeyValue | Version | None:
        """The version of ``key`` that was live at ``revision``, which must not be compacted."""
        record = self.live.get(key)
        if record is not None and record.mod_revision <= revision:
            return record
        versions = self.history.get(key)
        if versions is None:
            return None
        position = bisect_right(versions, revision, key=_mod_revision)
        if position == 0:
            return None
        version = versions[position - 1]
        return version if version.version else None

    def versions(self, key: bytes, count: int = 0) -> list[KeyValue | Version]:
        """The last versions of a key, or all for 0, including deletions; the newest last."""
        live = [self.live[key]] if key in self.live else []
        versions: list[KeyValue | Version] = [*self.history.get(key, [])[-count:], *live]
        return versions[-count:]

    def count(self, lower: bytes, upper: bytes | None) -> int:
        """How many live keys lie in a range."""
        return self.keys.count(lower, upper)

    def count_all(self, lower: bytes, upper: bytes | None) -> int:
        """Like `count`, including deleted keys that still have history."""
        return self.count(lower, upper) + self.deleted_keys.count(lower, upper)

    def first(self, lower: bytes, upper: bytes | None, count: int) -> list[KeyValue]:
        """The first live records of a range, in order."""
        names = self.keys.first(lower, upper, count)
        if len(names) == 1:
            return [self.live[names[0]]]
        return list(map(self.live.__getitem__, names)) if names else []

    def last(self, lower: bytes, upper: bytes | None, count: int) -> list[KeyValue]:
        """The last live records of a range, the last one first, without walking the range."""
        names = self.keys.last(lower, upper, count)
        if len(names) == 1:
            return [self.live[names[0]]]
        return list(map(self.live.__getitem__, reversed(names)))

    def live_chunks(self, lower: bytes, upper: bytes | None, size: int) -> Iterator[list[bytes]]:
        """The live keys of a range in order, in lists of at most ``size``; none is empty.

        The space may change between lists: each key that stays is seen once.
        """
        exclude = False
        while True:
            names = self.keys.first(lower, upper, size, exclude)
            if names:
                yield names
            if len(names) < size:
                return
            lower, exclude = names[-1], True

    def all_chunks(self, lower: bytes, upper: bytes | None, size: int) -> Iterator[list[bytes]]:
        """Like `live_chunks`, including deleted keys that still have history."""
        return merged_chunks(self.keys, self.deleted_keys, lower, upper, size)


def merged_chunks(
    keys: OrderedKeys, others: OrderedKeys, lower: bytes, upper: bytes | None, size: int
) -> Iterator[list[bytes]]:
    """Like `Space.live_chunks`, for the union of two sets of keys.

    Keys added after the initially last one are left out, so that writers cannot prolong a read for
    ever.
    """
    last_keys = [key for part in (keys, others) for key in part.last(lower, upper, 1)]
    if not last_keys:
        return
    upper = max(last_keys) + b"\0"
    exclude = False
    while True:
        names = keys.first(lower, upper, size, exclude)
        added = others.first(lower, upper, size, exclude) if others else []
        # A set that filled its chunk may have more keys right after its last one, so the merged
        # order is known only up to there.
        ends = [part[-1] for part in (names, added) if len(part) == size]
        if added:
            names = sorted({*names, *added})
            if ends:
                del names[bisect_right(names, min(ends)) :]
        if names:
            yield names
        if not ends:
            return
        lower, exclude = names[-1], True
