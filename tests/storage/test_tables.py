"""Digests of records and metadata: every altered bit is detected, and no intact database is
refused."""

from __future__ import annotations

import random
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from coordinator.storage import schema
from coordinator.storage.errors import DiskFull, StateDamaged
from coordinator.storage.snapshot import SnapshotInstaller
from coordinator.storage.state import StateBatch, StateStore
from coordinator.storage.stream import read_snapshot
from tests.storage.batches import batch

pytestmark = pytest.mark.medium


def keys(name: str) -> list[Any]:
    """Some keys of a table of records."""
    some: dict[type, list[Any]] = {int: [1, 300], str: ["a", "ö"], bytes: [b"", b"\x01"]}
    return some[schema.RECORD_TABLES[name].primary_key.columns[0].type.python_type]


def full(index: int) -> StateBatch:
    """A batch with two records in every table."""
    change = batch(index)
    for name in schema.RECORD_TABLES:
        for key in keys(name):
            change.put(name, key, b"%d" % index)
    return change


async def verify(path: Path) -> None:
    store = await StateStore.open_readonly(path)
    try:
        await store.verify()
    finally:
        await store.close()


def alter(path: Path, statement: str) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        assert connection.execute(statement).rowcount == 1


@pytest.mark.slow
async def test_every_altered_byte_of_a_table_is_detected(tmp_path: Path):
    """Any altered byte of a table's rows is detected, keys and lengths included."""
    path = tmp_path / "state.db"
    store = await StateStore.open(path)
    await store.write(full(1))
    await store.close()
    await verify(path)
    with closing(sqlite3.connect(path)) as connection:
        ((page_size,),) = connection.execute("PRAGMA page_size")
        pages = dict(connection.execute("SELECT name, rootpage FROM sqlite_master"))
    whole = path.read_bytes()
    for name in schema.RECORD_TABLES:
        begin = (pages[name] - 1) * page_size
        rows = begin + int.from_bytes(whole[begin + 5 : begin + 7])
        assert rows < begin + page_size
        for place in range(rows, begin + page_size):
            altered = bytearray(whole)
            altered[place] ^= 1 << place % 8
            path.write_bytes(altered)
            with pytest.raises(StateDamaged):
                await verify(path)


@pytest.mark.slow
async def test_altered_metadata_is_detected(tmp_path: Path):
    """Any altered byte of the metadata is detected, unless the metadata reads the same as
    before."""
    path = tmp_path / "state.db"
    store = await StateStore.open(path)
    await store.write(full(5))
    await store.write(batch(300, chain=b"1234", quota_bytes=1 << 31, auth=b"on"))
    facts = await store.load_meta()
    await store.close()
    with closing(sqlite3.connect(path)) as connection:
        ((page_size,),) = connection.execute("PRAGMA page_size")
        ((page,),) = connection.execute("SELECT rootpage FROM sqlite_master WHERE name = 'meta'")
    whole = path.read_bytes()
    begin = (page - 1) * page_size
    first = begin + int.from_bytes(whole[begin + 5 : begin + 7])
    refused = 0
    for place in range(first, begin + page_size):
        altered = bytearray(whole)
        altered[place] ^= 1 << place % 8
        path.write_bytes(altered)
        try:
            store = await StateStore.open_readonly(path)
            try:
                await store.verify()
                assert facts.items() <= (await store.load_meta()).items()
            finally:
                await store.close()
        except StateDamaged:
            refused += 1
    assert refused > len(b"applied_index chain 1234 quota_bytes auth on")


async def test_regular_writes_never_look_like_damage(tmp_path: Path):
    """Adding, replacing and deleting records in any order, with restarts or a full disk in between,
    never looks like damage."""
    rng = random.Random(5)
    store = await StateStore.open(tmp_path / "state.db")
    for index in range(1, 60):
        change = batch(index)
        for _ in range(rng.randrange(4)):
            name = rng.choice(list(schema.RECORD_TABLES))
            change.put(name, rng.choice(keys(name)), rng.choice([None, b"", b"%d" % index]))
        if index % 10 == 0:
            await store._writer.exec_driver_sql("PRAGMA max_page_count = 1")
            change.put("leases", 7, b"x" * 10_000 * index)
            with pytest.raises(DiskFull):
                await store.write(change)
            await store._writer.exec_driver_sql("PRAGMA max_page_count = 100000")
        await store.write(change)
        if index % 7 == 0:
            await store.close()
            store = await StateStore.open(tmp_path / "state.db")
        await store.verify()
    await store.close()


async def test_a_release_without_digests_may_write_in_between(tmp_path: Path):
    """Digests that the last writing release did not maintain are ignored and restart with the next
    batch, as do those of a database that has none."""
    path = tmp_path / "state.db"
    store = await StateStore.open(path)
    await store.write(full(1))
    await store.write(batch(2, chain=b"1234"))
    for index, statement in enumerate(
        (
            "UPDATE meta SET value = x'05' WHERE name IN ('applied_index', 'chain')",
            "DELETE FROM meta",
        ),
        2,
    ):
        await store.close()
        alter(path, "UPDATE roles SET data = 'other' WHERE name = 'a'")
        with closing(sqlite3.connect(path, isolation_level=None)) as connection:
            connection.execute(statement)
        store = await StateStore.open(path)
        await store.verify()
        await store.write(batch(index * 10))
        await store.verify()
        alter(path, "UPDATE roles SET data = x'00' WHERE name = 'a'")
        with pytest.raises(StateDamaged, match="records in roles were"):
            await store.verify()
        alter(path, "UPDATE roles SET data = 'other' WHERE name = 'a'")
    await store.close()


async def test_altered_records_in_a_snapshot_are_detected(tmp_path: Path):
    """The receiver of a snapshot detects records that the sender's disk had altered."""
    store = await StateStore.open(tmp_path / "state.db")
    await store.write(full(1))
    for is_altered in (False, True):
        if is_altered:
            alter(tmp_path / "state.db", "UPDATE users SET data = x'00' WHERE name = 'a'")
        installer = SnapshotInstaller(tmp_path / "other.db")
        async for chunk in read_snapshot(store):
            await installer.write(chunk)
        await installer.finish()
        received = await installer.open()
        if is_altered:
            with pytest.raises(StateDamaged, match="users"):
                await received.verify()
        else:
            await received.verify()
        await received.close()
        await installer.abort()
    await store.close()
