"""Deletes old scheduled backups when live data or a new backup needs their space."""

from __future__ import annotations

import logging
import shutil
from typing import TYPE_CHECKING, Final

from coordinator.storage.backup_folder import list_backups, name_pattern
from coordinator.storage.segments import SEGMENT_BYTES

if TYPE_CHECKING:
    from pathlib import Path

    from coordinator.storage.backup_folder import ScheduledBackup

SPARE_BYTES: Final = SEGMENT_BYTES
"""Space that a backup must leave free on its disk, which the member may need."""
GROWTH_BYTES: Final = 4 * SEGMENT_BYTES
"""Space for the writes that arrive between two checks, or during a backup."""

_log = logging.getLogger("coordinator.backups")


def state_bytes(data_dir: Path) -> int:
    """Return the size of the state database, and so of a backup or a snapshot. Blocks."""
    return (data_dir / "state.db").stat().st_size


def missing_for_member(data_dir: Path) -> int:
    """Return the bytes that a member lacks to grow and receive a snapshot, if positive. Blocks."""
    return state_bytes(data_dir) + GROWTH_BYTES - shutil.disk_usage(data_dir).free


def share_a_disk(folder: Path, data_dir: Path) -> bool:
    """Whether two directories are on the same file system. Blocks."""
    return folder.stat().st_dev == data_dir.stat().st_dev


def expendable(backups: list[ScheduledBackup]) -> list[ScheduledBackup]:
    """Return all but the newest of some backups, which are sorted oldest first.

    After a clock error, the newest by time and the newest by revision differ, and both are kept.
    """
    latest = max(reversed(backups), key=lambda backup: backup.revision, default=None)
    return [backup for backup in backups[:-1] if backup is not latest]


def remedy(folder: Path, cluster_id: int) -> str:
    """Advise how to get space in a folder, naming the backups that other clusters left. Blocks."""
    others = [backup for backup in list_backups(folder) if backup.cluster_id != cluster_id]
    if not others:
        return "enlarge the disk or lower --backup-retention"
    patterns = sorted({str(folder / name_pattern(backup.cluster_id)) for backup in others})
    size = sum(backup.size_bytes for backup in others)
    return (
        f"backups of other clusters, such as this one before a restore, use {size >> 20} MiB and "
        f"are never deleted automatically: move or delete {' '.join(patterns)}, or enlarge the disk"
    )


def free_space(backups: list[ScheduledBackup], missing_bytes: int) -> None:
    """Delete the oldest backups until they add up to ``missing_bytes``; never the newest. Blocks.

    Sizes are counted because some file systems report freed space only later.
    """
    for backup in expendable(backups):
        if missing_bytes <= 0:
            return
        backup.path.unlink(missing_ok=True)
        missing_bytes -= backup.size_bytes
        _log.warning(
            "deleted the backup %s early, because its disk is short of space; %s",
            backup.path,
            remedy(backup.path.parent, backup.cluster_id),
        )
