"""Install a snapshot from another member in place of the state database.

`stream.py` defines the format of the snapshot.

The steps are ordered so that the member can start after a crash at any of them:

1. the rows are written to a second database, which is verified and made durable;
2. the caller records the snapshot in the log, which makes the old state obsolete;
3. `finish_install` replaces the old database with the new one.

At start, before it opens the database, a member calls `finish_install` with the snapshot index from
its log. That completes a recorded installation, and removes the remains of an unrecorded one.
"""

import asyncio
import os
from pathlib import Path
from typing import Final

from sqlalchemy import exc, insert
from sqlalchemy.ext.asyncio import AsyncConnection

from coordinator.storage import checksums, schema
from coordinator.storage.bulk import insert_sql
from coordinator.storage.engine import open_engine, sqlite_errors, translate_sqlite
from coordinator.storage.errors import ArchiveDamaged, StateDamaged
from coordinator.storage.files import DiskFiles, create_private_file, discard, os_errors, sync_file
from coordinator.storage.migrate import schema_revision
from coordinator.storage.state import StateStore, select_meta
from coordinator.storage.stream import SnapshotHeader, SnapshotReader, SnapshotRows

INSTALL_SUFFIX: Final = ".install"

_INVALID_ROW_ERRORS: Final = (
    exc.DataError,
    exc.IntegrityError,
    exc.InterfaceError,
    exc.ProgrammingError,
)
"""SQLite's errors for rows that can't have come from one of our tables."""


class SnapshotInstaller:
    """Writes an incoming snapshot to a second database next to the state database.

    Call `write` for each chunk in order, then `finish`, or `abort` at any time. One task only.
    """

    def __init__(self, state_path: str | os.PathLike[str]) -> None:
        self._path = Path(f"{os.fspath(state_path)}{INSTALL_SUFFIX}")
        self._engine = open_engine(self._path, is_scratch=True)
        self._connection: AsyncConnection | None = None
        self._reader = SnapshotReader()

    @property
    def header(self) -> SnapshotHeader | None:
        """The snapshot's header; None before the first chunk."""
        return self._reader.header

    async def write(self, chunk: bytes) -> None:
        """Write the next chunk.

        Raises:
            ArchiveDamaged: The chunk does not continue the snapshot.
            SchemaTooNew: A newer release made it.
            DiskFull: The disk is full; the caller must `abort`.
            StorageFailed: The disk failed.
        """
        part = self._reader.take(chunk)
        if isinstance(part, SnapshotHeader):
            self._connection = await self._begin(part)
        elif part is not None:
            assert self._connection is not None
            await self._insert(self._connection, part)

    async def finish(self) -> SnapshotHeader:
        """Make the complete snapshot durable, and return its header.

        Raises:
            ArchiveDamaged: The end of the snapshot is missing.
            DiskFull: The disk is full.
            StorageFailed: The disk failed.
        """
        header = self._reader.require_complete()
        assert self._connection is not None
        with sqlite_errors(f"writing {self._path}"):
            await self._connection.exec_driver_sql("COMMIT")
        await self._close()
        await asyncio.to_thread(_sync_file, self._path)
        return header

    async def open(self) -> StateStore:
        """Open the finished snapshot for reading; close it before `finish_install` moves it.

        Raises:
            StateDamaged: It cannot be read back.
        """
        return await StateStore.open_readonly(self._path)

    async def abort(self) -> None:
        """Remove the snapshot, finished or not."""
        await self._close()
        await asyncio.to_thread(_remove_install, self._path)

    async def _begin(self, header: SnapshotHeader) -> AsyncConnection:
        with sqlite_errors(f"writing {self._path}"), os_errors(f"writing {self._path}"):
            await asyncio.to_thread(_remove_install, self._path)
            await asyncio.to_thread(create_private_file, self._path)
            connection = await self._engine.connect()
            await connection.exec_driver_sql("BEGIN")
            for statement in schema.create_statements():
                await connection.execute(statement)
            await connection.exec_driver_sql(checksums.ADD_COLUMN)
            if header.metadata:
                metadata = [
                    {"name": name, "value": value} for name, value in header.metadata.items()
                ]
                await connection.execute(insert(schema.meta), metadata)
        return connection

    async def _insert(self, connection: AsyncConnection, part: SnapshotRows) -> None:
        table = schema.metadata.tables[part.table]
        rows = [tuple(row) for row in part.rows]
        try:
            if table is schema.versions:
                table = schema.stored_versions
                rows = [(*row, checksums.checksum(row)) for row in rows]
            await connection.exec_driver_sql(insert_sql(table), rows)
        except (*_INVALID_ROW_ERRORS, OverflowError, IndexError, TypeError) as error:
            raise ArchiveDamaged(f"the snapshot has invalid rows: {error}") from None
        except exc.SQLAlchemyError as error:
            raise translate_sqlite(error, f"writing {self._path}") from error

    async def _close(self) -> None:
        if self._connection is not None:
            connection, self._connection = self._connection, None
            await connection.close()
        await self._engine.dispose()


def _sync_file(path: Path) -> None:
    files = DiskFiles()
    with os_errors(f"syncing {path}"):
        sync_file(files, str(path))
        files.sync_directory(str(path.parent))


def _remove_install(path: Path) -> None:
    for suffix in ("", "-journal", "-wal", "-shm"):
        discard(DiskFiles(), f"{path}{suffix}")


def finish_install(state_path: str | os.PathLike[str], index: int | None) -> bool:
    """Replace the state database with the snapshot that the log has recorded. Blocks.

    The state database must not be open. May be repeated after a crash at any point.

    Args:
        state_path: The state database.
        index: The applied index of the snapshot that the log was last reset to; None if there is
            none. A snapshot with any other index is left over from an interrupted, unrecorded
            installation, and is removed.

    Returns:
        Whether the database was replaced.

    Raises:
        StorageFailed: The disk failed.
    """
    path = Path(state_path)
    received = Path(f"{path}{INSTALL_SUFFIX}")
    if not received.exists():
        return False
    with os_errors(f"installing {path}"):
        if index is None or _applied_index(received) != index:
            _remove_install(received)
            return False
        # The old database's write-ahead file must not be replayed onto the new one.
        for suffix in ("-wal", "-shm"):
            discard(DiskFiles(), f"{path}{suffix}")
        os.replace(received, path)
        DiskFiles().sync_directory(str(path.parent))
    return True


def _applied_index(path: Path) -> object:
    """Return the applied index of a received snapshot; None if it is incomplete."""
    try:
        if schema_revision(path, is_immutable=True) != schema.SCHEMA_HEAD:
            return None
        return select_meta(path).get("applied_index")
    except StateDamaged:
        return None
