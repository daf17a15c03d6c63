"""The checksum of each stored version.

Its low 32 bits are the CRC-32C of the value. The others are 31 bits of the CRC-32C of the remaining
columns, from which a member builds its index of the history. A damaged value fails only the reads
that need it, but a damaged index could falsify any read, so that part is verified at startup.

The column has no schema revision, and is not part of a snapshot. Rows that a release before 0.15.0
has written are always the newest ones, and get their checksums when the database is next opened.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

import google_crc32c
import msgspec

from coordinator.storage import schema
from coordinator.storage.bulk import select_sql
from coordinator.storage.engine import connect_blocking, sqlite_errors
from coordinator.storage.errors import REMEDY, StateDamaged, VersionDamaged

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

ADD_COLUMN: Final = "ALTER TABLE versions ADD COLUMN checksum INTEGER"
FILL_ROWS: Final = 1000
"""Rows that get their checksums in one transaction, which bounds the disk space that it needs."""

_COLUMNS: Final = "SELECT name FROM pragma_table_info('versions')"
_NEWEST: Final = (
    "SELECT checksum IS NULL FROM versions ORDER BY mod_revision DESC, sub DESC LIMIT 1"
)
_FILL: Final = f"""
UPDATE versions
SET checksum = checksum_of(
    mod_revision, sub, space, key, create_revision, version, lease, CAST(value AS BLOB)
)
WHERE (mod_revision, sub) IN (
    SELECT mod_revision, sub FROM versions WHERE mod_revision >= ? AND checksum IS NULL
    ORDER BY mod_revision, sub LIMIT {FILL_ROWS}
)
"""
_FIRST_UNFILLED: Final = """
SELECT min(mod_revision) FROM versions WHERE mod_revision >= ? AND checksum IS NULL
"""
_crc32c: Final = google_crc32c.value
_encode: Final = msgspec.msgpack.Encoder().encode


def checksum(row: Sequence[Any]) -> int:
    """Return the checksum of a version."""
    result: int = (_crc32c(_encode(row[:7])) >> 1) << 32 | _crc32c(row[7])
    return result


def verified(stored: Sequence[Any]) -> list[Any]:
    """Return stored rows of versions without their checksums.

    Raises:
        VersionDamaged: A row does not match its checksum.
    """
    for row in stored:
        if type(row[7]) is not bytes or checksum(row) != row[8]:
            raise VersionDamaged(key=row[3], revision=row[0])
    return [row[:8] for row in stored]


def is_index_intact(row: Sequence[Any]) -> bool:
    """Return whether a stored row matches its checksum, apart from its value."""
    return type(row[8]) is int and bool(_crc32c(_encode(row[:7])) >> 1 == row[8] >> 32)


def verified_index(stored: Sequence[Any]) -> list[Any]:
    """Return stored rows of versions without their checksums, and ignore damaged values.

    Raises:
        StateDamaged: Another column does not match its checksum.
    """
    for row in stored:
        if not is_index_intact(row):
            raise StateDamaged(
                f"the stored version of key {row[3]!r:.200} at revision {row[0]} is damaged; "
                f"{REMEDY}. Salvaging usually works too if only the history is damaged"
            )
    return [row[:8] for row in stored]


def verify_all(path: Path, *, is_immutable: bool = False, may_be_old: bool = False) -> None:
    """Check all versions of a database against their checksums. Blocks.

    With ``may_be_old``, skip those that `add_missing` has yet to give one.

    Raises:
        VersionDamaged: The disk has altered one.
        StorageError: The database is damaged or cannot be read.
    """
    with (
        sqlite_errors(f"reading {path}"),
        connect_blocking(path, is_immutable=is_immutable) as connection,
    ):
        if may_be_old and "checksum" not in connection.exec_driver_sql(_COLUMNS).scalars().all():
            return
        is_unfilled = may_be_old and connection.exec_driver_sql(_NEWEST).scalar()
        driver: Any = connection.connection.driver_connection
        with closing(driver.execute(select_sql(schema.stored_versions))) as rows:
            for row in rows:
                if not (is_unfilled and row[8] is None):
                    verified([row])


def add_missing(path: Path) -> None:
    """Give the versions that an earlier release has written their checksums. Blocks.

    It works from the oldest to the newest, and so continues after an interruption.

    Raises:
        StorageError: The database is damaged, or the disk is full or has failed.
    """
    with sqlite_errors(f"adding checksums to {path}"), connect_blocking(path) as connection:
        run = connection.exec_driver_sql
        if "checksum" not in run(_COLUMNS).scalars().all():
            run(ADD_COLUMN)
        if not run(_NEWEST).scalar():
            return
        driver: Any = connection.connection.driver_connection
        driver.create_function("checksum_of", 8, lambda *row: checksum(row))
        run("PRAGMA synchronous = NORMAL")  # A transaction that is lost is repeated.
        revision = 0
        while (revision := run(_FIRST_UNFILLED, (revision,)).scalar_one()) is not None:
            run(_FILL, (revision,))


def discard(path: Path) -> None:
    """Discard all checksums, so that the database gets new ones when it is opened. Blocks."""
    with sqlite_errors(f"writing {path}"), connect_blocking(path) as connection:
        connection.exec_driver_sql("UPDATE versions SET checksum = NULL")
