"""Read the past changes of a range of keys, without reading the history of all other keys.

A watcher that is behind on a busy directory finds its next event among the next few revisions. For
a quiet one, the versions in memory tell which revisions to read.
"""

from __future__ import annotations

import heapq
import weakref
from bisect import bisect_left
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.state.keyspace.records import USER, event_of
from coordinator_sdk.errors import Compacted

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from coordinator.node.node import Node
    from coordinator.state.keyspace.history import RevisionLog
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.keyspace.records import Row
    from coordinator.state.keyspace.space import Space
    from coordinator_sdk.protocol.kv import Event

SEARCHED_KEYS_MAX: Final = 5000
"""The most keys whose versions are searched, including deleted keys that still have history."""
SKIPPED_MAX: Final = 1000
"""The most revisions that a wait reads in vain. etcd keeps this many events."""
KEYS_PER_REVISION: Final = 32
"""For each revision that was read in vain, this many more keys are worth searching."""
KEYS_PER_FETCH: Final = 256
"""Searching this many changed keys costs less than a fetch from the database."""
FETCHED_MIN: Final = 64
"""The fewest revisions that are fetched from the database at once."""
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


class History:
    """The past changes that one member has."""

    def __init__(self, member: Node) -> None:
        self._member = member
        self._fetched: list[Row] = []
        """The last rows from the database; a watcher that is behind asks for the next of them."""
        self._fetched_revisions = range(0)
        self._fetched_log: Callable[[], RevisionLog | None] = lambda: None

    async def changes(
        self, key: bytes, end: bytes, start: int, last: int
    ) -> AsyncIterator[list[Event]]:
        """Yield a range's events from ``start`` to ``last``, some whole revisions at a time.

        The events may lack their previous records.

        Raises:
            Compacted: The history is compacted, or the next event is too costly to find.
        """
        member, index = self._member, None
        skipped = reads = 0
        while start <= last:
            check_kept(member.keyspace, start)
            index = index or self._index(key, end, start, skipped)
            if index is not None:
                start, skipped = index.first_from(member.keyspace.stores[USER], start), 0
                if not 0 < start <= last:
                    return
            elif skipped > SKIPPED_MAX:
                raise cleared_before(last + 1 - SKIPPED_MAX, start - skipped)
            until = min(last, start + FIRST_READ + skipped - 1)
            events, until = await self._read(key, end, start, until)
            check_kept(member.keyspace, start)
            skipped = 0 if events else skipped + until + 1 - start
            start = member.keyspace.log.following(until)
            if events:
                yield events
            if (reads := reads + 1) % READS_PER_TURN == 0:
                await member.turns.next()

    def _index(self, key: bytes, end: bytes, start: int, skipped: int) -> _Index | None:
        """Return the index of a range, unless reading further revisions is likely to cost less."""
        log, store = self._member.keyspace.log, self._member.keyspace.stores[USER]
        count, affordable = store.count_all(key, end), (skipped + 1) * KEYS_PER_REVISION
        needs_fetch = start < log.first and not self._has_fetched(log, start)
        if count > SEARCHED_KEYS_MAX or (count > affordable and not needs_fetch):
            return None
        live, deleted = store.first(key, end, count), store.deleted_keys.first(key, end, count)
        changed = [record.key for record in live if record.mod_revision >= start]
        changed += [name for name in deleted if store.history[name][-1].mod_revision >= start]
        is_cheaper = len(changed) <= affordable + KEYS_PER_FETCH
        return _Index(store, changed, start) if is_cheaper else None

    def _has_fetched(self, log: RevisionLog, revision: int) -> bool:
        # A snapshot replaces the log together with the database.
        return self._fetched_log() is log and revision in self._fetched_revisions

    async def _read(self, key: bytes, end: bytes, first: int, last: int) -> tuple[list[Event], int]:
        """Return a range's events from ``first`` on, and the last revision that was read."""
        log = self._member.keyspace.log
        if first >= log.first:
            found = [each for at in range(first, last + 1) for each in log.events(at) or ()]
        else:
            rows, last = await self._rows(log, first, last)
            found = [(row[2], event_of(row)) for row in rows if key <= row[3] < end]
        return [each for space, each in found if space == USER and key <= each.kv.key < end], last

    async def _rows(self, log: RevisionLog, first: int, last: int) -> tuple[list[Row], int]:
        """Return the rows from ``first`` on, and the last revision that they cover."""
        if not self._has_fetched(log, first):
            wanted = min(max(last, first + FETCHED_MIN - 1), log.first - 1)
            self._fetched, until = await self._member.old_revisions(first, wanted)
            self._fetched_log, self._fetched_revisions = weakref.ref(log), range(first, until + 1)
        last = min(last, self._fetched_revisions[-1])
        return [row for row in self._fetched if first <= row[0] <= last], last


class _Index:
    """The revisions that have changed a range, in ascending order."""

    def __init__(self, store: Space, changed: list[bytes], start: int) -> None:
        self._heap = sorted((_next_change(store, name, start), name) for name in changed)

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
