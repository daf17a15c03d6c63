"""Finds the damage for which a restore would refuse a state database, without loading the state.

A member verifies its backups while it serves, and has no memory for a second copy of its state.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

import msgspec

from coordinator.state.keyspace.records import (
    DIGEST_MASK,
    OVERHEAD_BYTES,
    SPACES,
    KeyspaceMeta,
    rows_digest,
)
from coordinator.storage import checksums, tables
from coordinator.storage.engine import connect_blocking, sqlite_errors
from coordinator.storage.errors import REMEDY, StateDamaged
from coordinator.storage.state import decode_meta
from coordinator_sdk.protocol.kv import KeyValue

if TYPE_CHECKING:
    from pathlib import Path

_COUNTERS: Final = "SELECT value FROM meta WHERE name = 'keyspace'"
_NEWEST_FIRST: Final = """
SELECT space, key, length(value),
    digest_of(space, key, create_revision, mod_revision, version, lease, value)
FROM versions ORDER BY space, key, mod_revision DESC, sub DESC
"""
"""SQLite sorts these rows without their values."""


def verify_state(path: Path, *, is_immutable: bool = False, may_be_old: bool = False) -> None:
    """Check the metadata, the records and the versions of a database. Blocks.

    Args:
        path: The database.
        is_immutable: Whether it is not being written, so that no other files are created.
        may_be_old: Whether an earlier release, which had no checksums, may have written it.

    Raises:
        StateDamaged: The disk has altered or lost some of them.
        StorageError: The database cannot be read.
    """
    checksums.verify_all(path, is_immutable=is_immutable, may_be_old=may_be_old)
    with (
        sqlite_errors(f"reading {path}"),
        connect_blocking(path, is_immutable=is_immutable) as connection,
    ):
        connection.exec_driver_sql("PRAGMA temp_store = MEMORY")  # A container may be read-only.
        connection.exec_driver_sql("BEGIN")
        tables.verify_blocking(connection, path)
        if (stored := connection.exec_driver_sql(_COUNTERS).scalar()) is None:
            return
        counters = msgspec.msgpack.decode(decode_meta(stored), type=KeyspaceMeta)
        # Unlike the checksums, these also reveal a missing version.
        if _totals(connection.connection.driver_connection) != (
            counters.bytes_used,
            counters.digest,
        ):
            raise StateDamaged(f"{path} is damaged: its keys do not match their digest; {REMEDY}")


def _totals(driver: Any) -> tuple[int, int]:
    """Return the size of all versions, and the digest of the live ones."""
    driver.create_function("digest_of", 7, _digest_of)
    size, digest, previous = 0, 0, None
    with closing(driver.execute(_NEWEST_FIRST)) as rows:
        for space, key, value_bytes, row_digest in rows:
            size += len(key) + value_bytes + OVERHEAD_BYTES
            if (space, key) != previous:
                digest += int.from_bytes(row_digest)
            previous = space, key
    return size, digest & DIGEST_MASK


def _digest_of(space: int, *fields: Any) -> bytes:
    """Return what a key's newest version adds to the digest; as bytes, which have no sign."""
    record = KeyValue(*fields)
    is_live = record.version and space in range(SPACES)
    return rows_digest(space, [record]).to_bytes(8) if is_live else b""
