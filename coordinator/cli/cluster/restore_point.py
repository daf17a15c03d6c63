"""Choose the backup for a revision or a time, and show what restoring it would change."""

from __future__ import annotations

import os
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.errors import CommandError
from coordinator.cli.past import moment_of
from coordinator.storage.backup_history import BackupHistory, differences, read_history
from coordinator.storage.errors import StorageError
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Iterable

NAMES_SHOWN = 20


def histories(folder: str) -> list[BackupHistory]:
    """Read one backup, or all in a folder; unreadable ones in a folder are reported and skipped."""
    if not os.path.isdir(folder):
        return [read_history(Path(folder))]
    backups = []
    for path in sorted(Path(folder).glob("*.db")):
        try:
            backups.append(read_history(path))
        except StorageError as error:
            output.notify(f"skipped: {error}")
    if not backups:
        raise CommandError(f"{folder} contains no backup (*.db)")
    return sorted(backups, key=lambda backup: (backup.revision, backup.saved_ms))


def choose(path: str, when: str) -> tuple[str, int]:
    """Find the backup to restore, and the revision to go back to.

    Args:
        path: A backup, or a folder of them.
        when: A revision or a time; empty for the latest state of the newest backup.

    Returns:
        The file, and the revision; 0 for its newest.

    Raises:
        CommandError: No backup covers it, or those of several clusters do.
    """
    if not when and not os.path.isdir(path):
        return path, 0
    backups = histories(path)
    if len({backup.first_cluster_id for backup in backups}) > 1:
        raise _ambiguous(f"{path} has backups of several clusters", backups)
    _warn_of_recreated_cluster(backups)
    if not when:
        return str(_newest(path, backups).path), 0
    candidates = _covering(backups, when)
    if len({backup.cluster_id for backup, _ in candidates}) > 1:
        problem = f"{path} has backups of several clusters that cover {when}"
        raise _ambiguous(problem, [backup for backup, _ in candidates])
    # Take the oldest: state that has no history is then closest to that revision.
    backup, revision = candidates[0]
    return str(backup.path), revision


def _warn_of_recreated_cluster(backups: list[BackupHistory]) -> None:
    """Warn if revisions and times disagree about the order of one cluster id's backups."""
    for lower, higher in pairwise(backups):
        if lower.cluster_id == higher.cluster_id and lower.saved_ms > higher.saved_ms > 0:
            output.notify(
                f"Warning: {lower.path} is newer than {higher.path}, but has a lower revision: the "
                "cluster was created again, or a clock was wrong. Backups are chosen by revision; "
                "specify a file to restore another one"
            )
            return


def _newest(path: str, backups: list[BackupHistory]) -> BackupHistory:
    """Return the newest backup of a cluster and its restores, unless some ran side by side."""
    newest = backups[-1]  # A restored cluster has higher revisions than all before it.
    began_ms = min(backup.saved_ms for backup in backups if backup.cluster_id == newest.cluster_id)
    if any(b.cluster_id != newest.cluster_id and b.saved_ms > began_ms for b in backups):
        raise _ambiguous(
            f"{path} has backups of several clusters that ran at the same time", backups
        )
    return newest


def _covering(backups: list[BackupHistory], when: str) -> list[tuple[BackupHistory, int]]:
    """Return the backups that cover a revision or a time, each with its revision for that."""
    if when.isascii() and when.isdigit():
        if candidates := [(backup, int(when)) for backup in backups if backup.has(int(when))]:
            return candidates
        ranges = ", ".join(_revisions(backup) for backup in backups)
        raise CommandError(f"--to: no backup has revision {when}; the backups cover {ranges}")
    moment_ms = round(moment_of(when, time.time(), "--to") * 1000)
    revisions = ((backup, backup.revision_at(moment_ms)) for backup in backups)
    if candidates := [(backup, revision) for backup, revision in revisions if backup.has(revision)]:
        return candidates
    raise CommandError(
        f"--to: no backup covers {output.moment(moment_ms)}; {_time_ranges(backups)}"
    )


def _ambiguous(problem: str, backups: list[BackupHistory]) -> CommandError:
    """Build the error that lists the newest backup of each cluster."""
    newest = {backup.cluster_id: backup for backup in backups}
    lines = [
        f"  {backup.path}: cluster {backup.cluster_id:016x}, revisions {_revisions(backup)}"
        + (f", saved {output.moment(backup.saved_ms)}" if backup.saved_ms else "")
        for backup in newest.values()
    ]
    return CommandError(
        "\n".join((f"{problem}: specify a file. The newest backup of each cluster:", *lines))
    )


def _revisions(backup: BackupHistory) -> str:
    return f"{max(1, backup.compact_revision)} to {backup.revision}"


def _time_ranges(backups: Iterable[BackupHistory]) -> str:
    spans = [
        f"{output.moment(backup.times[0][0])} to {output.moment(backup.saved_ms)}"
        for backup in backups
        if backup.times and backup.saved_ms
    ]
    if not spans:
        return "specify a revision: the backups have no timestamps"
    return f"they cover {', '.join(spans)}"


def print_plan(file: str, revision: int, is_json: bool) -> None:
    """Print what restoring a backup to a revision would change."""
    backup = read_history(Path(file))
    revision = revision or backup.revision
    changes = differences(Path(file), revision)
    moment_ms = backup.saved_ms if revision == backup.revision else backup.time_of(revision)
    records_by_domain = Counter(str(systemkey.unpack(key)[1]) for key in changes.records)
    if is_json:
        plan = {
            "file": file,
            "revision": revision,
            "time": moment_ms,
            "back": changes.revived,
            "former": changes.reverted,
            "gone": changes.removed,
            "records": records_by_domain,
        }
        output.say_json(plan)
        return
    output.say(
        f"{file}: revisions {_revisions(backup)}",
        f"restored as of revision {revision}, {output.moment(moment_ms) if moment_ms else '?'}; "
        "compared with its newest state,",
    )
    for sign, verb, keys in (
        ("+", "are restored", changes.revived),
        ("~", "revert to an earlier value", changes.reverted),
        ("-", "disappear", changes.removed),
    ):
        output.say(f"{len(keys)} keys {verb}")
        output.say(*(f"  {sign} {output.clean(output.decoded(key))}" for key in keys[:NAMES_SHOWN]))
        if len(keys) > NAMES_SHOWN:
            output.say(f"  … and {len(keys) - NAMES_SHOWN} more")
    for domain, count in sorted(records_by_domain.items()):
        output.say(f"{count} records of {domain} differ")
    output.say("nothing was written")
