"""Open connections to a state database, and translate SQLite's errors.

Imports SQLAlchemy and aiosqlite.
"""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from sqlalchemy import URL, Connection, NullPool, create_engine, event, exc
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, create_async_engine

from coordinator.storage.errors import REMEDY, DiskFull, StateDamaged, StorageError, StorageFailed

WAL_BYTES: Final = 32 << 20
"""The size to which the write-ahead file is truncated after a complete checkpoint."""

CACHE_BYTES: Final = 16 << 20
"""The page cache of each connection."""

CACHE: Final = f"cache_size = -{CACHE_BYTES >> 10}"
SMALL_CACHE: Final = "cache_size = -1024"
"""The cache size while making a copy, whose pages are written only once they overflow the cache."""
BUSY_TIMEOUT: Final = "busy_timeout = 10000"

SHRINKABLE: Final = "auto_vacuum = INCREMENTAL"
"""The pragma that lets a database release free pages; it works only before the first table
exists."""

SYNC_PRAGMAS: Final = ("synchronous = FULL", "fullfsync = ON", "checkpoint_fullfsync = ON")
"""On macOS a sync reaches the disk itself only with the last two; elsewhere they have no effect."""

_PRAGMAS: Final = (
    "journal_mode = WAL",
    *SYNC_PRAGMAS,
    f"journal_size_limit = {WAL_BYTES}",
    BUSY_TIMEOUT,
    CACHE,
    "temp_store = MEMORY",
    "trusted_schema = OFF",
)
_SCRATCH_PRAGMAS: Final = (
    SHRINKABLE,
    "journal_mode = OFF",
    "synchronous = OFF",
    CACHE,
)
_READING_PRAGMAS: Final = (CACHE, "trusted_schema = OFF")


def open_engine(path: Path, *, is_scratch: bool = False) -> AsyncEngine:
    """Return an engine for a database.

    Args:
        path: The file.
        is_scratch: Whether the file is worthless until it is complete. It then has no crash
            protection, and the caller must sync it.
    """
    url = _url("sqlite+aiosqlite", path, is_immutable=False)
    return _engine(url, _SCRATCH_PRAGMAS if is_scratch else _PRAGMAS)


def open_immutable(path: Path) -> AsyncEngine:
    """Return an engine for a database that is not being written; it creates no other files."""
    return _engine(_url("sqlite+aiosqlite", path, is_immutable=True), _READING_PRAGMAS)


def _url(driver: str, path: str | os.PathLike[str], *, is_immutable: bool) -> URL:
    if not is_immutable:
        return URL.create(driver, database=os.fspath(path))
    query = {"immutable": "1", "uri": "true"}
    return URL.create(driver, database=f"file:{quote(os.fspath(path))}", query=query)


def _engine(url: URL, pragmas: tuple[str, ...]) -> AsyncEngine:
    engine = create_async_engine(
        url,
        # We write BEGIN and COMMIT ourselves, instead of letting the driver guess.
        isolation_level="AUTOCOMMIT",
        pool_size=4,
        max_overflow=-1,
        pool_reset_on_return=None,
    )

    def set_pragmas(connection: Any, _record: object) -> None:
        cursor = connection.cursor()
        for pragma in pragmas:
            cursor.execute(f"PRAGMA {pragma}")
        cursor.close()

    event.listen(engine.sync_engine, "connect", set_pragmas)
    return engine


def _connect_driver() -> Any:
    arguments, options = _BLOCKING.dialect.create_connect_args(_OPENING.get())
    return _BLOCKING.dialect.connect(*arguments, **options)


_OPENING: Final = ContextVar[URL]("the database that connect_blocking is opening")
_BLOCKING: Final = create_engine(
    "sqlite://", creator=_connect_driver, isolation_level="AUTOCOMMIT", poolclass=NullPool
)
"""Serves all databases, because a discarded engine stays in memory until a full collection."""


def connect_blocking(path: str | os.PathLike[str], *, is_immutable: bool = False) -> Connection:
    """Open a single connection for use outside the event loop; it cannot reconnect.

    Args:
        path: The database.
        is_immutable: Whether it is not being written, so that SQLite creates no other files.
    """
    token = _OPENING.set(_url("sqlite", path, is_immutable=is_immutable))
    try:
        return _BLOCKING.connect()
    finally:
        _OPENING.reset(token)


async def driver_of(connection: AsyncConnection) -> Any:
    """Return the underlying aiosqlite connection."""
    return (await connection.get_raw_connection()).driver_connection


def wal_bytes(path: Path) -> int:
    """Return the size of a database's write-ahead file."""
    try:
        return os.stat(f"{path}-wal").st_size
    except FileNotFoundError:
        return 0


def translate_sqlite(error: BaseException, action: str) -> StorageError:
    """Return the storage error for an error of SQLite.

    Args:
        error: What the driver raised, bare or wrapped by SQLAlchemy.
        action: The failed action, as in "writing the state database".
    """
    error = getattr(error, "orig", None) or error
    code = getattr(error, "sqlite_errorcode", 0) & 0xFF
    if code == sqlite3.SQLITE_FULL:
        return DiskFull(f"no space left while {action}: {error}")
    # Our statements are valid, so SQLITE_ERROR means that a table or a column is missing.
    if code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR):
        return StateDamaged(f"{action} failed: {error}; {REMEDY}")
    if str(error).startswith("Could not decode to UTF-8"):
        # This error comes from Python and has no code. It quotes the row, which may be a secret.
        return StateDamaged(f"{action} failed: a stored string is not valid UTF-8; {REMEDY}")
    if code == sqlite3.SQLITE_IOERR:
        return StorageFailed(f"{action} failed: {error}; the disk may be full or faulty")
    return StorageFailed(f"{action} failed: {error}")


@contextmanager
def sqlite_errors(action: str) -> Iterator[None]:
    """Raise a database error of the block as the storage error that `translate_sqlite` makes."""
    try:
        yield
    except (sqlite3.Error, exc.SQLAlchemyError) as error:
        raise translate_sqlite(error, action) from error
