"""Backups: complete, unaltered, or refused."""

import asyncio
import errno
import gc
import hashlib
import os
import sqlite3
import stat
import threading
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from coordinator.state.keyspace.load import Loader
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import DIGEST_MASK, KeyspaceMeta, event_of, rows_digest
from coordinator.storage import paced_copy
from coordinator.storage.backup import (
    MAGIC,
    TRAILER_BYTES,
    restore_backup,
    save_backup,
    verify_backup,
)
from coordinator.storage.errors import ArchiveDamaged, SchemaTooNew, StorageError, StorageFailed
from coordinator.storage.files import DiskFiles
from coordinator.storage.state import StateStore, VersionRow
from coordinator.storage.write_behind import WriteBehind
from tests.storage.batches import all_versions, batch, check_integrity, row
from tests.support.waiting import PATIENCE_SECONDS


def counters(rows: list[VersionRow]) -> bytes:
    """Return the keyspace's metadata for a database with these rows."""
    loader = Loader()
    loader.rows(rows)
    keyspace = drain(loader.finish_steps(KeyspaceMeta(rows[-1][0]), verify=False))
    newest = {(each[2], each[3]): event_of(each).kv for each in rows}
    digest = sum(rows_digest(space, [kv]) for (space, _), kv in newest.items() if kv.version)
    return msgspec.msgpack.encode([rows[-1][0], 1, keyspace.bytes_used, digest & DIGEST_MASK])


@pytest.fixture
async def store(tmp_path: Path):
    store = await StateStore.open(tmp_path / "state.db")
    facts = {"applied_term": 3, "cluster_id": 77}
    change = batch(9, row(2, key=b"a"), row(3, key=b"b"), row(4, key=b"a"), **facts)
    change.versions.append((5, 0, 0, b"b", 0, 0, 0, b""))
    change.versions.append((6, 0, 1, b"system", 6, 1, 0, b"x"))
    change.put("leases", 5, b"five")
    change.meta["keyspace"] = counters(change.versions)
    await store.write(change)
    yield store
    await store.close()


@pytest.fixture
async def backup(store: StateStore, tmp_path: Path) -> Path:
    await save_backup(store, tmp_path / "backup.db")
    return tmp_path / "backup.db"


async def test_status_describes_the_backup(store: StateStore, backup: Path):
    """A backup's status reports which state it holds and how large that is."""
    status = verify_backup(backup)
    assert status == await save_backup(store, backup)
    assert (status.revision, status.compact_revision) == (6, 1)
    assert (status.applied_index, status.applied_term, status.cluster_id) == (9, 3, 77)
    assert (status.keys, status.versions) == (1, 5)
    content = read(backup)
    assert status.size_bytes == len(content)
    assert status.sha256 == hashlib.sha256(content[:-32]).hexdigest() == content[-32:].hex()


def read(path: Path) -> bytes:
    return path.read_bytes()


class NotedFiles(DiskFiles):
    """Disk files that note how much lay in a file at each sync, and fail from one on.

    Attributes:
        sizes: What the file had when it was synced.
        good: How many syncs work.
    """

    def __init__(self, good: int = 1000) -> None:
        self.sizes = [0]
        self.good = good

    def sync_data(self, fd: int) -> None:
        """See `Files.sync_data`."""
        if len(self.sizes) > self.good:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        self.sizes.append(self.size(fd))
        super().sync_data(fd)


async def fill(store: StateStore, megabytes: int) -> None:
    """Write so many values of a megabyte."""
    for number in range(10, 10 + megabytes):
        await store.write(batch(number, row(number, key=b"%d" % number, size=1 << 20)))
    await store.write(batch(number, keyspace=counters(await all_versions(store))))


async def test_a_large_backup_is_synced_in_portions(
    store: StateStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A concurrent sync of the log waits for at most one portion of the copy, never for all of
    it."""
    files = NotedFiles()
    monkeypatch.setattr(paced_copy, "DiskFiles", lambda: files)
    monkeypatch.setattr(paced_copy, "UNSYNCED_BYTES_MAX", 1 << 20)
    await fill(store, 12)
    status = await save_backup(store, tmp_path / "backup.db")
    portions = [after - before for before, after in pairwise([*files.sizes, status.size_bytes])]
    assert max(portions) < 4 << 20


@pytest.mark.medium
async def test_a_disk_failure_fails_the_backup(
    store: StateStore, backup: Path, monkeypatch: pytest.MonkeyPatch
):
    """When the disk fails during a copy, the backup fails with the reason, and the previous backup
    stays."""
    monkeypatch.setattr(paced_copy, "DiskFiles", lambda: NotedFiles(good=2))
    monkeypatch.setattr(paced_copy, "UNSYNCED_BYTES_MAX", 1 << 20)
    await fill(store, 12)
    before = read(backup)
    with pytest.raises(StorageFailed, match="backup.db"):
        await save_backup(store, backup)
    assert read(backup) == before
    assert len(await store.load_meta()) > 0


@pytest.mark.medium
async def test_a_cancelled_backup_stops_copying(
    store: StateStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The copy ends at its next check, and the database remains usable."""
    loop, has_been_cancelled = asyncio.get_running_loop(), threading.Event()
    target = tmp_path / "copy.db"

    def cancel() -> None:
        copying.cancel()
        loop.call_soon(has_been_cancelled.set)  # The task handles its cancellation first.

    class CancellingFiles(DiskFiles):
        def sync_data(self, fd: int) -> None:
            if not has_been_cancelled.is_set():
                loop.call_soon_threadsafe(cancel)
                has_been_cancelled.wait(PATIENCE_SECONDS)

    monkeypatch.setattr(paced_copy, "DiskFiles", CancellingFiles)
    monkeypatch.setattr(paced_copy, "UNSYNCED_BYTES_MAX", 1 << 20)
    await fill(store, 12)
    target.touch()
    copying = asyncio.create_task(store.vacuum_into(target))
    with pytest.raises(asyncio.CancelledError):
        await copying
    assert len(read(target)) < 6 << 20
    assert (await save_backup(store, tmp_path / "backup.db")).size_bytes > 12 << 20


async def test_backup_is_complete_and_private(backup: Path, tmp_path: Path):
    """A backup appears under its name only when complete, and only its owner may read it."""
    assert stat.S_IMODE(os.stat(backup).st_mode) == 0o600
    assert sorted(os.listdir(tmp_path)) == ["backup.db", "state.db", "state.db-shm", "state.db-wal"]


async def test_sqlite_reads_a_backup(backup: Path, tmp_path: Path):
    """A backup is a sound database for any SQLite tool, which leaves nothing beside it."""
    before = read(backup)
    with closing(sqlite3.connect(backup)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert connection.execute("SELECT count(*) FROM versions").fetchone() == (5,)
        assert connection.execute("PRAGMA journal_mode").fetchone() == ("delete",)
    assert read(backup) == before
    assert sorted(os.listdir(tmp_path)) == ["backup.db", "state.db", "state.db-shm", "state.db-wal"]


async def test_backup_includes_unwritten_changes(store: StateStore, tmp_path: Path):
    """A backup holds everything applied before it, including changes not yet written to the
    database."""
    errors: list[StorageError] = []
    queue = WriteBehind(store, on_error=errors.append, flush_interval_seconds=3600.0)
    queue.start()
    numbers = counters([*await all_versions(store), row(7, key=b"c")])
    queue.add(batch(10, row(7, key=b"c"), keyspace=numbers))
    status = await save_backup(store, tmp_path / "backup.db", queue)
    assert (status.applied_index, status.revision, status.keys) == (10, 7, 2)
    await queue.close()


@pytest.mark.medium
async def test_any_flipped_bit_is_refused(backup: Path):
    """A backup with one wrong bit anywhere is refused."""
    content = read(backup)
    for position in [*range(0, len(content), 211), *range(len(content) - 50, len(content))]:
        altered = bytearray(content)
        altered[position] ^= 1 << position % 8
        write(backup, bytes(altered))
        with pytest.raises(ArchiveDamaged):
            verify_backup(backup)


def write(path: Path, content: bytes) -> None:
    path.write_bytes(content)


async def test_truncated_or_extended_backup_is_refused(backup: Path, tmp_path: Path):
    """A backup that lost or gained bytes, or a file that is no backup at all, is refused."""
    content = read(backup)
    for other in (b"", content[:20], content[:-1], content[: len(content) // 2], content + b"\0"):
        write(backup, other)
        with pytest.raises(ArchiveDamaged):
            verify_backup(backup)
    for forged in (b"not a database at all" * 99, read(tmp_path / "state.db")):
        write(backup, forged + MAGIC + hashlib.sha256(forged + MAGIC).digest())
        if forged.startswith(b"not"):
            with pytest.raises(ArchiveDamaged):
                verify_backup(backup)
    with pytest.raises(StorageFailed):
        verify_backup(tmp_path / "nowhere")


async def test_metadata_is_added_to_the_backup(store: StateStore, tmp_path: Path):
    """A backup may hold more metadata than its database, such as the cluster it belongs to."""
    status = await save_backup(store, tmp_path / "b.db", metadata={"cluster_id": 99})
    assert status.cluster_id == 99
    assert (await store.load_meta())["cluster_id"] == 77
    restore_backup(tmp_path / "b.db", tmp_path / "restored.db")
    restored = await StateStore.open(tmp_path / "restored.db")
    await restored.verify()
    await restored.close()


async def test_snapshot_of_etcd_is_refused(tmp_path: Path):
    """An etcd snapshot is refused, and identified as one."""
    path = tmp_path / "etcd.db"
    write(path, bytes(16) + (0xED0CDAED).to_bytes(4, "little") + bytes(32768))
    with pytest.raises(ArchiveDamaged, match="an etcd snapshot"):
        verify_backup(path)
    with pytest.raises(ArchiveDamaged, match="an etcd snapshot"):
        restore_backup(path, tmp_path / "new.db")


async def test_newer_backup_is_refused(backup: Path):
    """A backup of a newer release is refused as such."""
    content = read(backup)[:-TRAILER_BYTES]
    write(backup, content)
    with closing(sqlite3.connect(backup, isolation_level=None)) as connection:
        connection.execute("UPDATE alembic_version SET version_num = '9999'")
    content = read(backup) + MAGIC
    write(backup, content + hashlib.sha256(content).digest())
    with pytest.raises(SchemaTooNew, match="9999"):
        verify_backup(backup)


async def test_restored_database_equals_the_original(
    store: StateStore, backup: Path, tmp_path: Path
):
    """A restored database holds every row, and can still detect an altered one."""
    path = tmp_path / "restored.db"
    status = restore_backup(backup, path)
    assert status.cluster_id == 77
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
    other = await StateStore.open(path)
    assert await other.load_meta() == await store.load_meta()
    assert await all_versions(other) == await all_versions(store)
    assert await other.load_table("leases") == await store.load_table("leases")
    await check_integrity(other)
    await other.verify()
    await other.close()


async def test_restore_never_overwrites(backup: Path, tmp_path: Path):
    """A restore neither replaces a database nor uses an altered backup."""
    with pytest.raises(StorageFailed, match="exists"):
        restore_backup(backup, tmp_path / "state.db")
    content = read(backup)
    write(backup, content[:1000] + b"x" + content[1001:])
    with pytest.raises(ArchiveDamaged):
        restore_backup(backup, tmp_path / "other.db")
    assert "other.db" not in os.listdir(tmp_path)


async def test_failed_backup_leaves_the_old_one(store: StateStore, backup: Path, tmp_path: Path):
    """A backup that cannot be completed leaves neither a part nor a damaged older one."""
    before = read(backup)
    with pytest.raises(StorageError):
        await save_backup(store, tmp_path / "nowhere" / "backup.db")
    await store._writer.exec_driver_sql("BEGIN IMMEDIATE")
    await store._writer.exec_driver_sql("ROLLBACK")
    os.mkdir(tmp_path / "folder.db")
    with pytest.raises(StorageFailed):
        await save_backup(store, tmp_path / "folder.db")
    assert read(backup) == before
    assert not [name for name in os.listdir(tmp_path) if name.endswith(".part")]


async def test_a_backup_leaves_next_to_nothing_for_the_collector(store: StateStore, tmp_path: Path):
    """A member seldom collects old objects, and each discarded engine would leave over 100."""
    await save_backup(store, tmp_path / "first.db")
    gc.collect()
    gc.disable()
    try:
        await save_backup(store, tmp_path / "second.db")
        assert gc.collect() < 60
    finally:
        gc.enable()
