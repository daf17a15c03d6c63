"""What a backup can be restored to: the revisions whose history it has, and when they happened.

Imports only from `coordinator.storage`. A backup holds all versions of every key that had not been
compacted when it was made. So it can become the state of each of these revisions.
"""

from __future__ import annotations

from bisect import bisect_right
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from coordinator.storage.engine import connect_immutable, sqlite_errors
from coordinator.storage.errors import StateDamaged
from coordinator.storage.state import decode_meta, select_meta

SAMPLE_MS: Final = 1000
"""Times are known of one revision a second."""
_VERSIONS: Final = (
    "SELECT space, key, mod_revision, version, lease FROM versions ORDER BY mod_revision, sub"
)


@dataclass(frozen=True)
class BackupHistory:
    """What a backup tells of the past.

    Attributes:
        path: The file.
        cluster_id: Whose it is.
        saved_ms: When it was made, in Unix time; 0 if an earlier release made it.
        revision: The newest revision that it has.
        compact_revision: The oldest one.
        times: When revisions happened, oldest first: Unix time and revision.
        saved_revision: The newest one at `saved_ms`; later ones came while it was being made.
    """

    path: Path
    cluster_id: int
    saved_ms: int
    revision: int
    compact_revision: int
    times: list[tuple[int, int]] = field(repr=False)
    saved_revision: int = 0

    def has(self, revision: int) -> bool:
        """Tell whether the state of a revision can be made of it."""
        return max(1, self.compact_revision) <= revision <= self.revision

    def revision_at(self, moment_ms: int) -> int:
        """Return the last revision up to a time, at most a second's too early; 0 if unknown."""
        position = bisect_right(self.times, moment_ms, key=lambda sample: sample[0])
        if not position or moment_ms > self.saved_ms:
            return 0
        clock_ms, revision = self.times[position - 1]
        if moment_ms < clock_ms + SAMPLE_MS:
            return revision  # Others of the same second may have come later.
        if position < len(self.times):
            return self.times[position][1] - 1
        return self.saved_revision or self.revision

    def time_of(self, revision: int) -> int:
        """Return when a revision happened, at most a second too early; 0 if unknown."""
        position = bisect_right(self.times, revision, key=lambda sample: sample[1])
        return self.times[position - 1][0] if position and self.saved_ms else 0


def read_history(path: Path) -> BackupHistory:
    """Read what a backup tells of the past, without checking the file as a whole; blocks.

    Raises:
        StateDamaged: It is no backup.
        StorageFailed: It can't be read.
    """
    facts = select_meta(path)
    if "keyspace" not in facts:
        raise StateDamaged(f"{path} is no backup, or an empty one")
    revision, compact_revision, *_ = decode_meta(facts["keyspace"])
    times = [(int(clock_ms), int(at)) for clock_ms, at in facts.get("times", ())]
    saved_ms, cluster_id = int(facts.get("saved_ms", 0)), int(facts.get("cluster_id", 0))
    saved_revision = int(facts.get("saved_revision", 0))
    return BackupHistory(
        path, cluster_id, saved_ms, revision, compact_revision, times, saved_revision
    )


@dataclass
class Differences:
    """How the state of a revision differs from the newest one of a backup.

    Attributes:
        back: Keys that come back.
        former: Keys that get an earlier value.
        gone: Keys that were made later.
        records: Records of the cluster's own that differ, but for those that end with a session.
    """

    back: list[bytes] = field(default_factory=list)
    former: list[bytes] = field(default_factory=list)
    gone: list[bytes] = field(default_factory=list)
    records: list[bytes] = field(default_factory=list)


def differences(path: Path, revision: int) -> Differences:
    """Compare the state of a revision with the newest one of a backup; blocks.

    Raises:
        StorageFailed: It can't be read.
    """
    then: dict[tuple[int, bytes], bool] = {}
    now: dict[tuple[int, bytes], bool] = {}
    leased: set[bytes] = set()
    with sqlite_errors(f"reading {path}"), closing(connect_immutable(path)) as connection:
        for space, key, mod_revision, version, lease in connection.execute(_VERSIONS):
            if space and lease:
                leased.add(key)
            (now if mod_revision > revision else then)[space, key] = bool(version)
    changes = Differences()
    for (space, key), is_live in sorted(now.items()):
        was_live = then.get((space, key), False)
        if not (was_live or is_live):
            continue
        if space:
            if key not in leased:
                changes.records.append(key)
        elif not is_live:
            changes.back.append(key)
        elif was_live:
            changes.former.append(key)
        else:
            changes.gone.append(key)
    return changes
