"""Find the revisions to which a backup can be restored, and their times.

A backup holds every key version that was not yet compacted when it was made, so it can be restored
to any of these revisions.
"""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from coordinator.storage import schema
from coordinator.storage.engine import connect_blocking, sqlite_errors
from coordinator.storage.errors import StateDamaged
from coordinator.storage.state import decode_meta, select_meta

SAMPLE_MS: Final = 1000
"""The time is recorded for one revision per second."""
_VERSIONS: Final = schema.select_all(schema.versions).with_only_columns(
    *schema.versions.c["space", "key", "mod_revision", "version", "lease"]
)


@dataclass(frozen=True)
class BackupHistory:
    """The range of revisions in a backup, and their times.

    Attributes:
        path: The file.
        cluster_id: The cluster that made it.
        saved_ms: When it was made, in Unix time; 0 if an earlier release made it.
        revision: The newest revision in it.
        compact_revision: The oldest revision in it.
        times: Samples of (Unix time, revision), oldest first.
        saved_revision: The newest revision at `saved_ms`, when the backup began; 0 if unknown.
        first_cluster_id: The cluster from which this one descends by restores; its own id if it was
            never restored, or was restored by a release before 0.6.0.
    """

    path: Path
    cluster_id: int
    saved_ms: int
    revision: int
    compact_revision: int
    times: list[tuple[int, int]] = field(repr=False)
    saved_revision: int = 0
    first_cluster_id: int = 0

    def has(self, revision: int) -> bool:
        """Whether the backup can be restored to a revision."""
        return max(1, self.compact_revision) <= revision <= self.revision

    def revision_at(self, moment_ms: int) -> int:
        """Return the last revision up to a time, at most a second too early; 0 if unknown."""
        position = bisect_right(self.times, moment_ms, key=lambda sample: sample[0])
        if not position or moment_ms > self.saved_ms:
            return 0
        clock_ms, revision = self.times[position - 1]
        if moment_ms < clock_ms + SAMPLE_MS:
            return revision  # Later revisions of the same second may be after the moment.
        if position < len(self.times):
            return self.times[position][1] - 1
        return self.saved_revision or self.revision

    def time_of(self, revision: int) -> int:
        """Return when a revision happened, at most a second too early; 0 if unknown."""
        position = bisect_right(self.times, revision, key=lambda sample: sample[1])
        return self.times[position - 1][0] if position and self.saved_ms else 0


def read_history(path: Path) -> BackupHistory:
    """Read the history of a backup, without verifying its checksum. Blocks.

    Raises:
        StateDamaged: The file is not a backup.
        StorageFailed: It can't be read.
    """
    metadata = select_meta(path)
    if "keyspace" not in metadata:
        raise StateDamaged(f"{path} is not a backup, or is an empty one")
    revision, compact_revision, _, _, *origin = decode_meta(metadata["keyspace"])
    times = [(int(clock_ms), int(at)) for clock_ms, at in metadata.get("times", ())]
    return BackupHistory(
        path=path,
        cluster_id=int(metadata.get("cluster_id", 0)),
        saved_ms=int(metadata.get("saved_ms", 0)),
        revision=revision,
        compact_revision=max([compact_revision, *origin]),
        times=times,
        saved_revision=int(metadata.get("saved_revision", 0)),
        first_cluster_id=first_cluster_id(metadata),
    )


def first_cluster_id(metadata: dict[str, Any]) -> int:
    """Return the cluster from which a state descends, given its metadata; 0 if unknown."""
    return int(metadata.get("first_cluster_id") or metadata.get("cluster_id", 0))


@dataclass
class Differences:
    """What changes if a backup is restored to an earlier revision instead of its newest one.

    Attributes:
        revived: Deleted keys that come back.
        reverted: Keys that get an earlier value.
        removed: Keys that disappear, as they were created later.
        records: System keys that differ, except those that end with a session.
    """

    revived: list[bytes] = field(default_factory=list)
    reverted: list[bytes] = field(default_factory=list)
    removed: list[bytes] = field(default_factory=list)
    records: list[bytes] = field(default_factory=list)


def differences(path: Path, revision: int) -> Differences:
    """Compare the state at a revision with the newest state of a backup. Blocks.

    Raises:
        StorageFailed: It can't be read.
    """
    then: dict[tuple[int, bytes], bool] = {}
    now: dict[tuple[int, bytes], bool] = {}
    leased: set[bytes] = set()
    with sqlite_errors(f"reading {path}"), connect_blocking(path, is_immutable=True) as connection:
        for space, key, mod_revision, version, lease in connection.execute(_VERSIONS):
            if space and lease:  # Space 0 holds the user keys.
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
            changes.revived.append(key)
        elif was_live:
            changes.reverted.append(key)
        else:
            changes.removed.append(key)
    return changes
