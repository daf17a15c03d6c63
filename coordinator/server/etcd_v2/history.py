"""Read the past changes of a range of keys, without reading the history of all other keys.

A watcher that is behind on a busy directory finds its next event among the next few revisions. For
a quiet one, the versions in memory tell which revisions to read.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.state.keyspace import USER
from coordinator.state.keyspace.records import event_of
from coordinator_sdk.errors import Compacted

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from coordinator.node.node import Node
    from coordinator.state.keyspace import Keyspace
    from coordinator.state.keyspace.space import Space
    from coordinator_sdk.protocol.kv import Event

SEARCHED_KEYS_MAX: Final = 5000
"""The most keys whose versions are searched, including deleted keys that still have history."""
SKIPPED_MAX: Final = 1000
"""The most revisions that a wait reads in vain. etcd keeps this many events."""
KEYS_PER_REVISION: Final = 32
"""Searching this many keys costs about as much as reading one revision from the database."""
FIRST_READ: Final = 4
"""The number of revisions that are read at once; it doubles while they are of no interest."""
READS_PER_TURN: Final = 32
_mod_revision = attrgetter("mod_revision")


def check_kept(keyspace: Keyspace, start: int) -> None:
    """Raise `Compacted` unless the history has the revisions from ``start`` on."""
    # An event's previous node is from the revision before it.
    cleared = max(keyspace.compact_revision, keyspace.log.lost_until(start))
    if start <= cleared:
        raise cleared_before(cleared + 1, start)


def cleared_before(first: int, start: int) -> Compacted:
    """Return the error for a wait that cannot begin at ``start``."""
    return Compacted(f"the requested history has been cleared [{first}/{start}]")


async def changes(
    member: Node, key: bytes, end: bytes, start: int, last: int
) -> AsyncIterator[list[Event]]:
    """Yield a range's events from ``start`` to ``last``, some whole revisions at a time.

    The events may lack their previous records.

    Raises:
        Compacted: The history is compacted, or the next event is too costly to find.
    """
    index: _Index | None = None
    skipped = reads = 0
    while start <= last:
        check_kept(member.keyspace, start)
        store = member.keyspace.stores[USER]
        affordable = min(SEARCHED_KEYS_MAX, (skipped + 1) * KEYS_PER_REVISION)
        if index is None and store.count_all(key, end) <= affordable:
            index = _Index(store, key, end, start)
        if index is not None:
            start, skipped = index.first_from(store, start), 0
            if not 0 < start <= last:
                return
        elif skipped > SKIPPED_MAX:
            raise cleared_before(last + 1 - SKIPPED_MAX, start - skipped)
        until = min(last, start + FIRST_READ + skipped - 1)
        events, until = await _read(member, key, end, start, until)
        check_kept(member.keyspace, start)
        skipped = 0 if events else skipped + until + 1 - start
        start = member.keyspace.log.following(until)
        if events:
            yield events
        if (reads := reads + 1) % READS_PER_TURN == 0:
            await member.turns.next()


async def _read(
    member: Node, key: bytes, end: bytes, first: int, last: int
) -> tuple[list[Event], int]:
    """Return a range's events from ``first`` on, and the last revision that was read."""
    log = member.keyspace.log
    if first >= log.first:
        found = (each for revision in range(first, last + 1) for each in log.events(revision) or ())
        events = [event for space, event in found if space == USER and key <= event.kv.key < end]
        return events, last
    rows, last = await member.old_revisions(first, min(last, log.first - 1))
    return [event_of(row) for row in rows if row[2] == USER and key <= row[3] < end], last


class _Index:
    """The revisions that have changed a range, in ascending order."""

    def __init__(self, store: Space, key: bytes, end: bytes, start: int) -> None:
        count = store.count_all(key, end)
        live = store.first(key, end, count)
        names = [record.key for record in live if record.mod_revision >= start]
        names += store.deleted_keys.first(key, end, count)
        found = ((_next_change(store, name, start), name) for name in names)
        self._heap = sorted(each for each in found if each[0])

    def first_from(self, store: Space, start: int) -> int:
        """Return the first such revision from ``start`` on, which must not decrease; else 0."""
        while self._heap and self._heap[0][0] < start:
            _, name = heapq.heappop(self._heap)
            if revision := _next_change(store, name, start):
                heapq.heappush(self._heap, (revision, name))
        return self._heap[0][0] if self._heap else 0


def _next_change(store: Space, key: bytes, start: int) -> int:
    """Return the first revision from ``start`` on that has changed a key; 0 if there is none."""
    versions = store.history.get(key, ())
    at = bisect_left(versions, start, key=_mod_revision)
    found = versions[at] if at < len(versions) else store.live.get(key)
    return found.mod_revision if found is not None and found.mod_revision >= start else 0
