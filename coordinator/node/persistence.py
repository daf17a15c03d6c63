"""Writes the state to its database, truncates the log, and reads old revisions."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, TypeVar

import msgspec

from coordinator.state.permissions.audit_log import AuditRecord, decode_record
from coordinator.storage.backup import save_backup
from coordinator.storage.errors import StorageClosed
from coordinator.storage.state import (
    REVISIONS_BYTES,
    VALUE,
    StateBatch,
    StateStore,
    VersionRow,
)
from coordinator.storage.stream import read_snapshot
from coordinator.storage.sync_queue import LogState
from coordinator.storage.upkeep import SpaceReclaimer, release_space
from coordinator.storage.verification import verify_state
from coordinator.storage.write_behind import WriteBehind

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Hashable
    from pathlib import Path

    from coordinator.node.opened import OpenedMember
    from coordinator.raft import Log
    from coordinator.state.machine.machine import Machine
    from coordinator.storage.backup import BackupStatus
    from coordinator.storage.wal import LogWriter
    from coordinator.wire.raft import Entry

Result = TypeVar("Result")

CUT_CHECK_ENTRIES: Final = 5_000
"""Entries between two checks of whether the log can be cut."""
CUT_CHECK_BYTES: Final = 16 << 20
"""Bytes between two such checks, because entries may be large."""
LOG_BYTES_MAX: Final = 64 << 20
"""Limit on the size of the entries kept in memory, and so in the log, whatever their number."""
PINNED_BYTES_MAX: Final = 256 << 20
"""The higher limit while entries are pinned for a member that is receiving a snapshot."""
ENTRY_BYTES: Final = 128
"""Approximate size of an entry without its payload."""
COLLECT_ROWS: Final = 2_000
"""Changed rows at which a batch is queued without waiting for the next tick."""
SAVE_SECONDS: Final = 0.5
"""How long changes are buffered for one transaction, unless there are many."""
REVISIONS_ROWS: Final = 2_000
TIMES_EVERY_MS: Final = 60_000
"""How often the (time, revision) samples, which map ages to revisions, are saved."""
TIMES_MAX: Final = 4000
"""Number of saved samples. The default hour of history fits; a longer one is thinned."""
AGES_MAX: Final = 1000
"""The same for `RevisionAges`, whose precision affects only when history is compacted."""

_log = logging.getLogger("coordinator.node")


class Persistence:
    """Writes the machine's changes to the state database in the background, and cuts the log.

    When a snapshot replaces the state, `release` closes the database and `resume` continues with
    the new one; reads of old revisions wait in between.

    Args:
        booted: The opened member.
        entries_kept: Entries kept in the log for followers that lag.
        on_failure: Called with an error after which the member must stop.
    """

    def __init__(
        self,
        booted: OpenedMember,
        *,
        entries_kept: int,
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._machine: Machine = booted.machine
        self._recent_log = booted.recent_log
        self._identity = booted.identity
        self._log = booted.log
        self._store = booted.store
        self._metadata = booted.metadata
        self._cut_checked_index = self._counted_index = self._machine.index
        self._grown_bytes = 0
        self._entries_kept = entries_kept
        self._collected_index = self._machine.index
        self._lacks_space = False
        self._was_full = False
        self._times_due_ms = self._machine.clock_ms + TIMES_EVERY_MS
        self._seen_durable = self._machine.index
        self._revisions: deque[tuple[int, int]] = deque()  # (index, revision) per queued batch.
        self._pins: dict[Hashable, int] = {}
        self._on_failure = on_failure
        self._is_released = False
        self._is_closed = False
        self._is_readable = asyncio.Event()
        self._is_readable.set()
        self._write_behind = self._start_writing()

    def _start_writing(self) -> WriteBehind:
        write_behind = WriteBehind(
            self._store,
            on_error=self._on_failure,
            on_space=self.set_has_space,
            flush_interval_seconds=SAVE_SECONDS,
        )
        write_behind.start()
        self._upkeep = SpaceReclaimer(self._store)
        self._upkeep.start()
        return write_behind

    @property
    def is_behind(self) -> bool:
        """Whether the database is too far behind to take proposals."""
        return self._is_released or self._write_behind.is_full

    @property
    def pending_write(self) -> int | None:
        """Identifies the transaction in progress; None if there is none, or it waits for space."""
        return None if self._lacks_space else self._write_behind.pending_write

    @property
    def is_disk_full(self) -> bool:
        """Whether the disk has no space left, for the log or the database."""
        log = self._log
        return self._lacks_space or (log is not None and log.state is LogState.NO_SPACE)

    def set_has_space(self, has_space: bool) -> None:
        """Record whether the database has disk space."""
        self._lacks_space = not has_space

    def _report_space(self) -> None:
        if self._was_full:
            _log.warning(
                "the disk is full: until there is space again, only commands that free space or "
                "are essential are accepted"
            )
        else:
            _log.info("the disk has space again")

    def collect(self) -> None:
        """Queue the collected changes for writing if there are many."""
        if len(self._machine.changes.versions) >= COLLECT_ROWS:
            self._queue_batch()

    def tick(self) -> None:
        """Queue all collected changes for writing, and cut the log to what has become durable."""
        if self.is_disk_full != self._was_full:
            self._was_full = not self._was_full
            self._report_space()
        if self._machine.index != self._collected_index:
            self._queue_batch()
        if self._write_behind.durable_index != self._seen_durable:
            self._seen_durable = self._write_behind.durable_index
            self._on_durable(self._seen_durable)
        self._machine.keyspace.log.free_evicted()

    def save_metadata(self) -> None:
        """Queue metadata for writing that has changed without an entry."""
        self._queue_batch()

    def _queue_batch(self) -> None:
        machine = self._machine
        if self._is_released:
            return
        self._collected_index = machine.index
        self._revisions.append((machine.index, machine.keyspace.revision))
        batch = machine_batch(machine)
        batch.meta |= self._metadata()
        due_in_ms = self._times_due_ms - machine.clock_ms
        if not 0 < due_in_ms <= TIMES_EVERY_MS or self._is_closed:  # The clock may have gone back.
            self._times_due_ms = machine.clock_ms + TIMES_EVERY_MS
            batch.meta["times"] = machine.keyspace.times.thinned(TIMES_MAX)
            batch.meta["ages"] = machine.keyspace.ages.saved(AGES_MAX)
        self._write_behind.add(batch)

    def _on_durable(self, durable_index: int) -> None:
        """Release history and log entries now that the database is durable up to an index."""
        keyspace = self._machine.keyspace
        while self._revisions and self._revisions[0][0] <= durable_index:
            keyspace.log.persisted(self._revisions.popleft()[1])
        if self._recent_log is not None and self._log is not None:
            self._maybe_cut(self._log, self._recent_log, durable_index)

    def _maybe_cut(self, log: LogWriter, recent: Log, durable_index: int) -> None:
        """Cut the log if it has grown enough since the last check, or there are no followers."""
        self._count_entries(recent)
        new_entries = durable_index - self._cut_checked_index
        is_long = new_entries >= CUT_CHECK_ENTRIES or self._grown_bytes >= CUT_CHECK_BYTES
        if is_long or not self._has_followers:
            self._cut_checked_index = durable_index
            self._grown_bytes = 0
            self._cut(log, recent, durable_index)

    def _count_entries(self, recent: Log) -> None:
        counted = max(self._counted_index, recent.base_index)
        self._grown_bytes += _entries_bytes(recent.entries_after(counted))
        self._counted_index = recent.last_index

    def _cut(self, log: LogWriter, recent: Log, durable_index: int) -> None:
        """Drop the entries that neither a restart nor a slow follower will need.

        Entries that the database does not hold durably are never dropped. Pinned ones are dropped
        only beyond `PINNED_BYTES_MAX`; the member that needed them then gets another snapshot.
        """
        entries = recent.entries_after(recent.base_index)
        # Keep some entries for slow followers, if there are any, but within the size limit.
        kept = self._entries_kept if self._has_followers else 0
        cut = max(durable_index - kept, _surplus_end(entries, LOG_BYTES_MAX))
        if self._pins:
            cut = min((cut, *self._pins.values()))
            cut = max(cut, _surplus_end(entries, PINNED_BYTES_MAX))
        cut = min(cut, durable_index, recent.durable)
        if cut > recent.base_index:
            log.cut(cut)
            recent.trim(cut)

    @property
    def _has_followers(self) -> bool:
        conf = self._machine.conf_state
        return len(conf.voters) + len(conf.learners) > 1

    def pin(self, holder: Hashable, index: int) -> None:
        """Keep the entries above ``index`` in the log; replaces what the holder pinned before."""
        self._pins[holder] = index

    def advance_pin(self, holder: Hashable, index: int) -> None:
        """Move a holder's pin up to a later index; does nothing if it has no pin."""
        if holder in self._pins:
            self._pins[holder] = max(index, self._pins[holder])

    def unpin(self, holder: Hashable) -> None:
        """Remove a holder's pin, if it has one."""
        self._pins.pop(holder, None)

    async def flush(self) -> int:
        """Make everything applied so far durable; return the durable index.

        Raises:
            StorageError: The database failed, or a snapshot is replacing it.
        """
        if self._is_released:
            raise StorageClosed("a snapshot is replacing the state database")
        self._queue_batch()
        await self._write_behind.flush()
        return self._write_behind.durable_index

    def read_snapshot(self) -> AsyncGenerator[bytes, None]:
        """Return the chunks of a consistent snapshot, no older than the last `flush`."""
        return read_snapshot(self._store)

    async def save_backup(self, target: Path) -> BackupStatus:
        """Write a backup of everything applied so far to a file.

        Raises:
            StorageError: The disk is full or failed, or a snapshot is replacing the state.
        """
        if self._is_released:
            raise StorageClosed("the state database is temporarily unavailable and cannot be saved")
        self._queue_batch()
        metadata = {
            "cluster_id": self._identity.cluster_id,
            "saved_ms": time.time_ns() // 1_000_000,
            "saved_revision": self._machine.keyspace.revision,
            # All samples, not the thinned ones: a restore may ask for any moment.
            "times": self._machine.keyspace.times.samples(),
        }
        return await save_backup(self._store, target, self._write_behind, metadata)

    async def verify(self) -> None:
        """Raise `StorageError` if the state database is damaged, or cannot be read."""
        await asyncio.to_thread(verify_state, self._store.path)

    async def reclaim_space(self) -> int:
        """Return the database's unused space to the file system; returns the bytes freed.

        Raises:
            StorageError: The disk is full or failed, or a snapshot is replacing the state.
        """
        if self._is_released:
            raise StorageClosed("the state database is temporarily unavailable")
        self._queue_batch()
        await self._write_behind.flush(waits_for_space=False)
        return await release_space(self._store)

    async def old_values(self, wanted: list[tuple[int, int]]) -> list[bytes | None]:
        """Fetch values by (mod_revision, sub); None for those that were compacted."""
        return await self._read(lambda queue: queue.fetch_values(wanted))

    async def audit_records(self, begins: list[int]) -> dict[int, AuditRecord]:
        """Fetch records of the audit log, by the first revision of each."""
        self._queue_batch()
        records = await self._read(lambda queue: queue.fetch_records("audit", begins))
        return {begin: decode_record(data) for begin, data in records.items()}

    async def old_revisions(
        self, first: int, last: int, rows_max: int = REVISIONS_ROWS
    ) -> tuple[list[VersionRow], int]:
        """Fetch the rows of revisions from ``first`` on.

        Returns:
            The rows, and the last revision that they cover: ``last``, or an earlier one if the
            limit on rows or bytes was reached first.
        """
        rows: list[VersionRow] = []
        size = 0
        while first <= last:
            if len(rows) >= rows_max or size >= REVISIONS_BYTES:
                return rows, first - 1
            fetch = partial(WriteBehind.fetch_revisions, first=first, last=last, limit=rows_max)
            chunk = await self._read(fetch)
            if not chunk:
                break
            rows += chunk
            size += sum([len(row[VALUE]) for row in chunk])
            first = chunk[-1][0] + 1
        return rows, last

    async def _read(self, read: Callable[[WriteBehind], Awaitable[Result]]) -> Result:
        """Read from the current database; wait and retry while it is being replaced."""
        while True:
            await self._is_readable.wait()
            queue = self._write_behind
            try:
                return await read(queue)
            except StorageClosed:
                if self._is_closed or (queue is self._write_behind and not self._is_released):
                    raise

    async def release(self) -> None:
        """Close the database because a snapshot replaces it.

        Queued writes are discarded. Waits for the reads in progress.
        """
        self._is_released = True
        self._is_readable.clear()
        await self._upkeep.stop()
        await self._write_behind.discard()
        await self._store.close()

    def resume(self, machine: Machine, store: StateStore) -> None:
        """Continue with the state of an installed snapshot.

        Args:
            machine: The new state machine.
            store: The open database that it was loaded from.
        """
        self._machine, self._store = machine, store
        self._collected_index = self._seen_durable = self._cut_checked_index = machine.index
        self._revisions.clear()
        self._lacks_space = False
        self._write_behind = self._start_writing()
        self._is_released = False
        self._is_readable.set()

    async def close(self, *, flush: bool) -> None:
        """Close the database; with ``flush``, write the remaining changes first."""
        self._is_closed = True
        self._is_readable.set()
        await self._upkeep.stop()
        try:
            if flush and not self._is_released:
                self._queue_batch()
                await self._write_behind.flush()
        finally:
            await self._write_behind.close()
            await self._store.close()


def _entries_bytes(entries: list[Entry]) -> int:
    return sum([len(entry.data) for entry in entries]) + len(entries) * ENTRY_BYTES


def _surplus_end(entries: list[Entry], bytes_max: int) -> int:
    """Return the index up to which to drop entries so that the rest fits; 0 if all fit."""
    surplus = _entries_bytes(entries) - bytes_max
    end = 0
    for entry in entries:
        if surplus <= 0:
            break
        surplus -= len(entry.data) + ENTRY_BYTES
        end = entry.index
    return end


def machine_batch(machine: Machine) -> StateBatch:
    """Drain the machine's collected changes into one batch that ends at its current index."""
    written_bytes = machine.keyspace.written_bytes
    changes, machine.changes = machine.changes, type(machine.changes)(written_bytes)
    size = written_bytes - changes.written_bytes
    batch = StateBatch(changes.versions, changes.dropped, version_bytes=size)
    for lease, record in changes.leases.items():
        batch.put("leases", lease, record)
    for key, data in machine.timers.dump_changes().items():
        batch.put("timers", key, data)
    for client, row in machine.requests.dump_changes().items():
        batch.put("requests", client, row)
    for member in changes.members:
        published = machine.members.get(member)
        batch.put(
            "members", member, None if published is None else msgspec.msgpack.encode(published)
        )
    for table, records in machine.auth.dump_changes().items():
        for name, data in records.items():
            batch.put(table, name, data)
    for revision, data in machine.audit_log.dump_changes().items():
        batch.put("audit", revision, data)
    batch.meta = machine.meta()
    return batch
