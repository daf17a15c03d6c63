"""Reclaiming disk space while a state database is in use."""

from __future__ import annotations

import asyncio
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.storage import upkeep
from coordinator.storage.state import StateBatch, StateStore
from coordinator.storage.upkeep import SpaceReclaimer, make_shrinkable, release_space
from tests.storage.batches import all_versions, batch, check_integrity, row

ROWS = 60
VALUE_BYTES = 50_000


async def fill(store: StateStore, first: int = 2) -> None:
    await store.write(batch(first, *(row(first + n, size=VALUE_BYTES) for n in range(ROWS))))


async def drop(store: StateStore, first: int = 2, keep: int = 3) -> None:
    await store.write(StateBatch(drop_versions=[(first + n, 0) for n in range(ROWS - keep)]))


def size(path: Path) -> int:
    return path.stat().st_size if path.exists() else 0


@pytest.mark.medium
async def test_the_database_shrinks_after_compaction(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A mostly empty database shrinks automatically, with concurrent readers and writers."""
    monkeypatch.setattr(upkeep, "UNUSED_BYTES", 100_000)
    monkeypatch.setattr(upkeep, "STEP_BYTES", 200_000)
    path = tmp_path / "state.db"
    store = await StateStore.open(path)
    await fill(store)
    await store.empty_wal()
    assert size(path) > ROWS * VALUE_BYTES
    await drop(store)
    looking = asyncio.ensure_future(SpaceReclaimer(store).check())
    for n in range(10):
        await store.write(batch(1000 + n, row(1000 + n)))
        assert await store.fetch_values([(1000 + n, 0)]) != [None]
    await looking
    await SpaceReclaimer(store).check()
    assert size(path) < 500_000
    assert len(await all_versions(store)) == 3 + 10
    await check_integrity(store)
    await store.close()


async def test_all_unused_space_is_released_on_demand(tmp_path: Path):
    """On request, a database releases every unused page and reports how much that was."""
    path = tmp_path / "state.db"
    store = await StateStore.open(path)
    await fill(store)
    await drop(store)
    assert await release_space(store) > (ROWS - 5) * VALUE_BYTES
    assert (await store.measure())[1] == 0
    assert size(path) == (await store.measure())[0]
    assert await release_space(store) == 0
    await store.close()


async def test_the_write_ahead_file_shrinks_after_a_pinned_reader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Data written during a long read leaves the write-ahead file once the read has ended."""
    monkeypatch.setattr(upkeep, "WAL_BYTES", 1_000_000)
    store = await StateStore.open(tmp_path / "state.db")
    await fill(store)
    async with store.snapshot():
        await fill(store, 1000)
        await SpaceReclaimer(store).check()
        assert store.wal_bytes() > 1_000_000
    await SpaceReclaimer(store).check()
    assert store.wal_bytes() == 0
    await store.close()


async def test_a_database_without_auto_vacuum_is_made_shrinkable(tmp_path: Path):
    """A database that could not shrink keeps its contents when it is converted, and then
    shrinks."""
    path = tmp_path / "state.db"
    await (await StateStore.open(path)).close()
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode = DELETE")
        connection.execute("PRAGMA auto_vacuum = NONE")
        connection.execute("VACUUM")
        connection.execute("PRAGMA journal_mode = WAL")
        assert connection.execute("PRAGMA auto_vacuum").fetchone() == (0,)
        connection.execute("INSERT INTO meta VALUES ('note', x'a178')")
        (tmp_path / "state.db.copy").write_bytes(b"left by a crash")
    store = await StateStore.open(path)
    assert (await store.load_meta())["note"] == "x"
    await fill(store)
    await drop(store)
    assert await release_space(store) > 0
    assert path.stat().st_mode & 0o777 == 0o600
    assert not (tmp_path / "state.db.copy").exists()
    await store.close()
    assert make_shrinkable(path)


async def test_syncs_reach_the_disk_on_every_system(tmp_path: Path):
    """Every connection that writes asks for full syncs, which make a difference on macOS."""
    store = await StateStore.open(tmp_path / "state.db")
    async with store.snapshot() as connection:
        for pragma, wanted in (("synchronous", 2), ("fullfsync", 1), ("checkpoint_fullfsync", 1)):
            assert (await connection.exec_driver_sql(f"PRAGMA {pragma}")).scalar_one() == wanted
    await store.close()


@pytest.mark.medium
async def test_reads_share_few_connections(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Any number of concurrent history reads take turns on a few connections, in order."""
    store = await StateStore.open(tmp_path / "state.db")
    await fill(store)
    lent: list[int] = []
    connect = store._connect

    async def counted() -> object:
        lent.append(store._lent)
        return await connect()

    monkeypatch.setattr(store, "_connect", counted)
    found = await asyncio.gather(*(store.fetch_values([(2 + n % ROWS, 0)]) for n in range(300)))
    assert all(values != [None] for values in found)
    assert max(lent) <= 4
    await store.close()
