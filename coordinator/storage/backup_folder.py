"""The folder of a cluster's scheduled backups: file names and retention.

A name holds the cluster id, the time and the revision:
`coordinator-CLUSTER-20300131T020000Z-REVISION.db`. Files with other names, and backups of other
clusters, are left alone.
"""

from __future__ import annotations

import os
import re
import time
from calendar import timegm
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Final

PART: Final = ".part"
"""The suffix of a backup while it is being written."""
ABANDONED_SECONDS: Final = 86_400
"""A partial file that was not modified for this long was left behind by a crash."""
REMOVED_PER_BACKUP_MAX: Final = 2
"""How many old backups each new one may remove; with a wrong clock, all of them would seem
expired."""

_NAME: Final = re.compile(r"coordinator-([0-9a-f]{16})-(\d{8}T\d{6}Z)-(\d{1,19})\.db")
_TIME: Final = "%Y%m%dT%H%M%SZ"


@dataclass(frozen=True, slots=True)
class ScheduledBackup:
    """A backup in the folder, as described by its name.

    Attributes:
        path: The file.
        cluster_id: The cluster that made it.
        saved_ms: When it was made, in Unix time.
        revision: The backup includes at least all changes up to this revision.
        size_bytes: The size of the file.
    """

    path: Path
    cluster_id: int
    saved_ms: int
    revision: int
    size_bytes: int


@dataclass(frozen=True, slots=True)
class BackupRetention:
    """How many backups to keep; 0 means without limit.

    Attributes:
        count: Keep at most this many, the newest ones.
        age_ms: Keep only backups younger than this.
    """

    count: int = 0
    age_ms: int = 0


def backup_name(cluster_id: int, saved_ms: int, revision: int) -> str:
    """Return the name of a backup."""
    moment = time.strftime(_TIME, time.gmtime(saved_ms // 1000))
    return f"coordinator-{cluster_id:016x}-{moment}-{revision}.db"


def name_pattern(cluster_id: int) -> str:
    """Return a shell pattern for the backups of a cluster."""
    return f"coordinator-{cluster_id:016x}-*"


def list_backups(folder: Path, cluster_id: int | None = None) -> list[ScheduledBackup]:
    """Return the backups with a cluster id, or those of all clusters, by revision. Blocks.

    Raises:
        OSError: The folder can't be read.
    """
    backups = []
    for entry in os.scandir(folder):
        match = _NAME.fullmatch(entry.name)
        if match is None or cluster_id not in (None, int(match[1], 16)) or not entry.is_file():
            continue
        try:
            saved_ms = timegm(time.strptime(match[2], _TIME)) * 1000
            size = entry.stat().st_size
        except (ValueError, FileNotFoundError):
            continue  # The name has no valid date, or another member has just removed the file.
        made_by, revision = int(match[1], 16), int(match[3])
        backups.append(ScheduledBackup(Path(entry.path), made_by, saved_ms, revision, size))
    return sorted(backups, key=lambda backup: (backup.revision, backup.saved_ms))


def own_backups(
    backups: list[ScheduledBackup], revision: int, now_ms: int
) -> list[ScheduledBackup]:
    """Return the backups that a cluster at this revision can have made, oldest first.

    A cluster that a release before 0.15 created again has the same id, but its revisions started
    over. Backups dated in the future come first, so one of this revision and time is always last.
    """
    return sorted(
        (backup for backup in backups if backup.revision <= revision),
        key=lambda backup: (backup.saved_ms <= now_ms, backup.saved_ms, backup.revision),
    )


def expired_backups(
    backups: list[ScheduledBackup], retention: BackupRetention, now_ms: int
) -> list[ScheduledBackup]:
    """Return the backups that the retention policy removes; never the newest one.

    Args:
        backups: All backups, oldest first.
        retention: How many to keep.
        now_ms: Unix time.
    """
    spared = _around_resets(backups, now_ms)
    older = [backup for backup in backups[:-1] if backup not in spared]
    too_many = max(0, len(older) + 1 - retention.count) if retention.count else 0
    expired = [
        backup
        for position, backup in enumerate(older)
        if position < too_many or (retention.age_ms and backup.saved_ms < now_ms - retention.age_ms)
    ]
    return expired[:REMOVED_PER_BACKUP_MAX]


def _around_resets(backups: list[ScheduledBackup], now_ms: int) -> set[ScheduledBackup]:
    """Return the backups on both sides of the latest reset, and of the one that lost the most.

    At a *reset*, the revision falls, because the cluster has started again without its data. The
    backup before that point has the data, and the one after it marks the point. Sparing every such
    pair would fill the disk of a cluster that is emptied regularly.
    """
    resets = [
        (before, after)
        for before, after in pairwise(backups)
        if after.revision < before.revision and before.saved_ms <= now_ms
    ]
    if not resets:
        return set()
    largest = max(resets, key=lambda pair: pair[0].revision)
    return {*resets[-1], *largest}


def remove_abandoned(folder: Path, cluster_id: int, now: float) -> None:
    """Remove the partial files that crashed members have left. Blocks.

    Raises:
        OSError: A file can't be removed.
    """
    for entry in os.scandir(folder):
        # This also matches a journal that SQLite left next to the partial file.
        name, part, _ = entry.name.partition(PART)
        match = _NAME.fullmatch(name)
        if part and match is not None and int(match[1], 16) == cluster_id:
            if entry.stat().st_mtime < now - ABANDONED_SECONDS:
                os.unlink(entry.path)
