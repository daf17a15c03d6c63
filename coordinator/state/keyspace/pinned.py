"""A view of one space at a fixed revision, for long reads that pause while entries are applied.

Pure. Creating it copies nothing. After each pause, `catch_up` saves the previous records of the
keys that changed meanwhile. So a long read sees one revision, needs nothing from disk, and cannot
be overtaken by compaction.
"""

from __future__ import annotations

from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from .ordered import OrderedKeys
from .ranges import CHUNK_KEYS
from .space import merged_chunks

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator_sdk.protocol.kv import KeyValue

    from .keyspace import Keyspace
    from .records import Events

CHANGES_PER_STEP: Final = 2000
"""Limit on the changes that one call of `PinnedSpace.catch_up` processes."""


class PinnedSpace:
    """The records of one space at the revision that was published when this view was created.

    Close it after use: until then, the tail of history keeps changes in memory for it.

    Attributes:
        revision: That revision.
    """

    def __init__(self, keyspace: Keyspace, space: int) -> None:
        self.revision = keyspace.revision
        self._keyspace = keyspace
        self._store = keyspace.stores[space]
        self._before: dict[bytes, KeyValue | None] = {}
        """The pinned records of the keys changed since; None for a key that did not exist."""
        self._changed = OrderedKeys()
        self._detached: dict[int, dict[bytes, None]] = {}
        """Those of these keys that were attached to a lease, by lease."""
        self._seen = keyspace.revision
        self._events: Events = []
        self._processed = 0
        keyspace.log.hold(self, self._seen)

    def close(self) -> None:
        """Release the history that was kept for this view."""
        self._keyspace.log.release(self)

    def catch_up(self) -> bool:
        """Process the changes since the last call; call this first, and after every pause.

        Returns:
            False if changes remain: then pause, and call again before reading.
        """
        keyspace, budget = self._keyspace, CHANGES_PER_STEP
        while self._seen < keyspace.revision:
            events = keyspace.log.events(self._seen + 1)
            if events is None:
                skipped = keyspace.log.following(self._seen) - 1
                assert skipped > self._seen, "the log holds what is still to be read"
                self._seen = skipped
                continue
            budget = self._save_previous(events, budget)
            if not budget:
                return False
            self._seen += 1
        keyspace.log.hold(self, self._seen)
        return keyspace.open is None or self._save_previous(keyspace.open.events, budget) > 0

    def _save_previous(self, events: Events, budget: int) -> int:
        """Process up to ``budget`` changes of one entry; return the remaining budget."""
        if events is not self._events:
            self._events, self._processed = events, 0
        start = self._processed
        self._processed = end = min(len(events), start + budget)
        before, number = self._before, self._store.number
        for position in range(start, end):
            space, event = events[position]
            key = event.kv.key
            if space == number and key not in before:
                record = before[key] = event.prev_kv
                self._changed.insert(key)
                if record is not None and record.lease:
                    self._detached.setdefault(record.lease, {})[key] = None
        return budget - (end - start)

    def get(self, key: bytes) -> KeyValue | None:
        """The record of a key."""
        before = self._before
        return before[key] if key in before else self._store.live.get(key)

    def chunks(self, lower: bytes, upper: bytes | None, size: int = 0) -> Iterator[list[KeyValue]]:
        """The records of a range in order, in lists of at most ``size``; some may be empty.

        A ``size`` of 0 means `CHUNK_KEYS`. The caller may pause between lists.
        """
        store, before = self._store, self._before
        live = store.live
        for names in merged_chunks(store.keys, self._changed, lower, upper, size or CHUNK_KEYS):
            if before:
                records = (before[name] if name in before else live[name] for name in names)
                yield [record for record in records if record is not None]
            else:
                yield list(map(live.__getitem__, names))

    def first(self, lower: bytes, upper: bytes | None, count: int) -> list[KeyValue]:
        """The first records of a range, in order."""
        if not self._before:
            return self._store.first(lower, upper, count)
        records = chain.from_iterable(self.chunks(lower, upper, min(count, CHUNK_KEYS)))
        return list(islice(records, count))

    def last(self, lower: bytes, upper: bytes | None, count: int) -> list[KeyValue]:
        """The last records of a range, the last one first, without walking the range."""
        if not self._before:
            return self._store.last(lower, upper, count)
        keys, changed = self._store.keys, self._changed
        # Some keys may not have existed at the pinned revision: read more until there are enough.
        size = count
        while True:
            names = keys.last(lower, upper, size)
            others = changed.last(lower, upper, size)
            ends = [part[0] for part in (names, others) if len(part) == size]
            first = max(ends, default=lower)
            all_names = sorted({*names, *others}, reverse=True)
            records = [self.get(name) for name in all_names if name >= first]
            last = [record for record in records if record is not None]
            if len(last) >= count or not ends:
                return last[:count]
            size *= 2

    def count(self, lower: bytes, upper: bytes | None) -> int:
        """How many records a range has."""
        total = self._store.count(lower, upper)
        if self._before:
            live = self._store.live
            for name in self._changed.keys(lower, upper):
                total += (self._before[name] is not None) - (name in live)
        return total

    def has_changed(self, lower: bytes, upper: bytes | None) -> bool:
        """Whether a record of a range was written or deleted since this view was created."""
        return bool(self._changed.first(lower, upper, 1))

    def lease_keys(self, lease_id: int) -> list[bytes]:
        """The keys attached to a lease, in order; none if it did not exist."""
        lease, before = self._keyspace.leases.get(lease_id), self._before
        keys = [] if lease is None else list(lease.keys[self._store.number])
        if before:
            keys = [key for key in keys if key not in before]
            keys += self._detached.get(lease_id, ())
        return sorted(keys)
