"""Old backups yield to live data and to new backups, but the newest one never does."""

import asyncio
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from coordinator.config import Config
from coordinator.operations.scheduled_backups import BackupSchedule
from coordinator.storage import backup_space
from coordinator.storage.backup_folder import backup_name, list_backups, own_backups
from coordinator.storage.backup_space import GROWTH_BYTES, SPARE_BYTES

SIZE = 1000
CLUSTER = 7


@pytest.mark.parametrize(
    ("leads", "is_shared", "free", "kept"),
    [
        pytest.param(False, True, GROWTH_BYTES + SIZE, [1, 2, 3, 4], id="enough space"),
        pytest.param(False, True, GROWTH_BYTES - SIZE, [3, 4], id="a former leader yields"),
        pytest.param(True, True, 0, [4], id="the newest stays"),
        pytest.param(False, False, 0, [1, 2, 3, 4], id="another disk cannot help the data"),
        pytest.param(True, False, SPARE_BYTES, [2, 3, 4, 5], id="a new one replaces the oldest"),
        pytest.param(True, False, 0, [1, 2, 3, 4], id="none is deleted in vain"),
    ],
)
async def test_old_backups_yield(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    leads: bool,
    is_shared: bool,
    free: int,
    kept: list[int],
) -> None:
    """Only as many backups as necessary are deleted, oldest first, and each with a warning.

    Warnings and failures name the backups of other clusters, which stay.
    """
    old = [tmp_path / backup_name(CLUSTER, 1000 * revision, revision) for revision in range(1, 5)]
    foreign = tmp_path / backup_name(CLUSTER + 1, 0, 1)
    for file in (*old, foreign, tmp_path / "state.db"):
        file.write_bytes(bytes(SIZE))

    def disk_usage(_: Path) -> SimpleNamespace:
        return SimpleNamespace(free=free + SIZE * sum(not file.exists() for file in old))

    async def save_backup(target: Path) -> SimpleNamespace:
        await asyncio.to_thread(target.touch)
        return SimpleNamespace(revision=5, size_bytes=0)

    monkeypatch.setattr(shutil, "disk_usage", disk_usage)
    monkeypatch.setattr(f"{BackupSchedule.__module__}.fresh_within_timeout", AsyncMock())
    if not is_shared:
        monkeypatch.setattr(backup_space, "share_a_disk", lambda *_: False)
    node: Any = SimpleNamespace(
        config=Config(data_dir=str(tmp_path), backup_dir=str(tmp_path)),
        replica=SimpleNamespace(is_leader=leads),
        cluster_id=CLUSTER,
        revision=5,
        on_tick=[],
        refusal=None,
        failure=None,
        is_stopping=False,
        save_backup=save_backup,
        verify_state=AsyncMock(),
    )
    schedule = BackupSchedule(node)
    others = asyncio.all_tasks()
    for _ in range(5):
        schedule.tick()
        await asyncio.gather(*(asyncio.all_tasks() - others))
    assert [backup.revision for backup in list_backups(tmp_path, CLUSTER)] == kept
    assert foreign.exists()
    is_short = free < GROWTH_BYTES + SIZE and (leads or is_shared)
    assert (f"coordinator-{CLUSTER + 1:016x}-*" in caplog.text) == is_short
    assert f"coordinator-{CLUSTER:016x}-*" not in caplog.text
    for file in old:
        assert (file.name in caplog.text) != file.exists()


def test_the_latest_revision_survives_a_wrong_clock(tmp_path: Path) -> None:
    """A backup that is dated in the future is kept if it has the newest data."""
    for revision in (1, 2, 3):
        (tmp_path / backup_name(CLUSTER, 1000 * revision, revision)).touch()
    backup_space.free_space(own_backups(list_backups(tmp_path, CLUSTER), 3, now_ms=2500), SIZE)
    assert [backup.revision for backup in list_backups(tmp_path, CLUSTER)] == [2, 3]
