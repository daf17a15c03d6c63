"""Runs of plain commands, which are most of what a busy cluster writes. Pure.

A plain command writes one record without a lease, may delete others, and returns only its own
result. Most puts and publishes are plain. A run is a part of a batch: consecutive plain commands of
one type, from any clients, whose records are written together and without transactions.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import count, repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from coordinator.state.keyspace.batches import write_batch
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.state.machine.hash_chain import link_header
from coordinator.state.machine.requests import Outcome
from coordinator_sdk.protocol.kv import Put, PutResult

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.state.domain import PlainWrite, PlainWriter
    from coordinator.state.keyspace.records import Events
    from coordinator.state.keyspace.space import Space
    from coordinator.state.machine.machine import Machine
    from coordinator.wire.command import Envelope
    from coordinator_sdk.protocol.kv import KeyValue

_author_of = attrgetter("actor", "origin", "cause", "trace")


class BeforeRun:
    """The records of one space as they are before a run; a `coordinator.state.domain.PlainView`.

    Attributes:
        restore_revision: As in `DomainTxn`.
        format: The cluster's format.
        clock_ms: The cluster's clock, the same for the whole run.
    """

    __slots__ = ("_store", "clock_ms", "format", "get", "restore_revision")

    def __init__(self, machine: Machine, store: Space) -> None:
        self._store = store
        self.get: Callable[[bytes], KeyValue | None] = store.live.get
        self.format, self.clock_ms = machine.format, machine.clock_ms
        self.restore_revision = machine.restore_revision

    def scan(
        self, start: bytes, end: bytes, limit: int = 1, reverse: bool = False
    ) -> list[KeyValue]:
        """Read up to ``limit`` records in (reverse) key order."""
        store = self._store
        return store.last(start, end, limit) if reverse else store.first(start, end, limit)


def plain_puts(before: BeforeRun) -> PlainWriter:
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


class Run:
    """Collects plain commands; nothing else may change the keyspace until `write`.

    Args:
        machine: The state machine, whose next entry begins the run.
        kind: The type of the commands.
        bytes_max: The run takes no more commands once it has about this size.
    """

    def __init__(self, machine: Machine, kind: type[Any], bytes_max: int) -> None:
        self._machine, self.kind = machine, kind
        self._space, begin = machine.plain[kind]
        self._writer: PlainWriter = begin(BeforeRun(machine, machine.keyspace.stores[self._space]))
        self._bytes = 0
        self._bytes_max = min(bytes_max, machine.quota_bytes - machine.keyspace.bytes_used)
        self._checked: set[int] = set()
        """The segments of keys whose quotas `_bytes_max` respects."""
        self._writes: list[PlainWrite] = []
        self._commands: list[Envelope[Any]] = []

    def take(self, commands: list[Envelope[Any]]) -> list[Outcome]:
        """Add the leading commands that fit, and return their outcomes; a misfit ends the run."""
        machine, kind, writer, writes = self._machine, self.kind, self._writer, self._writes
        refusal_of = machine.authorize if machine.auth.enabled else None
        has_quotas, size = machine.usage.has_quotas, self._bytes
        outcomes: list[Outcome] = []
        for revision, envelope in enumerate(commands, machine.keyspace.revision + len(writes) + 1):
            body = envelope.body
            if type(body) is not kind or (refusal_of and refusal_of(envelope) is not None):
                break
            try:
                written = writer(body, revision)
            except Exception:
                break  # The command meets the fault again in its own transaction, and fails alone.
            if written is None:
                break
            key, value, result, deleted = written
            if has_quotas:
                self._respect_quotas_of(key)
            if size >= self._bytes_max:
                break
            size += len(key) + len(value) + OVERHEAD_BYTES
            for gone in deleted:
                size += len(gone) + OVERHEAD_BYTES
            writes.append(written)
            outcomes.append(Outcome(revision, result))
        self._bytes = size
        self._commands += commands[: len(outcomes)]
        return outcomes

    def _respect_quotas_of(self, key: bytes) -> None:
        """Keep the whole run below the tightest quota, so that none of it can be refused."""
        usage = self._machine.usage
        segment = bisect_right(usage.bounds[self._space], key)
        if segment not in self._checked:
            room, is_uniform = usage.room_for(self._space, key)
            self._bytes_max = min(self._bytes_max, room)
            if is_uniform:
                self._checked.add(segment)

    def write(self) -> tuple[list[Events], Iterator[bytes]]:
        """Apply the commands; return the events of each, and its link of the hash chain."""
        machine, commands = self._machine, self._commands
        if not commands:
            return [], iter(())
        first, indexes = machine.keyspace.revision + 1, count(machine.index + 1)
        written = write_batch(machine.keyspace, self._space, self._writes, machine.clock_ms)
        machine.index += len(commands)
        machine.usage.charge_batch(self._space, written.changes)
        machine.changes.versions += written.rows
        operation = machine.operations[self.kind]
        has_one_author = len(set(map(_author_of, commands))) == 1
        for revision, envelope in enumerate(commands[:1] if has_one_author else commands, first):
            machine.audit_log.record(revision, envelope, operation, machine.clock_ms)
        headers = map(link_header, indexes, count(first), written.digests, written.counts)
        parts = zip(headers, written.row_digests, repeat(machine.counts()), strict=False)
        return written.changes, map(b"".join, parts)
