"""Reads the published records of one space while an entry is half applied. Pure.

A large entry is applied in slices, and other work runs between them. That work sizes its steps for
ordinary reads, so a read here must not walk its whole range either.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .ordered import OrderedKeys

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

    from .records import Events
    from .space import Space


class PublishedSpace:
    """A space without the changes of the open transaction, which may go on between reads."""

    __slots__ = ("_added", "_events", "_indexed", "_removed", "_replaced", "_seen", "_store")

    def __init__(self, store: Space, events: Events) -> None:
        self._store = store
        self._events = events
        self._replaced: dict[bytes, KeyValue | None] = {}
        self._seen = 0
        """How many events `_replaced` reflects."""
        self._added = OrderedKeys()
        """The keys that are live, but not published."""
        self._removed = OrderedKeys()
        """The keys that are published, but not live."""
        self._indexed = 0
        """How many events these two sets reflect. Reads of single keys do not need them."""

    def replaced(self) -> dict[bytes, KeyValue | None]:
        """The published records of the changed keys; None where there was none."""
        for space, event in self._events[self._seen :]:
            if space == self._store.number:
                self._replaced.setdefault(event.kv.key, event.prev_kv)
        self._seen = len(self._events)
        return self._replaced

    def _update_index(self) -> None:
        replaced = self.replaced()
        for space, event in self._events[self._indexed :]:
            if space != self._store.number:
                continue
            key = event.kv.key
            is_published = replaced[key] is not None
            was_live = event.prev_kv is not None
            is_live = event.kv.version > 0
            differing = self._removed if is_published else self._added
            if is_live != is_published:
                differing.insert(key)
            elif was_live != is_published:
                differing.remove(key)
        self._indexed = len(self._events)

    def count(self, lower: bytes, upper: bytes | None) -> int:
        """How many records a range has."""
        self._update_index()
        live = self._store.count(lower, upper)
        return live + self._removed.count(lower, upper) - self._added.count(lower, upper)

    def first(self, lower: bytes, upper: bytes | None, count: int) -> list[KeyValue]:
        """The first records of a range, in order."""
        self._update_index()
        live = self._store.keys.first(lower, upper, count + self._added.count(lower, upper))
        removed = self._removed.first(lower, upper, count)
        return self._records(sorted(live + removed))[:count]

    def last(self, lower: bytes, upper: bytes | None, count: int) -> list[KeyValue]:
        """The last records of a range, the last one first."""
        self._update_index()
        live = self._store.keys.last(lower, upper, count + self._added.count(lower, upper))
        removed = self._removed.last(lower, upper, count)
        return self._records(sorted(live + removed, reverse=True))[:count]

    def _records(self, keys: list[bytes]) -> list[KeyValue]:
        replaced, live = self._replaced, self._store.live
        records = (replaced[key] if key in replaced else live[key] for key in keys)
        return [record for record in records if record is not None]
