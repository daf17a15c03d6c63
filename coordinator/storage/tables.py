"""Write the record tables and the metadata, and detect altered rows by digests.

A table's digest is the sum of the digests of its rows, so a batch can update it from only the rows
that it writes and replaces. All digests are stored as one metadata value, in the same transaction.

That value names the applied index that it belongs to. An older release, which does not know the
digests, leaves them as they were; they are then stale and ignored. Such a release changes other
metadata along with the applied index, so if only the index differs, the disk has altered it.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import cache
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final

import msgspec
from sqlalchemy import bindparam, select

from coordinator.storage import schema
from coordinator.storage.bulk import delete_sql, insert_sql, select_sql, stream_rows
from coordinator.storage.errors import REMEDY, MetadataDamaged, StateDamaged

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

    from sqlalchemy import Connection, Executable, Table
    from sqlalchemy.ext.asyncio import AsyncConnection

    Records = Mapping[Any, bytes | None]
    """Key → new value of a record, or None to delete it."""

DIGESTS_NAME: Final = "records"
"""The name of the metadata value that holds the digests."""

DIGEST_READ_BYTES: Final = 1 << 20
"""Approximate bytes of rows that are read at once to compute a table's digest."""

_KEYS_PER_QUERY: Final = 400
_MASK: Final = (1 << 64) - 1
_META: Final = str(schema.meta.name)
_INDEX: Final = "applied_index"
_DIGEST_METADATA: Final = select(schema.meta).where(schema.meta.c.name.in_([_INDEX, DIGESTS_NAME]))
_TABLE_NAMES: Final = "SELECT name FROM sqlite_master WHERE type = 'table'"
_TABLES: Final = {**schema.RECORD_TABLES, _META: schema.meta}
_encode: Final = msgspec.msgpack.Encoder().encode


class Digests(msgspec.Struct, array_like=True, frozen=True):
    """The digests of the record tables and of the metadata."""

    index: int
    """The applied index at which they are valid."""
    tables: dict[str, int]
    """By table name; a table without an entry is empty. The digest of the metadata leaves out the
    applied index and the digests themselves."""


def statements(name: str, records: Records) -> Iterable[tuple[str, list[Any]]]:
    """Yield the SQL statements that write records to a table, each with the rows to run it for."""
    table = _TABLES[name]
    upserts = [(key, data) for key, data in records.items() if data is not None]
    deletes = [(key,) for key, data in records.items() if data is None]
    if upserts:
        yield insert_sql(table, replaces=True), upserts
    if deletes:
        yield delete_sql(table), deletes


async def fetch_by_keys(
    connection: AsyncConnection, table: Table, keys: Sequence[Any]
) -> list[Any]:
    """Return the rows of the records with these keys."""
    rows: list[Any] = []
    for start in range(0, len(keys), _KEYS_PER_QUERY):
        part = keys[start : start + _KEYS_PER_QUERY]
        result = await connection.execute(_select_by_keys(table), {"keys": part})
        rows += result.all()
    return rows


@cache
def _select_by_keys(table: Table) -> Executable:
    # Building an `IN` clause leaves a reference cycle, and a member rarely collects those.
    (key,) = table.primary_key
    return select(table).where(key.in_(bindparam("keys")))


async def updated_digests(
    connection: AsyncConnection, stored: Digests | None, tables: Mapping[str, Records], index: int
) -> Digests:
    """Compute the digests as they will be after some records are written.

    Args:
        connection: Inside the transaction that will write the records.
        stored: The current digests, if the caller has them.
        tables: The records, by table.
        index: The applied index to which the transaction leads.
    """
    stored = stored or await _stored(connection)
    if stored is not None:
        before = stored.tables
    else:
        before = {name: await _table_digest(connection, name) for name in schema.RECORD_TABLES}
    if _META not in before:
        before = {**before, _META: await _table_digest(connection, _META)}
    if not tables:
        return Digests(index, before)
    replaced: dict[str, list[Any]] = {}
    for name, records in tables.items():
        replaced[name] = await fetch_by_keys(connection, _TABLES[name], list(records))
    return Digests(index, await asyncio.to_thread(_changed, before, tables, replaced))


async def verify(connection: AsyncConnection, path: Path) -> None:
    """Check all records and the metadata against the stored digests, if there are any.

    Args:
        connection: A connection with a pinned state.
        path: The database, for the error message.

    Raises:
        MetadataDamaged: Metadata was altered.
        StateDamaged: Records were altered.
    """
    metadata = await _read_metadata(connection)
    if DIGESTS_NAME not in metadata:
        return
    found = {_META: await _table_digest(connection, _META)}
    for name in schema.RECORD_TABLES:
        with suppress(StateDamaged):
            found[name] = await _table_digest(connection, name)
    _compare(path, metadata, found)


def verify_blocking(connection: Connection, path: Path) -> None:
    """Like `verify`, for a database that is not open. It may have an earlier schema."""
    metadata = {row.name: row.value for row in connection.execute(_DIGEST_METADATA)}
    if DIGESTS_NAME not in metadata:
        return
    found = dict.fromkeys(_TABLES, 0)
    for name in found.keys() & connection.exec_driver_sql(_TABLE_NAMES).scalars():
        for row in connection.exec_driver_sql(select_sql(_TABLES[name])):
            found[name] = (found[name] + _sum(name, [row])) & _MASK
    _compare(path, metadata, found)


def _compare(path: Path, metadata: Mapping[str, bytes], found: Mapping[str, int]) -> None:
    """Compare the digests of the readable tables with the stored ones."""
    stored = _decode(metadata[DIGESTS_NAME])
    is_current = _is_current(stored, metadata)
    if _META in stored.tables:
        is_intact = found[_META] == stored.tables[_META]
        # Stale digests must not match: if they do, only the index has changed (see the module).
        if is_intact != is_current or (_INDEX not in metadata and stored.index):
            raise MetadataDamaged(
                f"{path} is damaged: its metadata does not match its checksum; {REMEDY}"
            )
    if not is_current:
        return
    damaged = [
        name for name in schema.RECORD_TABLES if found.get(name) != stored.tables.get(name, 0)
    ]
    if damaged:
        names = ", ".join(damaged)
        raise StateDamaged(f"{path} is damaged: the records in {names} were altered; {REMEDY}")


def set_metadata(connection: Connection, metadata: Mapping[str, bytes]) -> None:
    """Set metadata in a database that is not open elsewhere, within the caller's transaction."""
    stored = {row.name: row.value for row in connection.execute(select(schema.meta))}
    if DIGESTS_NAME in stored:
        digests = _decode(stored[DIGESTS_NAME])
        replaced = [(name, stored[name]) for name in metadata if name in stored]
        changed = _changed(digests.tables, {_META: metadata}, {_META: replaced})
        metadata = {**metadata, DIGESTS_NAME: _encode(Digests(digests.index, changed))}
    for statement, rows in statements(_META, metadata):
        connection.exec_driver_sql(statement, rows)


async def _stored(connection: AsyncConnection) -> Digests | None:
    """Return the stored digests; None if they are missing or stale."""
    metadata = await _read_metadata(connection)
    if DIGESTS_NAME not in metadata:
        return None
    digests = _decode(metadata[DIGESTS_NAME])
    return digests if _is_current(digests, metadata) else None


async def _read_metadata(connection: AsyncConnection) -> dict[str, bytes]:
    return {row.name: row.value for row in await connection.execute(_DIGEST_METADATA)}


def _is_current(digests: Digests, metadata: Mapping[str, bytes]) -> bool:
    return _encode(digests.index) == metadata.get(_INDEX, _encode(0))


def _decode(value: bytes) -> Digests:
    try:
        return msgspec.msgpack.decode(value, type=Digests)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise StateDamaged(
            f"the state database is damaged: its digests are unreadable: {error}; {REMEDY}"
        ) from None


async def _table_digest(connection: AsyncConnection, name: str) -> int:
    total = 0
    async for rows in stream_rows(connection, _TABLES[name], batch_bytes=DIGEST_READ_BYTES):
        total += await asyncio.to_thread(_sum, name, rows)
    return total & _MASK


def _changed(
    totals: Mapping[str, int], tables: Mapping[str, Records], replaced: Mapping[str, list[Any]]
) -> dict[str, int]:
    changed = dict(totals)
    for name, records in tables.items():
        written = _sum(name, [(key, data) for key, data in records.items() if data is not None])
        changed[name] = (totals.get(name, 0) + written - _sum(name, replaced[name])) & _MASK
    return changed


def _sum(name: str, rows: Iterable[Sequence[Any]]) -> int:
    if name == _META:
        rows = [row for row in rows if row[0] not in (DIGESTS_NAME, _INDEX)]
    digests = [blake2b(_encode((key, data)), digest_size=8).digest() for key, data in rows]
    return sum([int.from_bytes(digest) for digest in digests])
