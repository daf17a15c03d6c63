"""Write the state machine's changes to the state database in the background.

The node adds changes after each turn without waiting; one task repeatedly writes all that have
accumulated as one transaction. Reads of history include the changes that are not written yet.

Invariants: changes reach the database in the order in which they were added. The caller bounds the
backlog by checking `is_full` before it proposes, never while it applies. A full disk is retried;
any other failure is reported once and stops the queue for good.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final

from coordinator.storage.errors import (
    SPACE_RETRY_SECONDS,
    DiskFull,
    StorageClosed,
    StorageError,
    StorageFailed,
)
from coordinator.storage.state import (
    VALUE,
    RecordKey,
    StateBatch,
    StateStore,
    VersionId,
    VersionRow,
    whole_revisions,
)

PENDING_BYTES: Final = 64 << 20
"""The backlog from which `WriteBehind.is_full` is true."""
FLUSH_BYTES: Final = 1 << 20
"""The backlog from which changes are written before the interval is over."""
ROWS_FREED_PER_TURN: Final = 5000
"""Written rows that are freed in one turn of the event loop."""

_id_of = itemgetter(0, 1)


class WriteBehind:
    """The queue in front of a state database, and the task that empties it."""

    def __init__(
        self,
        store: StateStore,
        *,
        on_error: Callable[[StorageError], None],
        flush_interval_seconds: float,
        on_space: Callable[[bool], None] | None = None,
    ) -> None:
        """Make the queue for an open database; `start` starts the task.

        Args:
            store: The database; nothing else may write to it.
            on_error: Called once, when the database has failed for good.
            flush_interval_seconds: How long changes accumulate before they are written together.
            on_space: Called with False when the disk is full, and True when it has space again.
        """
        self._store = store
        self._on_error = on_error
        self._on_space = on_space
        self._flush_interval_seconds = flush_interval_seconds
        self._pending = _MergedBatches()
        self._writing = _MergedBatches()
        self._added = 0  # Batches added so far.
        self._written = 0  # How many of them are durable.
        self._has_work = asyncio.Event()
        self._is_urgent = asyncio.Event()
        self._has_written = asyncio.Condition()
        self._is_closing = False
        self._disk_full: DiskFull | None = None
        self.error: StorageError | None = None
        """Why the queue has stopped writing, or None."""
        self._task: asyncio.Task[None] | None = None

    @property
    def is_full(self) -> bool:
        """Whether the backlog is so large that nothing more should be proposed for now."""
        return self.pending_bytes >= PENDING_BYTES

    @property
    def pending_bytes(self) -> int:
        """The approximate size of the changes that are not written yet."""
        return self._pending.batch.nbytes + self._writing.batch.nbytes

    @property
    def pending_write(self) -> int | None:
        """A number that identifies the transaction in progress; None if there is none."""
        return self._written if self._writing else None

    @property
    def durable_index(self) -> int:
        """Applied index up to which the database is durable."""
        return self._store.durable_index

    def start(self) -> None:
        """Start the task in the running loop."""
        assert self._task is None, "started twice"
        self._task = asyncio.create_task(self._run(), name="write-behind")

    def add(self, batch: StateBatch) -> None:
        """Queue the changes of a turn; never waits.

        After a failure, changes are dropped, and `flush` raises the error.

        Args:
            batch: The changes; the caller must not modify them afterwards.
        """
        if not batch:
            return
        self._added += 1
        if self.error is not None:
            return
        self._pending.add(batch)
        self._has_work.set()
        if self._pending.batch.nbytes >= FLUSH_BYTES:
            self._is_urgent.set()

    async def flush(self, *, waits_for_space: bool = True) -> None:
        """Return when everything added so far is durable.

        Args:
            waits_for_space: Whether to wait, however long, while the disk is full.

        Raises:
            DiskFull: The disk is full, and `waits_for_space` is false.
            StorageError: The database failed.
            StorageClosed: The queue was closed first.
        """
        added = self._added
        self._is_urgent.set()
        async with self._has_written:
            await self._has_written.wait_for(
                lambda: (
                    self._written >= added
                    or self.error is not None
                    or (self._disk_full is not None and not waits_for_space)
                )
            )
        if self._written < added and self.error is not None:
            raise self.error
        if self._written < added and self._disk_full is not None:
            raise self._disk_full

    async def close(self) -> None:
        """Write the remaining changes, unless the disk is full, and stop the task."""
        self._is_closing = True
        self._has_work.set()
        self._is_urgent.set()
        if self._task is not None:
            await self._task
        if self.error is None:
            await self._end(StorageClosed("the write-behind queue has been closed"))

    async def discard(self) -> None:
        """Drop the changes whose write has not started, and stop: the database is obsolete."""
        self._pending = _MergedBatches()
        await self.close()

    async def fetch_values(self, ids: Sequence[VersionId]) -> list[bytes | None]:
        """Return the values of versions, including unwritten ones; None for deleted versions."""
        waiting = [self._pending.find(pair) or self._writing.find(pair) for pair in ids]
        missing = [pair for pair, row in zip(ids, waiting, strict=True) if row is None]
        if not missing:
            return [row[VALUE] for row in waiting if row is not None]
        values = dict(zip(missing, await self._store.fetch_values(missing), strict=True))
        return [
            values[pair] if row is None else row[VALUE]
            for pair, row in zip(ids, waiting, strict=True)
        ]

    async def fetch_records(self, name: str, keys: Sequence[RecordKey]) -> dict[Any, bytes]:
        """Return the records of a table with these keys, including unwritten changes."""
        waiting: dict[RecordKey, bytes | None] = {}
        for merged_batches in (self._writing, self._pending):
            waiting.update(merged_batches.batch.tables.get(name, {}))
        pending = {key: waiting[key] for key in keys if key in waiting}
        records = await self._store.fetch_records(name, [key for key in keys if key not in pending])
        records.update((key, data) for key, data in pending.items() if data is not None)
        return records

    async def fetch_revisions(self, first: int, last: int, limit: int) -> list[VersionRow]:
        """Return whole revisions of a range; see `StateStore.fetch_revisions`.

        Unwritten rows are newer than all rows in the database, so they are returned only when no
        older row is left in the range.
        """
        # Collect these before reading the database: a row that is written in between is then seen
        # twice rather than not at all.
        waiting = self._in_range(first, last)
        first_waiting = waiting[0][0] if waiting else last
        rows = await self._store.fetch_revisions(first, first_waiting, limit)
        if not waiting:
            return rows
        if older := [row for row in rows if row[0] < first_waiting]:
            return older
        merged = {row[:2]: row for row in rows}
        merged.update((row[:2], row) for row in waiting)
        return whole_revisions([merged[pair] for pair in sorted(merged)], limit)

    def _in_range(self, first: int, last: int) -> list[VersionRow]:
        return [
            row
            for merged_batches in (self._writing, self._pending)
            for row in merged_batches.rows.values()
            if first <= row[0] <= last
        ]

    async def _run(self) -> None:
        """Write the accumulated changes, until the queue is closed or the database fails."""
        while not self._is_closing or self._pending:
            await self._has_work.wait()
            await self._pause(self._flush_interval_seconds)
            self._has_work.clear()
            self._is_urgent.clear()
            added = self._added
            self._writing, self._pending = self._pending, _MergedBatches()
            try:
                is_written = await self._write()
            except StorageError as error:
                await self._fail(error)
                break
            except Exception as error:
                await self._fail(StorageFailed(f"writing the state database failed: {error!r}"))
                break
            if not is_written:
                break
            async with self._has_written:
                self._written = added
                self._has_written.notify_all()

    async def _write(self) -> bool:
        """Write the current batch; return False if the disk is full and the queue is closing."""
        batch = self._writing.finish()
        while batch:
            try:
                await self._store.write(batch)
                break
            except DiskFull as error:
                if self._disk_full is None:
                    await self._report_disk_full(error)
                if self._is_closing:
                    return False
                self._is_urgent.clear()
                await self._pause(SPACE_RETRY_SECONDS)
        if self._disk_full is not None:
            await self._report_disk_full(None)
        self._writing = _MergedBatches()
        while len(batch.versions) > ROWS_FREED_PER_TURN:
            # Freeing very many rows at once would block the event loop.
            del batch.versions[-ROWS_FREED_PER_TURN:]
            await asyncio.sleep(0)
        return True

    async def _report_disk_full(self, error: DiskFull | None) -> None:
        """Report that the disk is full or, with None, that it has space again."""
        async with self._has_written:
            self._disk_full = error
            self._has_written.notify_all()
        if self._on_space is not None:
            self._on_space(error is None)

    async def _pause(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._is_urgent.wait()

    async def _fail(self, error: StorageError) -> None:
        await self._end(error)
        self._on_error(error)

    async def _end(self, error: StorageError) -> None:
        async with self._has_written:
            self.error = error
            self._has_written.notify_all()


class _MergedBatches:
    """Batches that are being merged into one transaction."""

    __slots__ = ("_indexed", "_portions", "batch", "first_revision")

    def __init__(self) -> None:
        self.batch = StateBatch()
        self.first_revision = 0
        """The revision of the first row; 0 if there is none."""
        self._portions: list[list[VersionRow]] = []
        """Rows that are not indexed yet. Indexing costs more than writing, so it is lazy."""
        self._indexed: dict[VersionId, VersionRow] = {}

    def __bool__(self) -> bool:
        return bool(self.first_revision or self.batch)

    @property
    def rows(self) -> dict[VersionId, VersionRow]:
        """The rows by their ids, in order."""
        for portion in self._portions:
            self._indexed.update(zip(map(_id_of, portion), portion, strict=True))
        self._portions.clear()
        return self._indexed

    def find(self, pair: VersionId) -> VersionRow | None:
        """Return a row by its id; None if it is not among these batches."""
        return self.rows.get(pair) if 0 < self.first_revision <= pair[0] else None

    def add(self, more: StateBatch) -> None:
        batch = self.batch
        if more.versions:
            self._portions.append(more.versions)
            self.first_revision = self.first_revision or more.versions[0][0]
        for pair in more.drop_versions:
            # A row that is not written yet is dropped here, and needs no DELETE.
            if self.find(pair) is None:
                batch.drop_versions.append(pair)
            else:
                del self._indexed[pair]
        for name, records in more.tables.items():
            batch.tables.setdefault(name, {}).update(records)
        batch.meta.update(more.meta)
        batch.nbytes += more.nbytes

    def finish(self) -> StateBatch:
        self.batch.versions = [*self._indexed.values(), *chain.from_iterable(self._portions)]
        return self.batch
