"""Choose the backup for a revision or a time, and show what restoring it would change."""

from __future__ import annotations

import os
import time
from collections import Counter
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
        CommandError: No backup covers it.
    """
    if not when and not os.path.isdir(path):
        return path, 0
    backups = histories(path)
    if len({backup.cluster_id for backup in backups}) > 1:
        raise CommandError(f"{path} has backups of several clusters: name the file")
    if not when:
        return str(backups[-1].path), 0
    if when.isascii() and when.isdigit():
        revision = int(when)
        # Take the oldest: state that has no history is then closest to that revision.
        for backup in backups:
            if backup.has(revision):
                return str(backup.path), revision
        ranges = ", ".join(
            f"{max(1, backup.compact_revision)} to {backup.revision}" for backup in backups
        )
        raise CommandError(f"--to: no backup has revision {when}; they cover {ranges}")
    moment_ms = round(moment_of(when, time.time(), "--to") * 1000)
    for backup in backups:
        revision = backup.revision_at(moment_ms)
        if revision and backup.has(revision):
            return str(backup.path), revision
    raise CommandError(
        f"--to: no backup covers {output.moment(moment_ms)}; {_time_ranges(backups)}"
    )


def _time_ranges(backups: Iterable[BackupHistory]) -> str:
    spans = [
        f"{output.moment(backup.times[0][0])} to {output.moment(backup.saved_ms)}"
        for backup in backups
        if backup.times and backup.saved_ms
    ]
    if not spans:
        return "name a revision: the backups have no timestamps"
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
        f"{file}: revisions {max(1, backup.compact_revision)} to {backup.revision}",
        f"restored as of revision {revision}, {output.moment(moment_ms) if moment_ms else '?'}; "
        "compared with its newest state,",
    )
    for sign, verb, keys in (
        ("+", "come back", changes.revived),
        ("~", "get an earlier value", changes.reverted),
        ("-", "disappear", changes.removed),
    ):
        output.say(f"{len(keys)} keys {verb}")
        output.say(*(f"  {sign} {output.clean(output.decoded(key))}" for key in keys[:NAMES_SHOWN]))
        if len(keys) > NAMES_SHOWN:
            output.say(f"  … and {len(keys) - NAMES_SHOWN} more")
    for domain, count in sorted(records_by_domain.items()):
        output.say(f"{count} records of {domain} differ")
    output.say("nothing was written")
