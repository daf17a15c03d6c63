"""The tables of records and single facts: how they are written, and how altered ones are found.

Imports only from `coordinator.storage`. The digest of a table is the sum of those of its rows,
whatever their order, so that a batch changes it by what it writes and what it replaces. All of them
are one single fact, written in the same transaction. It names the applied index that it belongs to:
a release that does not know the fact leaves it behind as it was, and then it says nothing. Such a
release changes other facts with the applied index; where that alone differs, a disk has altered it.
"""

from __future__ import annotations

import asyncio
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final

import msgspec

from coordinator.storage import schema
from coordinator.storage.errors import REMEDY, FactsDamaged, StateDamaged
from coordinator.storage.queries import stream_rows

if TYPE_CHECKING:
    import sqlite3
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

    from sqlalchemy import Table

    from coordinator.storage.connections import AsyncConnection

    Records = Mapping[Any, bytes | None]
    """Key → new value of a record, or None to delete it."""

FACT: Final = "records"
"""The name of the fact that holds the digests."""

COUNT_BYTES: Final = 1 << 20
"""Rows that are read at once to be counted, about."""

_KEYS_PER_QUERY: Final = 400
_MASK: Final = (1 << 64) - 1
_META: Final = str(schema.meta.name)
_INDEX: Final = "applied_index"
_FACTS: Final = f"SELECT name, value FROM meta WHERE name IN ('{_INDEX}', '{FACT}')"
_TABLES: Final = {**schema.RECORD_TABLES, _META: schema.meta}
_encode: Final = msgspec.msgpack.Encoder().encode


class Digests(msgspec.Struct, array_like=True, frozen=True):
    """The digests of all tables of records."""

    index: int
    """The applied index at which they hold."""
    tables: dict[str, int]
    """By table; one that is not named is empty. That of the single facts leaves out the index and
    the digests themselves."""


def statements(name: str, records: Records) -> Iterable[tuple[str, list[Any]]]:
    """Yield the SQL that writes records of a table, each with the rows it is to be run for."""
    table = _TABLES[name]
    upserts = [(key, data) for key, data in records.items() if data is not None]
    deletes = [(key,) for key, data in records.items() if data is None]
    if upserts:
        yield schema.insert_statement(table, "INSERT OR REPLACE"), upserts
    if deletes:
        yield schema.delete_statement(table), deletes


def select_by_keys(table: Table, keys: Sequence[Any]) -> Iterable[tuple[str, tuple[Any, ...]]]:
    """Yield the queries that read the records with these keys, each with its parameters."""
    key, data = table.columns.keys()
    for start in range(0, len(keys), _KEYS_PER_QUERY):
        part = tuple(keys[start : start + _KEYS_PER_QUERY])
        marks = ", ".join("?" * len(part))
        yield f"SELECT {key}, {data} FROM {table.name} WHERE {key} IN ({marks})", part


async def follow(
    connection: AsyncConnection, stored: Digests | None, tables: Mapping[str, Records], index: int
) -> Digests:
    """Return the digests as they will be once some records are written.

    Args:
        connection: In the transaction that writes them, before it does.
        stored: The digests so far, if they are known.
        tables: The records, by table.
        index: The applied index to which the transaction leads.
    """
    stored = stored or await _stored(connection)
    if stored is not None:
        before = stored.tables
    else:
        before = {name: await _count(connection, name) for name in schema.RECORD_TABLES}
    if _META not in before:
        before = {**before, _META: await _count(connection, _META)}
    if not tables:
        return Digests(index, before)
    driver = await connection.driver()
    replaced: dict[str, list[Any]] = {}
    for name, records in tables.items():
        rows = replaced[name] = []
        for query, keys in select_by_keys(_TABLES[name], list(records)):
            rows += await driver.execute_fetchall(query, keys)
    return Digests(index, await asyncio.to_thread(_changed, before, tables, replaced))


async def verify(connection: AsyncConnection, path: Path) -> None:
    """Compare all records and single facts with the digests stored with them, if there are any.

    Args:
        connection: One that has pinned a state.
        path: The database, for the message.

    Raises:
        FactsDamaged: Single facts are not what was written.
        StateDamaged: Records are not.
    """
    driver = await connection.driver()
    facts = dict(await driver.execute_fetchall(_FACTS))
    if FACT not in facts:
        return
    stored = _decode(facts[FACT])
    is_current = _belongs(stored, facts)
    if _META in stored.tables:
        is_whole = await _count(connection, _META) == stored.tables[_META]
        if is_whole != is_current or (_INDEX not in facts and stored.index):
            raise FactsDamaged(f"{path} is damaged: its single facts were altered; {REMEDY}")
    if not is_current:
        return
    damaged = []
    for name in schema.RECORD_TABLES:
        try:
            is_whole = await _count(connection, name) == stored.tables.get(name, 0)
        except StateDamaged:
            is_whole = False
        if not is_whole:
            damaged.append(name)
    if damaged:
        names = ", ".join(damaged)
        raise StateDamaged(f"{path} is damaged: the records in {names} were altered; {REMEDY}")


def set_facts(connection: sqlite3.Connection, facts: Mapping[str, bytes]) -> None:
    """Set single facts of a database that nobody else has open, in a transaction of the caller."""
    stored = dict(connection.execute(schema.select_statement(schema.meta)).fetchall())
    if FACT in stored:
        digests = _decode(stored[FACT])
        replaced = [(name, stored[name]) for name in facts if name in stored]
        changed = _changed(digests.tables, {_META: facts}, {_META: replaced})
        facts = {**facts, FACT: _encode(Digests(digests.index, changed))}
    for statement, rows in statements(_META, facts):
        connection.executemany(statement, rows)


async def _stored(connection: AsyncConnection) -> Digests | None:
    """Return the stored digests; None if the last one to write did not know them."""
    driver = await connection.driver()
    facts = dict(await driver.execute_fetchall(_FACTS))
    if FACT not in facts:
        return None
    digests = _decode(facts[FACT])
    return digests if _belongs(digests, facts) else None


def _belongs(digests: Digests, facts: Mapping[str, bytes]) -> bool:
    return _encode(digests.index) == facts.get(_INDEX, _encode(0))


def _decode(fact: bytes) -> Digests:
    try:
        return msgspec.msgpack.decode(fact, type=Digests)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise StateDamaged(
            f"the state database is damaged: the digests of its records: {error}; {REMEDY}"
        ) from None


async def _count(connection: AsyncConnection, name: str) -> int:
    """Return the digest of a table as it is."""
    total = 0
    query = schema.select_statement(_TABLES[name])
    async for rows in stream_rows(connection, query, batch_bytes=COUNT_BYTES):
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


def _sum(name: str, rows: Iterable[tuple[Any, Any]]) -> int:
    if name == _META:
        rows = [row for row in rows if row[0] not in (FACT, _INDEX)]
    digests = [blake2b(_encode((key, data)), digest_size=8).digest() for key, data in rows]
    return sum([int.from_bytes(digest) for digest in digests])
