"""A backup that counts as verified can be restored, and one that fails displaces no other."""

import asyncio
import hashlib
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.cli import coordctl
from coordinator.node.bootstrap.bootstrap import Origin
from coordinator.node.snapshots.restore import restore_directory
from coordinator.operations import scheduled_backups
from coordinator.storage import backup, backup_space
from coordinator.storage.backup_folder import backup_name
from coordinator.storage.errors import ArchiveDamaged, StateDamaged, StorageError
from coordinator.storage.state import StateStore
from coordinator_sdk.protocol.auth import RoleAdd
from coordinator_sdk.protocol.kv import Delete, LeaseGrant, Put
from tests.node.running import running
from tests.support.waiting import until

pytestmark = pytest.mark.medium

DAMAGE = {
    "a role": "UPDATE roles SET data = CAST(replace(data, 'shop', 'shoq') AS BLOB)",
    "a lost lease": "DELETE FROM leases",
    "metadata": "UPDATE meta SET value = x'7f' WHERE name = 'applied_term'",
    "a value": "UPDATE versions SET value = x'39' WHERE key = x'61' AND version = 2",
    "an old version": "UPDATE versions SET lease = 5 WHERE key = x'61' AND version = 1",
    "a lost key": "DELETE FROM versions WHERE key = x'62'",
    "a lost deletion": "DELETE FROM versions WHERE version = 0",
}


def execute(path: Path, statement: str) -> None:
    with closing(sqlite3.connect(path)) as database, database:
        database.execute(statement)


def resealed(good: Path, target: Path, *statements: str) -> Path:
    """Return a backup that has a valid checksum, as an earlier release made of a damaged state."""
    target.write_bytes(good.read_bytes()[: -backup.TRAILER_BYTES])
    for statement in statements:
        execute(target, statement)
    content = target.read_bytes() + backup.MAGIC
    target.write_bytes(content + hashlib.sha256(content).digest())
    return target


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a folder with a data directory and its backup."""
    folder = tmp_path_factory.mktemp("original")

    async def fill() -> None:
        async with running(folder / "data") as node:
            puts = [Put(key, b"1") for key in (b"a", b"a", b"b", b"c")]
            for command in (*puts, Delete(b"c"), RoleAdd("shop"), LeaseGrant(600_000, 21)):
                await node.execute(command)
            await node.save_backup(folder / "good.db")

    asyncio.run(fill())
    return folder


@pytest.mark.parametrize("damage", DAMAGE)
async def test_a_damaged_state_replaces_no_backup(original: Path, tmp_path: Path, damage: str):
    state = shutil.copyfile(original / "data/state.db", tmp_path / "state.db")
    target = shutil.copyfile(original / "good.db", tmp_path / "backup.db")
    async with await StateStore.open(state) as store:
        execute(state, DAMAGE[damage])
        with pytest.raises(StateDamaged):
            await backup.save_backup(store, target)
    assert target.read_bytes() == (original / "good.db").read_bytes()


@pytest.mark.parametrize("has_checksums", [True, False])
@pytest.mark.parametrize("damage", [None, *DAMAGE])
def test_status_and_restore_agree(original, tmp_path, damage: str | None, has_checksums: bool):
    statements = [DAMAGE[damage]] if damage else []
    statements += [] if has_checksums else ["UPDATE versions SET checksum = NULL"]
    file = str(resealed(original / "good.db", tmp_path / "backup.db", *statements))
    try:
        asyncio.run(restore_directory(file, str(tmp_path / "new"), DOMAINS, Origin(1, 2)))
    except StorageError:
        status = 1
    else:
        status = 0
    # Without a checksum, nothing covers the lease of an old version.
    assert status == (damage is not None and (has_checksums or damage != "an old version"))
    assert coordctl.main(["snapshot", "status", file]) == status
    assert coordctl.main(["snapshot", "restore", file, "--dry-run"]) == status


async def test_a_copy_that_the_disk_alters_replaces_no_backup(original, tmp_path, monkeypatch):
    seal = backup._seal_file

    def seal_badly(part: Path) -> None:
        seal(part)
        part.write_bytes(part.read_bytes() + b"x")

    monkeypatch.setattr(backup, "_seal_file", seal_badly)
    target = shutil.copyfile(original / "good.db", tmp_path / "backup.db")
    state = shutil.copyfile(original / "data/state.db", tmp_path / "state.db")
    async with await StateStore.open(state) as store:
        with pytest.raises(ArchiveDamaged):
            await backup.save_backup(store, target)
    backup.verify_restorable(target)


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_only_a_sound_state_takes_the_space_of_old_backups(
    original: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_damaged: bool
):
    data, folder = shutil.copytree(original / "data", tmp_path / "data"), tmp_path / "backups"
    folder.mkdir()
    async with running(data, backup_dir=str(folder)) as node:
        oldest, newest = (folder / backup_name(node.cluster_id, ms, 1) for ms in (1000, 2000))
        for file in (oldest, newest):
            shutil.copyfile(original / "good.db", file)
        if is_damaged:
            execute(data / "state.db", DAMAGE["a role"])
        monkeypatch.setattr(backup_space, "missing_for_member", lambda _: 0)
        monkeypatch.setattr(scheduled_backups.BackupSchedule, "_missing_bytes", lambda *_: 1)
        report = scheduled_backups.BackupSchedule(node).report
        assert report is not None
        await until(lambda: report.error or report.saved_ms > 2000)
    assert (bool(report.error), oldest.exists(), newest.exists()) == (is_damaged, is_damaged, True)
