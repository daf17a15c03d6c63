"""The recent past in memory: the changes of the last revisions, and when revisions happened.

Pure. `RevisionLog` is the tail of history, from which watches and historical reads are served
first; anything older is fetched from the state database. `TimeIndex` maps entry timestamps to
revisions.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

    from .records import Events

TAIL_BYTES_MAX: Final = 32 << 20
"""Bounds an estimate. A full tail can occupy about 50 MiB."""
EVENT_OVERHEAD_BYTES: Final = 256
"""Approximate memory of an event beside its keys and values. Only bounds memory; not replicated."""

FREED_AT_ONCE_MAX: Final = 5000
"""Evicted events freed at once; `RevisionLog.free_evicted` frees the rest gradually."""

TIME_SAMPLES_MAX: Final = 100_000
TIME_SAMPLE_MS: Final = 1000


class RevisionLog:
    """A tail of (revision, events), complete but for `gaps`, and bounded in bytes.

    A revision is evicted only after it was declared `persisted`. Until then this is its only copy,
    and the tail may exceed its bound; the queue of unpersisted entries limits it instead. Revisions
    that a long read still needs (`hold`) are not evicted either.
    """

    def __init__(self, last: int, bytes_max: int = TAIL_BYTES_MAX) -> None:
        """Start empty after revision ``last``; everything up to it is persisted."""
        self._held: dict[int, tuple[Events, int]] = {}
        self._evicted: Events = []
        """Evicted events that are still to be freed."""
        self._persisted = last
        self._readers: dict[object, int] = {}
        self.bytes_held = 0
        self.bytes_max = bytes_max
        self.first = last + 1
        """The oldest revision held; one above `last` if none is."""
        self.last = last
        self.gaps: list[tuple[int, int]] = []
        """Ranges of revisions that were skipped, oldest first, also those before the tail. Each is
        the revision before the range and the last one in it. Nothing happened at these."""

    def skip_to(self, revision: int) -> None:
        """Skip the revisions after `last`, up to and including ``revision``."""
        assert revision > self.last, "revisions only rise"
        self.gaps.append((self.last, revision))
        if self.first > self.last:
            self.first = revision + 1
        self.last = revision

    def following(self, revision: int) -> int:
        """Return the first revision after ``revision`` that was not skipped."""
        for before, last in self.gaps:
            if before <= revision < last:
                revision = last
        return revision + 1

    def lost_until(self, start: int) -> int:
        """Return the end of the gap if a stream from ``start`` continues lost history; else 0.

        The revision before such a start never existed here, so the client saw it on a timeline that
        a failover discarded. The end of a gap is a valid start, because reads report it.
        """
        return next((last for before, last in self.gaps if before + 1 < start < last), 0)

    def kept_before(self, revision: int) -> int:
        """If a failover has discarded ``revision``, return the last one that it kept; else 0."""
        return next((before for before, last in self.gaps if before < revision < last), 0)

    def count_after(self, revision: int) -> int:
        """Count the revisions after ``revision`` that were not skipped."""
        skipped = sum(max(0, last - max(before, revision)) for before, last in self.gaps)
        return self.last - revision - skipped

    def count_back(self, count: int) -> int:
        """Return the revision that is followed by ``count`` revisions that were not skipped."""
        revision = self.last - count
        for before, last in reversed(self.gaps):
            if revision < last:
                revision -= last - before
        return revision

    def append(self, revision: int, events: Events, size: int) -> None:
        """Add the changes of the next revision; ``size`` is their size in bytes."""
        assert revision == self.last + 1, "revisions of the tail must have no gap"
        self._held[revision] = (events, size)
        self.last = revision
        self.bytes_held += size
        if self.bytes_held > self.bytes_max:
            self._evict()

    def persisted(self, revision: int) -> None:
        """Declare that everything up to ``revision`` can be read from the database."""
        if revision > self._persisted:
            self._persisted = revision
            self._evict()

    def hold(self, reader: object, revision: int) -> None:
        """Keep the revisions after ``revision`` until ``reader`` moves on or is released."""
        self._readers[reader] = revision

    def release(self, reader: object) -> None:
        """End a reader's `hold`."""
        self._readers.pop(reader, None)

    def events(self, revision: int) -> Events | None:
        """The changes of one revision; None if the tail does not have it."""
        held = self._held.get(revision)
        return None if held is None else held[0]

    def record(self, revision: int, sub: int) -> KeyValue | None:
        """The record that change ``sub`` of ``revision`` wrote; None if it is not in the tail."""
        held = self._held.get(revision)
        return None if held is None else held[0][sub][1].kv

    def _evict(self) -> None:
        limit = min(self._persisted, self.last, *self._readers.values())
        freed = 0
        while self.bytes_held > self.bytes_max and self.first <= limit:
            events, size = self._held.pop(self.first)
            self.bytes_held -= size
            self.first = self.following(self.first) if self.gaps else self.first + 1
            freed += len(events)
            if freed > FREED_AT_ONCE_MAX:
                self._evicted += events

    def free_evicted(self) -> None:
        """Free some evicted events; call this regularly, in the background."""
        if self._evicted:
            del self._evicted[-max(FREED_AT_ONCE_MAX, len(self._evicted) // 64) :]


class TimeIndex:
    """Maps the cluster's clock to revisions: one sample a second, fewer for the distant past."""

    __slots__ = ("_clocks", "_next_ms", "_revisions", "_samples_max")

    def __init__(self, samples_max: int = TIME_SAMPLES_MAX) -> None:
        self._clocks = array("q")
        self._revisions = array("q")
        self._next_ms = 0
        self._samples_max = samples_max

    def __len__(self) -> int:
        return len(self._clocks)

    def record(self, clock_ms: int, revision: int) -> None:
        """Remember that ``revision`` happened at ``clock_ms``, unless a sample is recent enough."""
        if clock_ms < self._next_ms or clock_ms <= 0:
            return
        if len(self._clocks) >= self._samples_max:
            kept = self.thinned(self._samples_max // 4)
            self._clocks = array("q", [sample[0] for sample in kept])
            self._revisions = array("q", [sample[1] for sample in kept])
        self._clocks.append(clock_ms)
        self._revisions.append(revision)
        self._next_ms = clock_ms + TIME_SAMPLE_MS

    def set_back(self, clock_ms: int) -> None:
        """Handle a clock that was set back: clamp later samples to ``clock_ms``."""
        position = bisect_right(self._clocks, clock_ms)
        for late in range(position, len(self._clocks)):
            self._clocks[late] = clock_ms
        self._next_ms = clock_ms + TIME_SAMPLE_MS

    def revision_at(self, clock_ms: int) -> int:
        """The latest revision known to have happened by ``clock_ms``; 0 if none is known."""
        position = bisect_right(self._clocks, clock_ms)
        return self._revisions[position - 1] if position else 0

    def first_after(self, clock_ms: int) -> int:
        """The earliest revision known to have happened after ``clock_ms``; 0 if none is known."""
        position = bisect_right(self._clocks, clock_ms)
        return self._revisions[position] if position < len(self._revisions) else 0

    def clock_of(self, revision: int) -> int:
        """When ``revision`` happened, too early by at most one sample; 0 if unknown."""
        position = bisect_right(self._revisions, revision)
        return self._clocks[position - 1] if position else 0

    def forget_below(self, revision: int) -> None:
        """Drop the samples that only cover revisions below ``revision``."""
        surplus = bisect_right(self._revisions, revision) - 1
        if surplus > 0:
            del self._clocks[:surplus]
            del self._revisions[:surplus]

    def thinned(self, count_max: int) -> list[tuple[int, int]]:
        """At most ``count_max`` of the `samples`, including the newest and the oldest.

        The gaps that this opens are at most a fixed fraction of their age. So recent times stay
        precise, and thinning the result again, as after each restart, does not add up the errors.
        """
        if len(self) <= count_max:
            return self.samples()
        divisor = count_max // 4
        while divisor and len(kept := self._spaced(divisor, count_max)) > count_max:
            divisor //= 2
        if not divisor:  # Too few to span the history at any precision.
            kept = [len(self) - 1, 0][:count_max]
        return [(self._clocks[each], self._revisions[each]) for each in reversed(kept)]

    def _spaced(self, divisor: int, count_max: int) -> list[int]:
        """Return positions, newest first, that skip no more time than their age over ``divisor``.

        Stops as soon as there are more than ``count_max``.
        """
        clocks = self._clocks
        position = len(clocks) - 1
        newest_ms, kept = clocks[position], [position]
        while position and len(kept) <= count_max:
            clock_ms = clocks[position]
            gap_ms = (newest_ms - clock_ms) // divisor
            position = bisect_left(clocks, clock_ms - gap_ms, 0, position - 1)
            kept.append(position)
        return kept

    def samples(self) -> list[tuple[int, int]]:
        """Every sample as (clock_ms, revision), oldest first."""
        return list(zip(self._clocks, self._revisions, strict=True))
