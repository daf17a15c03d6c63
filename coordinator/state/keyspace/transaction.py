"""The transaction in which one log entry changes the keyspace.

Pure. A transaction changes the live state in place, and keeps what it needs to roll back. It reads
its own writes. Other readers still see the published state, which `Keyspace` reconstructs from the
records that the transaction replaced. An entry yields at most one revision, and only if it changed
a key.

After an error, call `Transaction.rollback` to undo all changes so far, leases included.
"""

from __future__ import annotations

from functools import partial
from itertools import islice
from struct import pack
from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.kv import (
    Event,
    EventType,
    KeyValue,
    Range,
    RangeResult,
)

from . import execute, refusals
from .leases import PLAIN, StoredLease
from .published import PublishedSpace
from .ranges import CHUNK_KEYS, PendingRange, Steps, current_steps, drain, past_steps
from .records import (
    DIGEST_MASK,
    DIGEST_WEIGHTS,
    OVERHEAD_BYTES,
    SYSTEM,
    Commit,
    Events,
    Row,
    Version,
    row_digest,
    rows_of,
    upper_bound,
)
from .removal import is_bulk, remove_records
from .space import DIGESTS_MAX
from .undo import LeaseUndo, roll_back

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .execute import Op, OpResult
    from .keyspace import Keyspace
    from .space import Space

_PUT: Final = int(EventType.PUT)
_DELETE: Final = int(EventType.DELETE)


class Transaction:
    """One entry's changes, from `Keyspace.begin` to `commit` or `rollback`.

    Attributes:
        events: The changes so far, in order; the commit keeps this very list.
        published: The revision that other readers see.
        revision: The revision this entry will have if it changes a key.
        pending: Historical ranges that were executed and need values from the database.
        reads_history: Whether a historical range was executed; the same on every member.
    """

    __slots__ = (
        "_added_bytes",
        "_digest",
        "_digests",
        "_history_bytes",
        "_lease_changes",
        "_leases",
        "_prepared",
        "_published_spaces",
        "_stores",
        "_undo_leases",
        "clock_ms",
        "events",
        "keyspace",
        "pending",
        "published",
        "reads_history",
        "revision",
    )

    def __init__(self, keyspace: Keyspace, clock_ms: int) -> None:
        self.keyspace = keyspace
        self._stores = keyspace.stores
        self._leases = keyspace.leases
        self.events: Events = []
        self._undo_leases: list[LeaseUndo] = []
        self._added_bytes = 0
        self._history_bytes = 0
        self._digest = 0
        self._digests: list[int] = []
        self._lease_changes: dict[int, bytes | None] | None = None
        self._published_spaces: list[PublishedSpace] | None = None
        self._prepared: tuple[list[Row], bytearray] | None = None
        self.clock_ms = clock_ms
        self.published = keyspace.revision
        self.revision = keyspace.revision + 1
        self.pending: list[PendingRange] = []
        self.reads_history = False

    # -- reading ---------------------------------------------------------------------------

    @property
    def changed(self) -> bool:
        """Whether a key has been changed so far."""
        return bool(self.events)

    @property
    def grown_bytes(self) -> int:
        """By how much the live records have grown so far; negative if they have shrunk."""
        return self._added_bytes - self._history_bytes

    @property
    def header_revision(self) -> int:
        """The revision to put in the header of an answer given now."""
        return self.revision if self.events else self.published

    def get(self, space: int, key: bytes) -> KeyValue | None:
        """The live record of a key, own writes included."""
        return self._stores[space].live.get(key)

    def get_lease(self, lease_id: int) -> StoredLease | None:
        """A lease, own changes included."""
        return self._leases.by_id.get(lease_id)

    def record_chunks(self, space: int, key: bytes, range_end: bytes) -> Iterator[list[KeyValue]]:
        """The live records of a range, in chunks; keys may be changed between chunks."""
        store = self._stores[space]
        for names in store.live_chunks(key, upper_bound(range_end), CHUNK_KEYS):
            yield list(map(store.live.__getitem__, names))

    def range_steps(self, op: Range) -> Steps[RangeResult]:
        """Answer a range: own writes included, unless it asks for a revision.

        Values of the past that are not in memory are left empty, and the range is added to
        `pending`.

        Raises:
            FutureRevision: The revision is above the published one.
            Compacted: The revision is below the compact revision.
        """
        store = self._stores[op.space]
        if op.revision == 0:
            return (yield from current_steps(store, op, self.header_revision))
        self.keyspace.check_revision(op.revision)
        self.reads_history = True
        if op.revision < 0 or (op.revision == self.published and not self.events):
            return (yield from current_steps(store, op, self.header_revision))
        result = yield from past_steps(
            store, op, op.revision, self.header_revision, self.keyspace.resolve
        )
        if isinstance(result, PendingRange):
            self.pending.append(result)
            return result.result
        return result

    # -- keys ------------------------------------------------------------------------------

    def put(self, space: int, key: bytes, value: bytes, lease: int = 0) -> KeyValue:
        """Write a key. Without a lease, the key is detached from the lease that it had.

        Raises:
            LeaseNotFound: The lease does not exist.
        """
        if lease and lease not in self._leases.by_id:
            raise refusals.lease_not_found(lease)
        store = self._stores[space]
        revision = self.revision
        events = self.events
        sub = len(events)
        digests = store.digests
        if len(digests) >= DIGESTS_MAX:
            digests.clear()
        old = store.live.get(key)
        if old is None:
            new = KeyValue(key, revision, revision, 1, lease, value)
            digest = row_digest(new)
            store.keys.insert(key)
            if key in store.history:
                store.deleted_keys.remove(key)
            self._digest += digest * DIGEST_WEIGHTS[space]
            if lease:
                self._leases.attach(space, new)
        else:
            new = KeyValue(key, old.create_revision, revision, old.version + 1, lease, value)
            digest = row_digest(new)
            self._history_bytes += self.keyspace.supersede(store, old, revision)
            before = digests.get(key)
            if before is None:
                before = row_digest(old)
            self._digest += (digest - before) * DIGEST_WEIGHTS[space]
            if lease != old.lease:
                if old.lease:
                    self._leases.detach(space, old)
                if lease:
                    self._leases.attach(space, new)
            elif lease and space == SYSTEM:
                self._leases.resize(lease, len(value) - len(old.value))
        store.live[key] = new
        digests[key] = digest
        if sub:
            store.subs[key] = sub
        self._added_bytes += len(key) + len(value) + OVERHEAD_BYTES
        events.append((space, Event(_PUT, new, old)))
        self._digests.append(digest)
        return new

    def delete(self, space: int, key: bytes) -> KeyValue | None:
        """Delete a key and return its record; None if there was none."""
        store = self._stores[space]
        old = store.live.get(key)
        if old is not None:
            self._remove(store, old)
        return old

    def delete_range_steps(
        self, space: int, key: bytes, range_end: bytes, deleted: list[KeyValue] | None = None
    ) -> Steps[int]:
        """Delete a range of keys, in order and in slices.

        Args:
            space: The space.
            key: The first key.
            range_end: As in `Range`; must not be empty.
            deleted: If given, the deleted records are appended to it.

        Yields:
            Nothing, between chunks of keys.

        Returns:
            How many keys were deleted.
        """
        store = self._stores[space]
        count = 0
        for names in store.live_chunks(key, upper_bound(range_end), CHUNK_KEYS):
            records = self._remove_all(store, names)
            if deleted is not None:
                deleted += records
            count += len(names)
            yield
        return count

    def _remove_all(self, store: Space, keys: list[bytes]) -> list[KeyValue]:
        """Delete existing keys, given in order; return their records."""
        records = list(map(store.live.__getitem__, keys))
        if not is_bulk(records, self.revision):
            for record in records:
                self._remove(store, record)
            return records
        self.events += remove_records(
            self.keyspace, store, records, self.revision, len(self.events)
        )
        digests = [store.digests.pop(record.key, 0) or row_digest(record) for record in records]
        self._digests += digests
        self._digest -= sum(digests) * DIGEST_WEIGHTS[store.number]
        tombstone_bytes = sum(map(len, keys)) + OVERHEAD_BYTES * len(keys)
        record_bytes = tombstone_bytes + sum([len(record.value) for record in records])
        self._added_bytes += tombstone_bytes
        self._history_bytes += tombstone_bytes + record_bytes
        return records

    def _remove(self, store: Space, old: KeyValue) -> None:
        key = old.key
        space = store.number
        sub = len(self.events)
        revision = self.revision
        self._history_bytes += self.keyspace.supersede(store, old, revision)
        size = len(key) + OVERHEAD_BYTES
        tombstone = Version(key, space, revision, sub, 0, 0, 0, size, revision + 1)
        self.keyspace.late.append(tombstone)
        store.history[key].append(tombstone)
        del store.live[key]
        store.keys.remove(key)
        store.deleted_keys.insert(key)
        if old.lease:
            self._leases.detach(space, old)
        digest = store.digests.pop(key, None) or row_digest(old)
        self._digest -= digest * DIGEST_WEIGHTS[space]
        self._digests.append(digest)
        self._added_bytes += size
        self._history_bytes += size
        gone = KeyValue(key, 0, revision)
        self.events.append((space, Event(_DELETE, gone, old)))

    # -- operations ------------------------------------------------------------------------

    def execute(self, op: Op) -> OpResult:
        """Execute an operation on the user keys, with etcd's semantics.

        The operation must have passed `check.check`; its guard is not checked here.

        Raises:
            InvalidRequest: A key that must exist does not.
            LeaseNotFound: A put names a lease that does not exist.
            FutureRevision: A range asks for a revision above the published one.
            Compacted: A range asks for a revision below the compact revision.
        """
        return drain(execute.steps(self, op))

    # -- leases ----------------------------------------------------------------------------

    def grant_lease(
        self,
        lease_id: int,
        ttl_ms: int,
        kind: str = PLAIN,
        data: bytes = b"",
        ttl_ms_min: int = 0,
        owner: str = "",
    ) -> StoredLease:
        """Create a lease.

        Args:
            lease_id: A positive id, chosen before the command was proposed.
            ttl_ms: How long it lives after a renewal.
            kind: Plain or session.
            data: Opaque bytes kept with it.
            ttl_ms_min: A shorter TTL is raised to this one.
            owner: The user that it belongs to; empty for none.

        Returns:
            The lease.

        Raises:
            InvalidRequest: The TTL is too large.
            AlreadyExists: The id is taken.
        """
        lease = self._leases.add(lease_id, ttl_ms, kind, data, ttl_ms_min, owner)
        self._undo_leases.append((len(self.events), partial(self._leases.remove, lease_id)))
        self._record_lease(lease_id, lease)
        return lease

    def revoke_lease(self, lease_id: int) -> int:
        """Like `revoke_lease_steps`, without pauses."""
        return drain(self.revoke_lease_steps(lease_id))

    def revoke_lease_steps(self, lease_id: int) -> Steps[int]:
        """Delete a lease with its keys, in slices; return how many keys there were.

        Keys are deleted in order, user keys before system keys.

        Raises:
            LeaseNotFound: There is no such lease.
        """
        lease = self.get_lease(lease_id)
        if lease is None:
            raise refusals.lease_not_found(lease_id)
        count = 0
        for store in self._stores:
            keys = yield from lease.sorted_keys_steps(store.number)
            while chunk := list(islice(keys, CHUNK_KEYS)):
                self._remove_all(store, chunk)
                count += len(chunk)
                yield
        assert lease.key_count == 0, "a lease ends after its keys"
        self._leases.remove(lease_id)
        self._undo_leases.append((len(self.events), partial(self._leases.put, lease)))
        self._record_lease(lease_id, None)
        return count

    def _record_lease(self, lease_id: int, lease: StoredLease | None) -> None:
        if self._lease_changes is None:
            self._lease_changes = {}
        self._lease_changes[lease_id] = None if lease is None else lease.dump()

    # -- the end ---------------------------------------------------------------------------

    def prepare_rows_steps(self) -> Steps[None]:
        """Prepare the rows and digests of the changes in slices; a later call continues.

        Yields:
            Nothing, between chunks of changes.
        """
        if self._prepared is None:
            self._prepared = [], bytearray()
        rows, digests = self._prepared
        events = self.events
        while (start := len(rows)) < len(events):
            end = start + CHUNK_KEYS
            rows += rows_of(events[start:end], start)
            chunk = self._digests[start:end]
            digests += pack(f">{len(chunk)}Q", *chunk)
            yield

    def prepared_rows(self) -> tuple[list[Row], bytes]:
        """Return the rows of all changes for the state database, and their digests for the chain.

        Whatever `prepare_rows_steps` has not prepared yet is done at once.
        """
        drain(self.prepare_rows_steps())
        assert self._prepared is not None
        rows, digests = self._prepared
        return rows, bytes(digests)

    def commit(self) -> Commit:
        """Publish the entry's changes. The transaction must not be used after it."""
        keyspace = self.keyspace
        assert keyspace.open is self, "a transaction ends once"
        keyspace.open = None
        leases = () if self._lease_changes is None else tuple(self._lease_changes.items())
        revision, events, added_bytes = self.revision, self.events, self._added_bytes
        if not events:
            return Commit(self.published, events, leases)
        keyspace.revision = revision
        keyspace.bytes_used += added_bytes
        keyspace.written_bytes += added_bytes
        keyspace.history_bytes += self._history_bytes
        keyspace.digest = (keyspace.digest + self._digest) & DIGEST_MASK
        keyspace.log.append(revision, events, added_bytes + self._history_bytes)
        keyspace.times.record(self.clock_ms, revision)
        return Commit(revision, events, leases, self._digests)

    def rollback(self) -> None:
        """Undo all changes. The transaction must not be used after it."""
        assert self.keyspace.open is self, "a transaction ends once"
        roll_back(self.keyspace, self.events, self._undo_leases, self.revision)
        self.keyspace.open = None

    def replaced(self, space: int) -> dict[bytes, KeyValue | None]:
        """The published records of the keys changed so far; None where there was none."""
        return self.published_space(space).replaced()

    def published_space(self, space: int) -> PublishedSpace:
        """A space as other readers see it."""
        if self._published_spaces is None:
            self._published_spaces = [PublishedSpace(store, self.events) for store in self._stores]
        return self._published_spaces[space]
