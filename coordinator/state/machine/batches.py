"""The fast path for batches of plain commands, which are most of what a busy cluster writes.

A plain command writes one record without a lease, may delete others, and returns only its own
result. Most puts and publishes are plain. `apply_batch` leaves state, outcomes and hash chain
exactly as `Machine.apply` would; tests compare the two. A command that is not plain, or is refused,
ends the batch and goes through `Machine.apply`.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import count, repeat
from typing import TYPE_CHECKING, Any, Final

import msgspec

from coordinator.state.keyspace.batches import write_batch
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.state.machine.applied import AppliedBatch
from coordinator.state.machine.hash_chain import link_header
from coordinator.state.machine.namespaces import removal
from coordinator.state.machine.requests import RECORDS_PER_CLIENT, StoredOutcome
from coordinator.wire.command import UnknownCommand
from coordinator.wire.raft import Entry, EntryType
from coordinator_sdk.protocol.kv import Put, PutResult

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.state.domain import PlainWrite, PlainWriter
    from coordinator.state.keyspace.space import Space
    from coordinator.state.machine.machine import Machine
    from coordinator.state.machine.requests import ClientOutcomes
    from coordinator.wire.command import Envelope
    from coordinator_sdk.protocol.kv import KeyValue

BATCH_BYTES: Final = 262_144
"""Approximate limit on the bytes that one batch writes; watchers get a batch in one item."""
_TAG_END: Final = 512
"""How many bytes of an entry are searched for the command's tag; the sender's fields come first."""
_NORMAL: Final = EntryType.NORMAL
_encode = msgspec.msgpack.Encoder().encode


class BeforeBatch:
    """The records of one space as they are before a batch; a `coordinator.state.domain.PlainView`.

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
    """Begin a batch of puts."""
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
    """Apply the next plain commands, as long as they have the same type and client.

    Args:
        machine: The state machine.
        entries: Committed entries; the one at ``start`` follows the last one applied.
        start: Position of the first one to apply.
        end: Position after the last one to apply.

    Returns:
        Their events and results; None if the next entry must go through `Machine.apply`.
    """
    first = entries[start]
    if first.type is not _NORMAL:
        return None
    for tag in machine.plain_tags:
        if first.data.find(tag, 0, _TAG_END) >= 0:
            break
    else:
        return None
    envelope = machine.codec.decode(first.data)
    kind = type(envelope.body)
    plain = machine.plain.get(kind)
    outcomes = machine.requests.outcomes_of(envelope.client)
    if plain is None or not _can_begin(machine, envelope, outcomes):
        return None
    if not machine.requests.has_room_for_batch(end - start, has_results=kind is not Put):
        return None
    if envelope.clock_ms != machine.clock_ms:
        # The clock only advances here, which is harmless if `Machine.apply` gets the entry later.
        machine.advance_clock(envelope.clock_ms)
    space, begin = plain
    write = begin(BeforeBatch(machine, machine.keyspace.stores[space]))
    if machine.removing:
        write = removal.unless_frozen(machine, write)
    writes = _accept(machine, envelope, outcomes, space, write, entries[start:end])
    if not writes:
        return None
    batch = write_batch(machine.keyspace, space, writes, machine.clock_ms)
    machine.usage.charge_batch(space, batch.changes)
    last = entries[start + len(writes) - 1]
    machine.changes.versions += batch.rows
    revision = machine.keyspace.revision + 1 - len(writes)
    operation = str(kind.__struct_config__.tag)
    machine.audit_log.note(revision, envelope, operation, machine.clock_ms)
    if outcomes is not None:
        machine.requests.used(envelope.client, outcomes, last.index)
        machine.requests.count_added(envelope.client, outcomes, len(writes))
    headers = map(link_header, count(first.index), count(revision), batch.digests, batch.counts)
    links = map(b"".join, zip(headers, batch.row_digests, repeat(machine.counts()), strict=False))
    machine.finish_batch(last, links)
    return AppliedBatch(batch.changes, [result for _, _, result, _ in writes])


def _accept(
    machine: Machine,
    first: Envelope[Any],
    outcomes: ClientOutcomes | None,
    space: int,
    write: PlainWriter,
    entries: list[Entry],
) -> list[PlainWrite]:
    """Collect a batch's writes and store its outcomes; ``first`` is the first entry's envelope."""
    keyspace, requests, decode = machine.keyspace, machine.requests, machine.codec.decode
    client, clock_ms, origin, actor = first.client, first.clock_ms, first.origin, first.actor
    kind, has_tiny_results = type(first.body), type(first.body) is Put
    refusal_of = machine.authorize if machine.auth.enabled else None
    revision, format = keyspace.revision, machine.format
    room = budget = min(machine.quota_bytes - keyspace.bytes_used, BATCH_BYTES)
    quota_bounds, checked = machine.usage.bounds[space], set[int]()
    records = {} if outcomes is None else outcomes.records
    floor = 0 if outcomes is None else outcomes.floor
    dropped_through = -1 if outcomes is None else outcomes.dropped_through
    writes: list[PlainWrite] = []
    envelope, uncounted_bytes = first, 0
    for entry in entries:
        if writes:
            try:
                envelope = decode(entry.data)
            except UnknownCommand:
                break
            if (
                entry.type is not _NORMAL
                or envelope.client != client
                or envelope.clock_ms != clock_ms
                or envelope.origin != origin
                or envelope.actor != actor
                or envelope.trace
                or envelope.cause
            ):
                break
        body, sequence = envelope.body, envelope.sequence
        if type(body) is not kind or room <= 0 or sequence in records or sequence < floor:
            break
        if len(records) >= RECORDS_PER_CLIENT or sequence <= dropped_through:
            break
        if refusal_of is not None and refusal_of(envelope) is not None:
            break
        written = write(body, revision + 1)
        if written is None:
            break
        key, value, result, deleted = written
        if bisect_right(quota_bounds, key) not in checked:
            # The whole batch stays below the tightest quota, so that none of it can be refused.
            left, is_uniform = machine.usage.room_for(space, key)
            if is_uniform:
                checked.add(bisect_right(quota_bounds, key))
            if left < budget:
                room, budget = room - budget + left, left
                if room <= 0:
                    break
        revision += 1
        if outcomes is not None:
            if envelope.floor > floor:
                if uncounted_bytes:
                    requests.hold(client, outcomes, uncounted_bytes, entry.index - 1, format)
                    uncounted_bytes = 0
                floor = envelope.floor
                requests.raise_floor(client, outcomes, floor)
            if has_tiny_results:
                records[sequence] = StoredOutcome(body, 0, "", revision, None, False, result)
            else:
                raw = _encode(result)
                uncounted_bytes += len(raw)
                records[sequence] = StoredOutcome(body, 0, "", revision, None, False, None, raw)
        room -= len(key) + len(value) + OVERHEAD_BYTES
        for gone in deleted:
            room -= len(gone) + OVERHEAD_BYTES
        writes.append(written)
    if outcomes is not None and uncounted_bytes:
        requests.hold(client, outcomes, uncounted_bytes, entries[len(writes) - 1].index, format)
    return writes


def _can_begin(machine: Machine, envelope: Envelope[Any], outcomes: ClientOutcomes | None) -> bool:
    """Return whether the state allows a batch to begin with a command."""
    keyspace, client = machine.keyspace, envelope.client
    compacted = keyspace.compact_revision
    if (
        machine.is_just_restored
        or machine.alarms
        or machine.effects
        or envelope.trace
        or envelope.cause
        or (client and outcomes is None)
        # An earlier timestamp sets the clock back or is ignored: `Machine.apply` handles both.
        or envelope.clock_ms < machine.clock_ms
        or (compacted and (keyspace.is_sweepable or machine.audit_log.is_sweepable(compacted)))
    ):
        return False
    if machine.auth.enabled:
        return bool(envelope.actor) and (outcomes is None or outcomes.actor == envelope.actor)
    return not envelope.actor
