"""The state database: everything the state machine holds, at some applied index.

This is SQLite in WAL mode with synchronous=FULL. The Raft log is what makes a write durable; the
database follows later (`write_behind.py`). A start loads it, and replays the log from its index.

Invariants: one `StateBatch` is one transaction, and carries the applied index that it leads to;
only the record tables are updated in place; readers never wait for the writer.
"""

from __future__ import annotations

import asyncio
import os
import sqlite3
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import chain
from pathlib import Path
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final, Self

import msgspec
from sqlalchemy import event, exc, func, select, text

from coordinator.storage import checksums, schema, tables
from coordinator.storage.bulk import LOAD_ROWS, delete_sql, insert_sql, stream_rows
from coordinator.storage.engine import (
    BUSY_TIMEOUT,
    CACHE,
    SMALL_CACHE,
    connect_blocking,
    driver_of,
    open_engine,
    open_immutable,
    sqlite_errors,
    wal_bytes,
)
from coordinator.storage.errors import (
    REMEDY,
    MetadataDamaged,
    StateDamaged,
    StorageClosed,
    StorageFailed,
    VersionDamaged,
)
from coordinator.storage.files import os_errors, translate
from coordinator.storage.migrate import upgrade
from coordinator.storage.paced_copy import PacedCopy, steps_between_checks
from coordinator.storage.presence import first_lost, inodes_of
from coordinator.storage.upkeep import make_shrinkable

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping, Sequence

    from sqlalchemy import Executable
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine

VersionRow = tuple[int, int, int, bytes, int, int, int, bytes]
"""(mod_revision, sub, space, key, create_revision, version, lease, value)"""

KEY: Final = 3
VALUE: Final = 7
"""The positions of key and value in a `VersionRow`."""

VersionId = tuple[int, int]
"""(mod_revision, sub)"""

RecordKey = int | str | bytes

RECORD_BYTES: Final = 64
"""Approximate memory of a changed record, without its value."""
VERSION_ID_BYTES: Final = 32
"""Approximate memory of the id of a version to delete."""

DUMP_BYTES: Final = 256 << 10

REVISIONS_BYTES: Final = 8 << 20
"""Approximate limit for the values that one `fetch_revisions` reads."""

ROWS_PER_INSERT: Final = (110, 10, 1)
"""The numbers of versions that one INSERT may have. SQLite 3.27 allows 999 parameters."""

READERS_MAX: Final = 4
"""The limit of concurrent queries, each with its own connection and thread; more are queued."""

_SIZES: Final = text(
    "SELECT page_count * page_size, freelist_count * page_size "
    "FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
)

_USING: Final = "using the state database"
_IDS_PER_QUERY: Final = 400
_SELECT_META: Final = schema.select_all(schema.meta)
_SELECT_VERSIONS: Final = schema.select_all(schema.stored_versions)
_NEXT_VERSION: Final = (
    "SELECT * FROM versions WHERE (mod_revision, sub) > (?, ?) ORDER BY mod_revision, sub LIMIT 1"
)
_ANY_READ: Final = select(1).select_from(schema.meta).limit(1)

encode_meta: Final = msgspec.msgpack.Encoder().encode
"""Encodes a metadata value for storage."""

decode_meta: Final = msgspec.msgpack.Decoder().decode
"""Decodes a stored metadata value."""


class StateBatch:
    """The changes of one transaction.

    Attributes:
        versions: Rows to add, in the order of their revisions.
        drop_versions: Rows to delete, by (mod_revision, sub); after the additions.
        tables: Per record table: key → new value, or None to delete.
        meta: Metadata to set; `applied_index` is the index that the batch leads to.
        nbytes: The approximate memory that the batch takes.
    """

    __slots__ = ("drop_versions", "meta", "nbytes", "tables", "versions")

    def __init__(
        self,
        versions: Iterable[VersionRow] = (),
        drop_versions: Iterable[VersionId] = (),
        *,
        version_bytes: int = 0,
    ) -> None:
        """Make a batch, optionally with changes of versions.

        Args:
            versions: Rows to add.
            drop_versions: Rows to delete.
            version_bytes: The approximate size of `versions`, which counts towards `nbytes`.
        """
        self.versions = list(versions)
        self.drop_versions = list(drop_versions)
        self.tables: dict[str, dict[RecordKey, bytes | None]] = {}
        self.meta: dict[str, object] = {}
        self.nbytes = VERSION_ID_BYTES * len(self.drop_versions) + version_bytes

    def __bool__(self) -> bool:
        """Whether there is any change."""
        return bool(self.versions or self.drop_versions or self.tables or self.meta)

    def put(self, table: str, key: RecordKey, data: bytes | None) -> None:
        """Set a record, or delete it with None. The last call for a key wins."""
        self.tables.setdefault(table, {})[key] = data
        self.nbytes += RECORD_BYTES + (len(data) if data else 0)


class StateStore:
    """An open state database. Get one from `open`.

    One task writes; any number may read. Reads see the last transaction that was written.
    """

    def __init__(self, path: Path, engine: AsyncEngine) -> None:
        self.path = path
        self.on_commit: Callable[[float], None] | None = None
        """Called with the duration of each write transaction, in seconds."""
        self.durable_index = 0
        """Applied index of the last transaction on disk."""
        self._digests: tables.Digests | None = None
        self._inodes: dict[str, int] = {}
        self._engine = engine
        self._writer: AsyncConnection
        self._writing = asyncio.Lock()
        self._is_closed = False
        self._readers = asyncio.Semaphore(READERS_MAX)
        self._lent = 0
        self._is_idle = asyncio.Event()
        self._is_idle.set()

    @classmethod
    async def open(cls, path: str | os.PathLike[str]) -> StateStore:
        """Open a state database, creating or migrating it if necessary.

        Raises:
            SchemaTooNew: A newer release wrote it.
            StateDamaged: The file is not a state database, or is damaged.
            DiskFull: The disk is full.
            StorageFailed: The disk failed.
        """
        await asyncio.to_thread(upgrade, path)
        await asyncio.to_thread(checksums.add_missing, Path(path))
        await asyncio.to_thread(make_shrinkable, Path(path))
        # Compiling these statements would otherwise delay requests at the first large write.
        for count in ROWS_PER_INSERT:
            insert_sql(schema.stored_versions, replaces=True, rows=count)
        return await cls._open(Path(path), open_engine(Path(path)))

    @classmethod
    async def open_readonly(cls, path: str | os.PathLike[str]) -> StateStore:
        """Open a complete database that is not being written, read-only; creates no files.

        Raises:
            StateDamaged: The file is not a state database, or is damaged.
            StorageFailed: It cannot be read.
        """
        return await cls._open(Path(path), open_immutable(Path(path)))

    @classmethod
    async def _open(cls, path: Path, engine: AsyncEngine) -> StateStore:
        store = cls(path, engine)
        async with AsyncExitStack() as opened:
            opened.push_async_callback(engine.dispose)
            store._writer = await store._connect()
            opened.push_async_callback(store._writer.close)
            # This opens the writer's write-ahead file now, while its path is still valid.
            with sqlite_errors(f"opening {path}"):
                (await store._writer.execute(_ANY_READ)).close()
            store.durable_index = applied_index_of(await store.load_meta(), path)
            store._inodes = await asyncio.to_thread(inodes_of, str(path), f"{path}-wal")
            _guard_connections(engine, store._inodes)
            opened.pop_all()
        return store

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections, upon which SQLite checkpoints its write-ahead file.

        Waits for the reads and the write in progress, including pinned snapshots.
        """
        if self._is_closed:
            return
        self._is_closed = True
        await self._is_idle.wait()
        async with self._writing:
            await self._writer.close()
        await self._engine.dispose()

    def lost_file(self) -> str | None:
        """Return a file of the open database that is no longer on disk, if there is one. Blocks.

        Raises:
            OSError: A file could not be examined.
        """
        lost = first_lost(self._inodes)
        return None if self._is_closed else lost  # A snapshot replaces a closed database.

    # Reading.

    async def load_meta(self) -> dict[str, Any]:
        """Return all metadata, except the digests that `verify` compares."""
        rows = await self._fetch(_SELECT_META)
        return _decode_metadata(rows)

    async def load_table(self, name: str) -> dict[Any, bytes]:
        """Return a record table, in key order.

        Raises:
            KeyError: There is no such table.
        """
        rows = await self._fetch(schema.select_all(schema.RECORD_TABLES[name]))
        return dict(rows)

    async def load_records(
        self, name: str, batch_rows: int = LOAD_ROWS
    ) -> AsyncIterator[list[tuple[Any, bytes]]]:
        """Yield a record table in key order, in lists of `batch_rows`.

        Raises:
            KeyError: There is no such table.
        """
        table = schema.RECORD_TABLES[name]
        async with self.snapshot() as connection:
            async for rows in stream_rows(connection, table, batch_rows):
                yield rows

    async def load_versions(
        self, batch_rows: int = LOAD_ROWS, *, verify: bool = True
    ) -> AsyncIterator[list[VersionRow]]:
        """Yield all versions in the order of (mod_revision, sub), in lists of `batch_rows`.

        Unlike all other reads, this verifies no value, so that a member with a damaged old value
        starts. The keyspace verifies its live records by their digest.

        Raises:
            StateDamaged: With `verify`, the disk has altered another column.
        """
        table = schema.stored_versions if verify else schema.versions
        async with self.snapshot() as connection:
            async for rows in stream_rows(connection, table, batch_rows):
                yield checksums.verified_index(rows) if verify else rows

    async def fetch_values(self, ids: Sequence[VersionId]) -> list[bytes | None]:
        """Return the values of versions in the order of `ids`; None for deleted versions."""
        values: dict[VersionId, bytes] = {}
        for start in range(0, len(ids), _IDS_PER_QUERY):
            part = ids[start : start + _IDS_PER_QUERY]
            marks = ", ".join(["(?, ?)"] * len(part))
            # With Core's `IN` on pairs, SQLite 3.40 scans all versions. CROSS JOIN prevents that.
            query = (
                f"WITH wanted(revision, part) AS (VALUES {marks}) "
                "SELECT versions.* FROM wanted CROSS JOIN versions "
                "ON mod_revision = revision AND sub = part"
            )
            async with self._readers, self._lend() as connection:
                result = await connection.exec_driver_sql(query, tuple(chain.from_iterable(part)))
            values.update((row[:2], row[VALUE]) for row in checksums.verified(result.all()))
        return [values.get(pair) for pair in ids]

    async def fetch_records(self, name: str, keys: Sequence[RecordKey]) -> dict[Any, bytes]:
        """Return the records of a table with these keys; missing ones are left out.

        Raises:
            KeyError: There is no such table.
        """
        table = schema.RECORD_TABLES[name]
        if not keys:
            return {}
        async with self._readers, self._lend() as connection:
            return dict(await tables.fetch_by_keys(connection, table, keys))

    async def fetch_revisions(self, first: int, last: int, limit: int) -> list[VersionRow]:
        """Return the versions of a range of revisions, in order.

        Args:
            first: First revision.
            last: Last revision, included.
            limit: The approximate number of rows; fewer if their values reach `REVISIONS_BYTES`.
                Only whole revisions are returned, and at least one if the range has any. To read
                all, continue after the last row's revision until the result is empty.
        """
        columns = schema.stored_versions.c
        in_range = _SELECT_VERSIONS.where(columns.mod_revision.between(first, last))
        value_sizes = in_range.with_only_columns(func.length(columns.value))
        sizes = await self._fetch(value_sizes.limit(limit))
        total = 0
        for count, (size,) in enumerate(sizes, 1):
            total += size
            if total >= REVISIONS_BYTES:
                limit = count
                break
        rows: list[VersionRow] = await self._fetch(in_range.limit(limit + 1))
        if len(rows) > limit and rows[0][0] == rows[-1][0]:
            rows = await self._fetch(_SELECT_VERSIONS.where(columns.mod_revision == rows[0][0]))
        if rows := checksums.verified(whole_revisions(rows, limit)):
            # A row with a damaged revision may have ended the scan in the middle of a revision.
            async with self._readers, self._lend() as connection:
                result = await connection.exec_driver_sql(_NEXT_VERSION, rows[-1][:2])
            row: Any = result.first()
            if row is not None and not checksums.is_index_intact(row):
                raise VersionDamaged(key=row[KEY], revision=row[0])
        return rows

    async def dump(
        self, batch_bytes: int = DUMP_BYTES
    ) -> AsyncGenerator[tuple[str, list[Any]], None]:
        """Yield every row of every table, from one pinned state, as (table, rows).

        The metadata comes first and in one piece, so that the reader knows at once which state this
        is. Later pieces have about `batch_bytes`.
        """
        async with self.snapshot() as connection:
            metadata = await connection.execute(_SELECT_META)
            yield str(schema.meta.name), [tuple(row) for row in metadata]
            table = schema.stored_versions
            async for rows in stream_rows(connection, table, batch_bytes=batch_bytes):
                yield str(table.name), checksums.verified(rows)
            for table in schema.RECORD_TABLES.values():
                async for rows in stream_rows(connection, table, batch_bytes=batch_bytes):
                    yield str(table.name), rows

    async def verify(self) -> None:
        """Check the records and the metadata against the digests that were stored with them.

        Raises:
            StateDamaged: The disk has altered data; the message names the tables.
        """
        async with self.snapshot() as connection:
            await tables.verify(connection, self.path)

    @asynccontextmanager
    async def snapshot(self) -> AsyncIterator[AsyncConnection]:
        """Pin the current state of the database, in a read transaction on its own connection.

        Later writes are invisible to it, and can't be checkpointed until it ends.
        """
        async with self._lend() as connection:
            try:
                await connection.exec_driver_sql("BEGIN")
                # A transaction sees the state at its first read, not at its BEGIN.
                await connection.execute(_ANY_READ)
                yield connection
            finally:
                await asyncio.shield(_roll_back(connection))

    # Writing.

    async def write(self, batch: StateBatch) -> None:
        """Write a batch as one durable transaction.

        A cancelled write may still take effect.

        Raises:
            DiskFull: The disk is full; nothing was written.
            StorageFailed: The disk failed; nothing was written, as far as it can be known.
            StorageClosed: `close` has been called.
            KeyError: The batch names a table that does not exist.
        """
        self._require_open()
        records: dict[str, tables.Records] = dict(batch.tables)
        if batch.meta:
            metadata = {name: encode_meta(value) for name, value in batch.meta.items()}
            records[str(schema.meta.name)] = metadata
        statements = list(_statements(batch, records))
        index = batch.meta.get("applied_index", self.durable_index)
        assert isinstance(index, int)
        # SQLAlchemy discards a connection on which a statement was cancelled, so let it finish.
        await asyncio.shield(self._commit(statements, records, index))

    async def _commit(
        self,
        statements: list[tuple[str, Iterable[Any]]],
        records: dict[str, tables.Records],
        index: int,
    ) -> None:
        async with self._writing:
            started = perf_counter()
            with sqlite_errors(f"writing {self.path}"):
                driver = await driver_of(self._writer)
                await self._writer.exec_driver_sql("BEGIN IMMEDIATE")
                try:
                    previous, self._digests = self._digests, None
                    digests = await tables.updated_digests(self._writer, previous, records, index)
                    value = {tables.DIGESTS_NAME: encode_meta(digests)}
                    statements += tables.statements(str(schema.meta.name), value)
                    # Use the driver directly: SQLAlchemy would copy every row on the event loop.
                    for statement, rows in statements:
                        await driver.executemany(statement, rows)
                    await self._writer.exec_driver_sql("COMMIT")
                except BaseException:
                    await _roll_back(self._writer)
                    raise
            self.durable_index = index
            self._digests = digests
            if self.on_commit is not None:
                self.on_commit(perf_counter() - started)

    # Releasing space: see `upkeep.py`.

    async def measure(self) -> tuple[int, int]:
        """Return the size of the database in bytes, and how many of them are unused."""
        ((size, unused),) = await self._fetch(_SIZES)
        return size, unused

    async def shrink(self, size: int) -> None:
        """Release about `size` unused bytes to the file system; writes wait meanwhile."""
        await asyncio.shield(self._maintain(f"PRAGMA incremental_vacuum({max(1, size // 4096)})"))

    async def empty_wal(self) -> None:
        """Checkpoint and truncate the write-ahead file, as far as open readers allow."""
        # Don't wait for readers, as that would block all writes until they are done.
        script = f"PRAGMA busy_timeout = 0; PRAGMA wal_checkpoint(TRUNCATE); PRAGMA {BUSY_TIMEOUT}"
        await asyncio.shield(self._maintain(script))

    def wal_bytes(self) -> int:
        """Return the size of the write-ahead file."""
        return wal_bytes(self.path)

    async def _maintain(self, script: str) -> None:
        async with self._lend_writer(f"shrinking {self.path}") as connection:
            # Run as a script: a single statement without columns would stop after one page.
            await (await driver_of(connection)).executescript(script)

    async def vacuum_into(self, target: str | os.PathLike[str]) -> None:
        """Write a compact copy of the database to an empty file, in portions.

        Raises:
            DiskFull: The disk is full; the target has to be removed.
            StorageFailed: The copy could not be written.
        """
        is_lost = await asyncio.to_thread(self.lost_file)
        async with self._lend_writer() if is_lost else self._lend() as connection:
            driver = await driver_of(connection)
            size = (await connection.execute(_SIZES)).scalar_one()
            rows = (await connection.execute(schema.COUNT_VERSIONS)).scalar_one()
            with PacedCopy(target) as copy:
                steps = steps_between_checks(size, rows)
                await driver.set_progress_handler(copy.sync_if_grown, steps)
                await connection.exec_driver_sql(f"PRAGMA {SMALL_CACHE}")
                try:
                    # On a cancellation, SQLAlchemy would wait for the whole copy.
                    await driver.execute_fetchall("VACUUM INTO ?", (os.fspath(target),))
                except asyncio.CancelledError:
                    copy.abort()
                    raise
                except sqlite3.Error:
                    if copy.error is not None:
                        raise translate(copy.error, f"writing {target}") from copy.error
                    raise
                finally:
                    await driver.set_progress_handler(None, 0)
                    await connection.exec_driver_sql(f"PRAGMA {CACHE}")

    @asynccontextmanager
    async def _lend(self) -> AsyncIterator[AsyncConnection]:
        """Lend a connection to one reader, which may be cancelled at any time.

        Database errors in the block are raised as storage errors.
        """
        self._require_open()
        self._lent += 1
        self._is_idle.clear()
        try:
            connection = await self._connect()
            try:
                with sqlite_errors(_USING):
                    yield connection
            finally:
                await asyncio.shield(connection.close())
        finally:
            self._lent -= 1
            if not self._lent:
                self._is_idle.set()

    @asynccontextmanager
    async def _lend_writer(self, action: str = _USING) -> AsyncIterator[AsyncConnection]:
        """Lend the only connection that is certain to be open; writes wait meanwhile."""
        async with self._writing:
            self._require_open()
            with sqlite_errors(action):
                yield self._writer

    def _require_open(self) -> None:
        if self._is_closed:
            raise StorageClosed("the state database has been closed")

    async def _connect(self) -> AsyncConnection:
        with sqlite_errors(f"opening {self.path}"):
            return await self._engine.connect()

    async def _fetch(self, query: Executable) -> list[Any]:
        """Run a query, and return its rows as plain tuples."""
        async with self._readers, self._lend() as connection:
            result = await connection.execute(query)
        return [tuple(row) for row in result.all()]


def _guard_connections(engine: AsyncEngine, inodes: dict[str, int]) -> None:
    """Refuse new connections to lost files, because SQLite would create empty ones instead."""
    # Like the engine, ignore later changes of the working directory.
    absolute = {os.path.abspath(path): inode for path, inode in inodes.items()}

    def require_files(*_arguments: object) -> None:
        with os_errors("opening the state database"):
            if lost := first_lost(absolute):
                raise StorageFailed(f"opening the state database failed: {lost} is lost")

    event.listen(engine.sync_engine, "do_connect", require_files)


async def _roll_back(connection: AsyncConnection) -> None:
    """End a transaction, unless SQLite has ended it already."""
    with suppress(exc.SQLAlchemyError):  # The caller reports the original error instead.
        await connection.exec_driver_sql("ROLLBACK")


def whole_revisions(rows: list[VersionRow], limit: int) -> list[VersionRow]:
    """Return about the first `limit` rows, cut at the end of a revision.

    Args:
        rows: Rows in order; the last revision in it may be incomplete if there are more than
            `limit`, unless it is the only one.
        limit: The number of rows wanted; at least one revision is returned, whatever its size.
    """
    if len(rows) <= limit:
        return rows
    cut = rows[limit][0]
    return [row for row in rows if row[0] < cut] or [row for row in rows if row[0] == cut]


def select_meta(path: Path) -> dict[str, Any]:
    """Return all metadata of a database that is not open. Blocks; creates no files.

    Raises:
        StateDamaged: The file is not a state database, or is damaged.
        StorageFailed: It cannot be read.
    """
    with sqlite_errors(f"reading {path}"), connect_blocking(path, is_immutable=True) as connection:
        rows = connection.execute(_SELECT_META).all()
    return _decode_metadata(rows)


def applied_index_of(metadata: Mapping[str, Any], path: Path) -> int:
    """Return the applied index in a database's metadata; raise `StateDamaged` if it is invalid."""
    index = metadata.get("applied_index", 0)
    if not isinstance(index, int):
        raise StateDamaged(f"{path} has an invalid applied index: {index!r}")
    return index


def _decode_metadata(rows: Iterable[Sequence[Any]]) -> dict[str, Any]:
    try:
        return {name: decode_meta(value) for name, value in rows if name != tables.DIGESTS_NAME}
    except (msgspec.DecodeError, UnicodeDecodeError, TypeError) as error:
        raise MetadataDamaged(
            f"the state database is damaged: its metadata is unreadable: {error}; {REMEDY}"
        ) from None


def _joined(versions: list[VersionRow], starts: range) -> Iterable[list[Any]]:
    """Yield the parameters of each INSERT; lazily, so that the database thread does the work."""
    for start in starts:
        parameters: list[Any] = []
        for row in versions[start : start + starts.step]:
            parameters += row
            parameters.append(checksums.checksum(row))
        yield parameters


def _statements(
    batch: StateBatch, records: dict[str, tables.Records]
) -> Iterable[tuple[str, Iterable[Any]]]:
    """Yield the SQL statements of a batch, each with the rows to run it for."""
    versions, done = batch.versions, 0
    # Each execution of a statement releases the GIL, and interrupts the event loop to get it back.
    for count in ROWS_PER_INSERT:
        if starts := range(done, len(versions) - count + 1, count):
            sql = insert_sql(schema.stored_versions, replaces=True, rows=count)
            yield sql, _joined(versions, starts)
            done += count * len(starts)
    if batch.drop_versions:
        yield delete_sql(schema.versions), batch.drop_versions
    for name, changed in records.items():
        yield from tables.statements(name, changed)
