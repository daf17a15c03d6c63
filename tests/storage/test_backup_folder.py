"""A folder of scheduled backups: which belong to this cluster, their order, and which may be
removed."""

import os
from pathlib import Path

import pytest

from coordinator.storage.backup_folder import (
    ABANDONED_SECONDS,
    BackupRetention,
    backup_name,
    expired_backups,
    list_backups,
    own_backups,
    remove_abandoned,
)

HOUR_MS = 3_600_000
NOON_MS = 1_900_000_000_000


def folder_of(path: Path, *moments: tuple[int, int], cluster: int = 7) -> Path:
    """Make empty backups, each of a time and a revision."""
    for saved_ms, revision in moments:
        (path / backup_name(cluster, saved_ms, revision)).touch()
    return path


def test_only_this_clusters_backups_are_listed(tmp_path: Path) -> None:
    """Backups of other clusters and other files are not listed, and so never removed."""
    folder_of(tmp_path, (NOON_MS, 5), cluster=8)
    (tmp_path / "by-hand.db").touch()
    (tmp_path / f"{backup_name(7, NOON_MS, 5)}.part").touch()
    folder_of(tmp_path, (NOON_MS, 9), (NOON_MS + 1000, 3))
    assert [(one.revision, one.saved_ms) for one in list_backups(tmp_path, 7)] == [
        (3, NOON_MS + 1000),
        (9, NOON_MS),
    ]


def test_the_newest_are_kept_by_number(tmp_path: Path) -> None:
    """With a retention of three, the oldest of four backups is removed."""
    folder_of(tmp_path, *((NOON_MS + at * HOUR_MS, at) for at in range(1, 5)))
    backups = list_backups(tmp_path, 7)
    assert expired_backups(backups, BackupRetention(count=3), NOON_MS) == backups[:1]
    assert expired_backups(backups, BackupRetention(count=4), NOON_MS) == []


def test_the_newest_backup_is_never_removed(tmp_path: Path) -> None:
    """However old the backups are, the newest stays, and a new backup replaces at most two."""
    folder_of(tmp_path, *((NOON_MS + at * HOUR_MS, at) for at in range(1, 5)))
    backups = list_backups(tmp_path, 7)
    late_ms = NOON_MS + 1000 * HOUR_MS
    assert expired_backups(backups, BackupRetention(age_ms=HOUR_MS), late_ms) == backups[:2]
    assert expired_backups(backups[2:], BackupRetention(age_ms=HOUR_MS), late_ms) == backups[2:3]
    assert expired_backups(backups[3:], BackupRetention(age_ms=HOUR_MS), late_ms) == []


def test_abandoned_partial_backups_are_removed(tmp_path: Path) -> None:
    """Partial backups that are no longer being written are removed, except those of other
    clusters."""
    names = [f"{backup_name(cluster, NOON_MS, 1)}.part" for cluster in (7, 8)]
    for name in (*names, f"{names[0]}-journal", f"{backup_name(7, NOON_MS, 2)}.part"):
        (tmp_path / name).touch()
        if name.startswith((names[0], names[1])):
            os.utime(tmp_path / name, (1000, 1000))
    remove_abandoned(tmp_path, 7, os.stat(tmp_path).st_mtime + ABANDONED_SECONDS / 2)
    assert sorted(os.listdir(tmp_path)) == sorted([names[1], f"{backup_name(7, NOON_MS, 2)}.part"])


def test_the_backup_just_written_outlives_whatever_else_is_there(tmp_path: Path) -> None:
    """Neither higher revisions, later dates nor malformed entries displace it."""
    others = [(NOON_MS + hours * HOUR_MS, revision) for hours in (-2, 2) for revision in (4, 5, 6)]
    folder_of(tmp_path, (NOON_MS, 5), *others)
    (tmp_path / backup_name(7, NOON_MS, 1)).mkdir()
    (tmp_path / f"coordinator-{7:016x}-20309999T000000Z-1.db").touch()
    for _ in others:
        backups = own_backups(list_backups(tmp_path, 7), 5, NOON_MS)
        for backup in expired_backups(backups, BackupRetention(count=1), NOON_MS):
            backup.path.unlink()
    assert [(one.saved_ms, one.revision) for one in backups] == [(NOON_MS, 5)]
    assert [one.revision for one in list_backups(tmp_path, 7)] == [5, 6, 6]


@pytest.mark.parametrize("step", [1, 7, 100])
@pytest.mark.parametrize("retention", [BackupRetention(count=1), BackupRetention(age_ms=500)])
def test_an_emptied_cluster_that_overtakes_the_last_backup_keeps_it(tmp_path, retention, step):
    for seconds, revision in ((3, 10), (2, 20), (1, 30)):
        last = tmp_path / backup_name(7, NOON_MS - 1000 * seconds, revision)
        last.touch()
    for seconds in range(40):
        now_ms, revision = NOON_MS + 1000 * seconds, 1 + step * seconds
        (tmp_path / backup_name(7, now_ms, revision)).touch()
        backups = own_backups(list_backups(tmp_path, 7), revision, now_ms)
        for backup in expired_backups(backups, retention, now_ms):
            backup.path.unlink()
    _, with_data, newest = list_backups(tmp_path, 7)
    assert (with_data.path, newest.revision) == (last, revision)


@pytest.mark.parametrize("retention", [BackupRetention(count=3), BackupRetention(age_ms=2500)])
def test_a_cluster_that_is_emptied_again_and_again_keeps_few_backups(tmp_path, retention):
    revisions = [50, *[1, 2, 3, 4] * 30, 1, 9, *range(1, 100)]
    for seconds, revision in enumerate(revisions):
        now_ms = NOON_MS + 1000 * seconds
        (tmp_path / backup_name(7, now_ms, revision)).touch()
        backups = own_backups(list_backups(tmp_path, 7), revision, now_ms)
        for backup in expired_backups(backups, retention, now_ms):
            backup.path.unlink()
    kept = [backup.revision for backup in list_backups(tmp_path, 7)]
    assert len(kept) <= 7
    assert {50, 9, 97, 98, 99} <= set(kept)


def test_the_backup_with_the_most_data_outlasts_later_resets(tmp_path):
    """What counts is the revision before a reset, not the one that the cluster reaches after it."""
    revisions = [90, 1, 40, 30, *range(100, 110)]
    for seconds, revision in enumerate(revisions):
        now_ms = NOON_MS + 1000 * seconds
        (tmp_path / backup_name(7, now_ms, revision)).touch()
        backups = own_backups(list_backups(tmp_path, 7), revision, now_ms)
        for backup in expired_backups(backups, BackupRetention(count=3), now_ms):
            backup.path.unlink()
    kept = [backup.revision for backup in list_backups(tmp_path, 7)]
    assert kept == [1, 30, 40, 90, 107, 108, 109]
