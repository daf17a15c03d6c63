"""The keyspace: the published state of both spaces, with its history, quota and compaction.

Pure. Writes go through the one open `Transaction`. Reads see exactly the published state, even
while a large entry is being applied. Invariants:

- ``superseded`` and ``late`` are ordered by ``droppable_at``, and hold the versions of each key in
  history order, so sweeping always drops a key's oldest version.
- No version is dropped that is visible at, or was written at, the compact revision or later.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from operator import attrgetter
from typing import TYPE_CHECKING

from . import execute, refusals
from .ages import RevisionAges
from .history import TAIL_BYTES_MAX, RevisionLog, TimeIndex
from .leases import LeaseTable
from .ranges import CHUNK_KEYS, PendingRange, current_steps, drain, past_steps
from .records import (
    DIGEST_MASK,
    FIRST_REVISION,
    OVERHEAD_BYTES,
    SPACES,
    USER,
    Events,
    KeyspaceMeta,
    Row,
    RowPosition,
    Version,
    event_of,
    record_of,
    rows_digest,
    upper_bound,
)
from .space import Space
from .transaction import Transaction

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from coordinator_sdk.protocol.kv import (
        Event,
        KeyValue,
        Range,
        RangeResult,
        Txn,
        TxnResult,
    )

    from .published import PublishedSpace


class Keyspace:
    """All keys with their history, and the leases.

    Attributes:
        revision: The published revision.
        compact_revision: Reads below it are refused; 0 before the first compaction.
        origin: The revision to which a new cluster jumped from the first; 0 if it did not.
        bytes_used: The size that the quota bounds: every retained version, tombstones included,
            costs its key, its value and a fixed overhead. Replicated: equal on all members at the
            same applied index.
        written_bytes: Total size, counted the same way, of all that this process has written; not
            replicated.
        history_bytes: The part of `bytes_used` that belongs to superseded versions and tombstones.
        digest: The order-independent digest of the published live rows of both spaces.
        log: The tail of history in memory.
        times: When revisions happened.
        ages: How old they are at least.
        leases: Every lease.
        open: The transaction that is being applied.
    """

    def __init__(self, tail_bytes_max: int = TAIL_BYTES_MAX) -> None:
        self.stores = tuple(Space(number) for number in range(SPACES))
        self.revision = FIRST_REVISION
        self.compact_revision = 0
        self.origin = 0
        self.bytes_used = 0
        self.written_bytes = 0
        self.history_bytes = 0
        self.digest = 0
        self.superseded: deque[Version] = deque()
        """Versions in the order they were superseded in. Bounded by the quota, as ``late`` is."""
        self.late: deque[Version] = deque()
        """Tombstones, and versions superseded by their own entry: droppable one revision later."""
        self.log = RevisionLog(FIRST_REVISION, tail_bytes_max)
        self.times = TimeIndex()
        self.ages = RevisionAges()
        self.leases = LeaseTable()
        self.open: Transaction | None = None

    # -- the state as a whole --------------------------------------------------------------

    @property
    def meta(self) -> KeyspaceMeta:
        """The metadata to store with the rows published so far."""
        return KeyspaceMeta(
            self.revision, self.compact_revision, self.bytes_used, self.digest, self.origin
        )

    @property
    def live_bytes(self) -> int:
        """The part of `bytes_used` that no compaction can free."""
        return self.bytes_used - self.history_bytes

    @property
    def middle_revision(self) -> int:
        """The revision to compact to in order to drop about half of the history.

        Rounding up lets repeated halving drop all of it, which is needed: the last deleted value is
        kept up to the revision that deleted it.
        """
        return self.log.count_back(self.log.count_after(self.compact_revision) // 2)

    @property
    def is_sweepable(self) -> bool:
        """Whether `sweep` would drop anything."""
        compact = self.compact_revision
        queues = self.superseded, self.late
        return any(queue and queue[0].droppable_at <= compact for queue in queues)

    def key_count(self, space: int) -> int:
        """How many live keys a space has, the open transaction's changes included."""
        return len(self.stores[space].live)

    # -- writing ---------------------------------------------------------------------------

    def begin(self, clock_ms: int = 0) -> Transaction:
        """Open the transaction of one entry.

        Args:
            clock_ms: The entry's timestamp.

        Returns:
            The transaction; it must end before the next one begins.
        """
        assert self.open is None, "one entry at a time"
        txn = self.open = Transaction(self, clock_ms)
        return txn

    def supersede(self, store: Space, old: KeyValue, revision: int) -> int:
        """Add a live record that ``revision`` replaces to the history; return its size."""
        key = old.key
        sub = store.subs.pop(key, 0) if store.subs else 0
        size = len(key) + len(old.value) + OVERHEAD_BYTES
        # What a revision wrote must stay readable for a watch from that very revision.
        late = old.mod_revision == revision
        version = Version(
            key,
            store.number,
            old.mod_revision,
            sub,
            old.create_revision,
            old.version,
            old.lease,
            size,
            revision + 1 if late else revision,
        )
        (self.late if late else self.superseded).append(version)
        versions = store.history.get(key)
        if versions is None:
            store.history[key] = [version]
        else:
            versions.append(version)
        return size

    def compact(self, revision: int) -> None:
        """Make the history below a revision unreadable; `sweep` drops it later.

        Raises:
            Compacted: The revision is not above the compact revision.
            FutureRevision: The revision is above the current one.
        """
        assert self.open is None, "compaction is an entry of its own"
        if revision <= self.compact_revision:
            raise refusals.compacted(self.compact_revision)
        if revision > self.revision:
            raise refusals.future_revision(revision, self.revision)
        self.compact_revision = revision
        self.times.forget_below(revision)
        self.ages.forget_below(revision)

    def skip_revisions(self, count: int) -> None:
        """Jump to a later revision, and compact everything before it.

        For a restore; there must be no readers or watchers yet.

        Args:
            count: How many revisions to skip.
        """
        assert self.open is None, "no entry is half applied"
        self.revision += count
        self.compact_revision = self.revision
        self.log = RevisionLog(self.revision, self.log.bytes_max)
        self.times = TimeIndex()
        self.ages = RevisionAges()

    def raise_revision(self, revision: int) -> None:
        """Jump to a later revision, and keep the history; the watch hub must then be reset."""
        assert self.open is None, "no entry is half applied"
        self.log.skip_to(revision)
        self.revision = revision

    def sweep(self, limit: int) -> list[RowPosition]:
        """Drop at most ``limit`` versions that compaction has released, oldest first.

        The outcome depends only on the state, so every member drops the same ones at the same
        entry.

        Returns:
            The (mod_revision, sub) of the rows to delete from the state database.
        """
        assert self.open is None, "sweeping is no part of a transaction"
        dropped: list[RowPosition] = []
        # Cutting a list's front moves the rest: once per key and call, not once per version.
        cuts: dict[tuple[int, bytes], int] = {}
        while len(dropped) < limit:
            version = self._next_droppable()
            if version is None:
                break
            dropped.append((version.mod_revision, version.sub))
            self.bytes_used -= version.size
            self.history_bytes -= version.size
            place = (version.space, version.key)
            cuts[place] = cuts.get(place, 0) + 1
        for (space, key), count in cuts.items():
            store = self.stores[space]
            versions = store.history[key]
            del versions[:count]
            if not versions:
                del store.history[key]
                if key not in store.live:
                    store.deleted_keys.remove(key)
        if dropped and not self.is_sweepable:
            for store in self.stores:
                store.shrink_tables()
        return dropped

    def shrink_to(self, bytes_max: int, step: int) -> list[RowPosition]:
        """Compact and sweep until `bytes_used` is at most ``bytes_max``, or no history is left.

        Args:
            bytes_max: The size to reach.
            step: How many versions to drop at a time.

        Returns:
            The (mod_revision, sub) of the rows to delete from the state database.
        """
        dropped: list[RowPosition] = []
        while self.bytes_used > bytes_max:
            if self.is_sweepable:
                dropped += self.sweep(step)
            elif self.history_bytes and (middle := self.middle_revision) > self.compact_revision:
                self.compact(middle)
            else:
                break
        return dropped

    def _next_droppable(self) -> Version | None:
        superseded, late = self.superseded, self.late
        queue = superseded
        if late and (not superseded or late[0].droppable_at <= superseded[0].droppable_at):
            queue = late
        if not queue or queue[0].droppable_at > self.compact_revision:
            return None
        return queue.popleft()

    # -- reading ---------------------------------------------------------------------------

    def get(self, space: int, key: bytes) -> KeyValue | None:
        """The published record of a key."""
        store = self.stores[space]
        if self.open is None or not self.open.changed:
            return store.live.get(key)
        replaced = self.open.replaced(space)
        return replaced[key] if key in replaced else store.live.get(key)

    def published(self, space: int) -> Space | PublishedSpace:
        """The published records of a space, to count or scan before the next change."""
        if self.open is None or not self.open.changed:
            return self.stores[space]
        return self.open.published_space(space)

    def record_chunks(self, space: int, key: bytes, range_end: bytes) -> Iterator[list[KeyValue]]:
        """The published records of a range, in chunks; none is empty."""
        store = self.stores[space]
        for names in store.all_chunks(key, upper_bound(range_end), CHUNK_KEYS):
            records = [kv for kv in (self.get(space, name) for name in names) if kv is not None]
            if records:
                yield records

    def check_readable(self, revision: int) -> None:
        """Raise `FutureRevision` or `Compacted` unless the state at a revision can be read."""
        if revision > self.revision:
            raise refusals.future_revision(revision, self.revision)
        # A revision before the origin is mistyped, or is from a cluster that this one replaced.
        if revision < self.compact_revision or FIRST_REVISION < revision < self.origin:
            raise refusals.compacted(max(self.compact_revision, self.origin))

    def range(self, op: Range) -> RangeResult | PendingRange:
        """Answer a range from the published state, or as of the revision it asks for.

        Returns:
            The answer; or, if values of the past are not in memory, a `PendingRange` to be filled.

        Raises:
            FutureRevision: The revision is above the published one.
            Compacted: The revision is below the compact revision.
        """
        at = op.revision
        if at <= 0:
            at = self.revision
        else:
            self.check_readable(at)
        store = self.stores[op.space]
        if at == self.revision and (self.open is None or not self.open.changed):
            return drain(current_steps(store, op, self.revision))
        return drain(past_steps(store, op, at, self.revision, self.resolve))

    def read_txn(self, op: Txn) -> tuple[TxnResult, list[PendingRange]]:
        """Answer a transaction that only reads (`execute.only_reads`).

        Returns:
            The answer, and its ranges whose values must be filled before it is complete.

        Raises:
            FutureRevision: A range asks for a revision above the published one.
            Compacted: A range asks for a revision below the compact revision.
        """
        return execute.read(self, op)

    def check_revision(self, revision: int) -> None:
        """Reject a revision that a range inside a transaction cannot read.

        Raises:
            FutureRevision: It is above the published revision.
            Compacted: It is below the compact revision.
        """
        if revision > self.revision:
            raise refusals.future_revision(revision, self.revision)
        # etcd starts from compact revision -1, and compares negative revisions as they are.
        if revision < (self.compact_revision or -1):
            raise refusals.compacted(self.compact_revision)

    def lease_keys(self, lease_id: int, space: int = USER) -> list[bytes]:
        """The published keys attached to a lease, in order; none if it does not exist."""
        lease = self.leases.get(lease_id)
        keys = {} if lease is None else dict(lease.keys[space])
        if self.open is not None and self.open.changed:
            for key, old in self.open.replaced(space).items():
                keys.pop(key, None)
                if old is not None and old.lease == lease_id:
                    keys[key] = None
        return sorted(keys)

    def resolve(self, version: Version) -> KeyValue | None:
        """The record of an old version from the tail or the open transaction, if it is there."""
        record = self.log.record(version.mod_revision, version.sub)
        if record is None and self.open is not None:
            old = self.open.replaced(version.space).get(version.key)
            if old is not None and old.mod_revision == version.mod_revision:
                return old
        return record

    # -- events of the past ----------------------------------------------------------------

    def events_of_rows(self, rows: Sequence[Row], prev_kv: bool) -> PastEvents:
        """Rebuild the events of whole revisions from rows of the state database.

        Args:
            rows: All rows of a stretch of revisions, ordered by (mod_revision, sub). Revisions
                below the compact revision are skipped.
            prev_kv: Whether the records before the changes are wanted.

        Returns:
            The events, and the values to fetch before they are complete.
        """
        past = PastEvents()
        for row in rows:
            mod_revision, sub, space, key, _, version, _, _ = row
            if mod_revision < self.compact_revision:
                # Some of the rows may have been dropped already.
                continue
            event = event_of(row)
            past.add(space, event, sub)
            # The record before the first readable revision is itself not readable.
            if not prev_kv or version == 1 or mod_revision <= self.compact_revision:
                continue
            before = self._previous_version(space, key, (mod_revision, sub))
            if before is not None:
                past.set_before(event, before, self.resolve(before))
        return past

    def _previous_version(self, space: int, key: bytes, place: RowPosition) -> Version | None:
        versions = self.stores[space].history.get(key, [])
        position = bisect_left(versions, place, key=attrgetter("mod_revision", "sub"))
        if position == 0 or not versions[position - 1].version:
            return None
        return versions[position - 1]

    # -- hashing ---------------------------------------------------------------------------

    def digest_steps(
        self, revision: int = 0
    ) -> Generator[list[RowPosition], Sequence[bytes | None] | None, int]:
        """Recompute, in slices, the digest of the rows that were live at a revision.

        Writes may happen between slices; the revision stays pinned. At any revision, all members
        that have the same data get the same number, and at the published one it equals `digest`.

        Args:
            revision: The revision; 0 is the published one.

        Yields:
            The positions of values to fetch from the state database and to ``send`` in that order.
            An empty list is just a pause.

        Returns:
            The digest.

        Raises:
            FutureRevision: The revision is above the published one.
            Compacted: The revision is below the compact revision, or compaction overtook it.
        """
        if revision > self.revision:
            raise refusals.future_revision(revision, self.revision)
        at = revision or self.revision
        digest = 0
        for store in self.stores:
            for names in store.all_chunks(b"", None, CHUNK_KEYS):
                if at < self.compact_revision:
                    raise refusals.compacted(self.compact_revision)
                records: list[KeyValue] = []
                unresolved: list[Version] = []
                for name in names:
                    stored = store.find_at(name, at)
                    if isinstance(stored, Version):
                        record = self.resolve(stored)
                        if record is None:
                            unresolved.append(stored)
                            continue
                        stored = record
                    if stored is not None:
                        records.append(stored)
                values = yield [(version.mod_revision, version.sub) for version in unresolved]
                for version, value in zip(unresolved, values or (), strict=True):
                    if value is None:
                        raise refusals.compacted(self.compact_revision)
                    records.append(record_of(version, value))
                digest += rows_digest(store.number, records)
        return digest & DIGEST_MASK


class PastEvents:
    """Events rebuilt from rows.

    Attributes:
        revisions: (revision, events) in order; complete only after `fill`.
        missing: The positions of the values to fetch.
    """

    __slots__ = ("_unresolved", "missing", "revisions")

    def __init__(self) -> None:
        self.revisions: list[tuple[int, Events]] = []
        self.missing: list[RowPosition] = []
        self._unresolved: list[tuple[Event, Version]] = []

    def add(self, space: int, event: Event, sub: int) -> None:
        """Add the next event; ``sub`` must count up within a revision without gaps.

        Raises:
            Internal: A row is missing.
        """
        revision = event.kv.mod_revision
        if not self.revisions or self.revisions[-1][0] != revision:
            self.revisions.append((revision, []))
        events = self.revisions[-1][1]
        if len(events) != sub:
            raise refusals.damaged(f"row ({revision}, {len(events)}) of the history is missing")
        events.append((space, event))

    def set_before(self, event: Event, version: Version, record: KeyValue | None) -> None:
        """Set the record before a change, or remember that its value must be fetched."""
        event.prev_kv = record
        if record is None:
            self.missing.append((version.mod_revision, version.sub))
            self._unresolved.append((event, version))

    def fill(self, values: Sequence[bytes | None], compact_revision: int) -> None:
        """Fill in the fetched values, in the order of `missing`; None for one that is gone.

        Raises:
            Internal: A value is gone although no compaction has released it.
        """
        for (event, version), value in zip(self._unresolved, values, strict=True):
            if value is not None:
                event.prev_kv = record_of(version, value)
            elif event.kv.mod_revision > compact_revision:
                raise refusals.damaged(f"a row of revision {version.mod_revision} is missing")
        self.missing = []
        self._unresolved = []
