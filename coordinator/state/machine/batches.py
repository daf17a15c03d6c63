"""Applies consecutive puts, publishes, grants, releases and registrations as one batch. Pure.

The commands of a batch may be of any of these types and from any clients. They share the work
around a command: the accounts of the request table and of the quotas, the hash chain, and in the
replica the delivery to watches and the answers. A command is applied in one of two ways:

* A *plain* command writes one record without a lease, and may delete others. Most puts and
  publishes are plain. A *run* of them, all of one type, is written without transactions.
* Any other command is applied by the same function, in the same transaction, as outside a batch.

`apply_batch` leaves state, outcomes and hash chain exactly as `Machine.apply` would; tests compare
the two. A command that may be a retry, lacks permission or meets the cluster's quota ends the
batch, and goes through `Machine.apply`.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import chain, count, repeat
from typing import TYPE_CHECKING, Any, Final

from coordinator.state.keyspace.batches import write_batch
from coordinator.state.keyspace.records import OVERHEAD_BYTES, rows_of
from coordinator.state.machine.applied import AppliedBatch
from coordinator.state.machine.batch_outcomes import BatchOutcomes
from coordinator.state.machine.hash_chain import link_header
from coordinator.state.machine.namespaces import removal
from coordinator.state.machine.requests import Outcome
from coordinator.wire.command import Envelope, UnknownCommand
from coordinator.wire.raft import Entry, EntryType
from coordinator_sdk.protocol.kv import Put, PutResult

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.state.domain import PlainWrite, PlainWriter
    from coordinator.state.keyspace.records import Events
    from coordinator.state.keyspace.space import Space
    from coordinator.state.machine.machine import Machine
    from coordinator_sdk.protocol.kv import KeyValue

BATCH_BYTES: Final = 262_144
"""Approximate limit on the bytes that one batch writes; watchers get a batch in one item."""
BATCH_EVENTS: Final = 256
"""Approximate limit on the keys that the transactions of one batch change; it bounds their time."""
_TAG_END: Final = 512
"""How many bytes of an entry are searched for the command's tag; the sender's fields come first."""
_NORMAL: Final = EntryType.NORMAL

_Command = tuple[Entry, Envelope[Any]]


class BeforeBatch:
    """The records of one space as they are before a run; a `coordinator.state.domain.PlainView`.

    Attributes:
        life: The revision at which a restored cluster began; 0 if it was never restored.
        format: The cluster's format.
        clock_ms: The cluster's clock, the same for the whole batch.
    """

    __slots__ = ("_store", "clock_ms", "format", "get", "life")

    def __init__(self, machine: Machine, store: Space) -> None:
        self._store = store
        self.get: Callable[[bytes], KeyValue | None] = store.live.get
        self.life, self.format, self.clock_ms = machine.life, machine.format, machine.clock_ms

    def scan(
        self, start: bytes, end: bytes, limit: int = 1, reverse: bool = False
    ) -> list[KeyValue]:
        """Read up to ``limit`` records in (reverse) key order."""
        store = self._store
        return store.last(start, end, limit) if reverse else store.first(start, end, limit)


def plain_puts(before: BeforeBatch) -> PlainWriter:
    """Begin a run of puts."""
    record_of = before.get

    def write(put: Put, revision: int) -> PlainWrite | None:
        if put.lease or put.guard or put.prev_kv or put.ignore_value or put.ignore_lease:
            return None
        old = record_of(put.key)
        if old is not None and old.lease:
            return None
        return put.key, put.value, PutResult(revision), ()

    return write


def apply_batch(
    machine: Machine, entries: list[Entry], start: int, end: int
) -> AppliedBatch | None:
    """Apply the next commands, as long as they can be part of one batch.

    Args:
        machine: The state machine.
        entries: Committed entries; the one at ``start`` follows the last one applied.
        start: Position of the first one to apply.
        end: Position after the last one to apply.

    Returns:
        Their events and outcomes; None if the next entry must go through `Machine.apply`.
    """
    first = entries[start]
    if first.type is not _NORMAL or not machine.batched_tags.search(first.data, 0, _TAG_END):
        return None
    return _Batch(machine).apply(entries[start:end]) if _can_begin(machine) else None


def _can_begin(machine: Machine) -> bool:
    """Return whether the state allows a batch; no command of a batch changes that."""
    compacted = machine.keyspace.compact_revision
    return not (
        machine.is_just_restored
        or machine.alarms
        or machine.effects
        or (
            compacted
            and (machine.keyspace.is_sweepable or machine.audit_log.is_sweepable(compacted))
        )
    )


class _Batch:
    """One batch, with the work that is put off until its end."""

    __slots__ = (
        "_changes",
        "_event_count",
        "_links",
        "_machine",
        "_outcomes",
        "_requests",
        "_uncharged",
        "_written_bytes_max",
    )

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._requests = BatchOutcomes(machine.requests, machine.format)
        self._changes: list[Events] = []
        self._outcomes: list[Outcome] = []
        self._links: list[bytes] = []
        self._uncharged: Events = []
        self._event_count = 0
        self._written_bytes_max = machine.keyspace.written_bytes + BATCH_BYTES

    def apply(self, entries: list[Entry]) -> AppliedBatch | None:
        """Implement `apply_batch`."""
        machine, keyspace, outcomes = self._machine, self._machine.keyspace, self._outcomes
        commands = self._candidates(entries)
        command, is_full = next(commands, None), False
        while command is not None and not is_full and keyspace.bytes_used < machine.quota_bytes:
            entry, envelope = command
            if type(envelope.body) in machine.plain:
                command = self._write_run(command, commands)
            if machine.index < entry.index:
                if machine.auth.enabled and machine.authorize(envelope) is not None:
                    break
                self._transact(entry, envelope)
                command = next(commands, None)
            is_full = (
                self._event_count >= BATCH_EVENTS
                or keyspace.written_bytes >= self._written_bytes_max
            )
        if not outcomes:
            return None
        self._settle()
        self._charge()
        return AppliedBatch(self._changes, outcomes, is_full)

    def _candidates(self, entries: list[Entry]) -> Iterator[_Command]:
        """Yield the leading commands that may be in the batch; apply each before the next."""
        machine, is_first_try = self._machine, self._requests.is_first_try
        decode, batched, has_users = machine.codec.decode, machine.batched, machine.auth.enabled
        for entry in entries:
            try:
                envelope = decode(entry.data)
            except UnknownCommand:
                return
            if entry.type is not _NORMAL or type(envelope.body) not in batched:
                return
            if envelope.clock_ms != machine.clock_ms:
                # An earlier timestamp sets the clock back or is ignored: `Machine.apply` does that.
                if self._outcomes or envelope.clock_ms < machine.clock_ms:
                    return
                # This is harmless if `Machine.apply` gets the entry later.
                machine.advance_clock(envelope.clock_ms)
            if (
                (not envelope.actor if has_users else envelope.actor)
                or (envelope.client and not is_first_try(envelope))
                or (machine.removing and removal.is_frozen(machine, envelope.body))
            ):
                return
            yield entry, envelope

    def _settle(self) -> None:
        """Bring the request table and the hash chain up to date."""
        machine = self._machine
        machine.stamp_ms = machine.clock_ms
        self._requests.settle()
        machine.hash_chain.extend(self._links)
        self._links = []

    def _charge(self) -> None:
        """Bring the usage up to date; without quotas, no command depends on it."""
        if self._uncharged:
            usage, events, self._uncharged = self._machine.usage, self._uncharged, []
            usage.charge(usage.ledger(), events, may_refuse=False)

    def _transact(self, entry: Entry, envelope: Envelope[Any]) -> None:
        """Apply a command with its own function."""
        machine, kind = self._machine, type(envelope.body)
        txn = machine.transaction(entry, envelope)
        try:
            result = machine.applies[kind](txn, envelope.body)
            if kind not in machine.exempt:
                if machine.usage.has_quotas:
                    txn.charge(may_refuse=kind not in machine.essential)
                else:
                    self._uncharged += txn.keys.events
        except Exception as error:
            self._settle()
            refused = machine.fail(entry, envelope, txn, error)
            assert refused.outcome is not None
            self._changes.append(refused.events)
            self._outcomes.append(refused.outcome)
            return
        commit = txn.commit()
        machine.index, machine.term = entry.index, entry.term
        outcome = Outcome(commit.revision, result)
        if envelope.client:
            self._requests.add(envelope, entry.index, outcome)
        if events := commit.events:
            self._event_count += len(events)
            machine.changes.versions += rows_of(events)
            operation = machine.operations[kind]
            machine.audit_log.note(commit.revision, envelope, operation, machine.clock_ms)
        self._links.append(machine.link(outcome, commit.digests))
        self._changes.append(events)
        self._outcomes.append(outcome)

    def _write_run(self, first: _Command, rest: Iterator[_Command]) -> _Command | None:
        """Apply the plain commands of one type from ``first`` on; return the next command."""
        machine, keyspace = self._machine, self._machine.keyspace
        kind = type(first[1].body)
        space, begin = machine.plain[kind]
        write = begin(BeforeBatch(machine, keyspace.stores[space]))
        refusal_of = machine.authorize if machine.auth.enabled else None
        store_outcome, note_author = self._requests.add, machine.audit_log.note
        operation, clock_ms = machine.operations[kind], machine.clock_ms
        room = budget = min(
            machine.quota_bytes - keyspace.bytes_used,
            self._written_bytes_max - keyspace.written_bytes,
        )
        quota_bounds, checked = machine.usage.bounds[space], set[int]()
        revision, outcomes = keyspace.revision, self._outcomes
        writes: list[PlainWrite] = []
        following, last = None, first[0]
        for entry, envelope in chain((first,), rest):
            body = envelope.body
            if (
                type(body) is not kind
                or room <= 0
                or (refusal_of is not None and refusal_of(envelope) is not None)
                or (written := write(body, revision + 1)) is None
            ):
                following = entry, envelope
                break
            key, value, result, deleted = written
            if quota_bounds and bisect_right(quota_bounds, key) not in checked:
                # The whole run stays below the tightest quota, so that none of it can be refused.
                left, is_uniform = machine.usage.room_for(space, key)
                if is_uniform:
                    checked.add(bisect_right(quota_bounds, key))
                if left < budget:
                    room, budget = room - budget + left, left
                    if room <= 0:
                        following = entry, envelope
                        break
            revision += 1
            outcome, last = Outcome(revision, result), entry
            outcomes.append(outcome)
            if envelope.client:
                store_outcome(envelope, entry.index, outcome)
            note_author(revision, envelope, operation, clock_ms)
            room -= len(key) + len(value) + OVERHEAD_BYTES
            for gone in deleted:
                room -= len(gone) + OVERHEAD_BYTES
            writes.append(written)
        if writes:
            self._commit_run(space, writes, last)
        return following

    def _commit_run(self, space: int, writes: list[PlainWrite], last: Entry) -> None:
        """Write the records of a run that ends with the entry ``last``."""
        machine = self._machine
        indexes, revisions = count(machine.index + 1), count(machine.keyspace.revision + 1)
        run = write_batch(machine.keyspace, space, writes, machine.clock_ms)
        machine.index, machine.term = last.index, last.term
        self._charge()
        machine.usage.charge_batch(space, run.changes)
        machine.changes.versions += run.rows
        self._changes += run.changes
        headers = map(link_header, indexes, revisions, run.digests, run.counts)
        ends = repeat(machine.counts())
        self._links += map(b"".join, zip(headers, run.row_digests, ends, strict=False))
