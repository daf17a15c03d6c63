"""Housekeeping of the leader: proposes compactions, and the quota when its setting changed.

The decisions depend only on the state and the time; the node asks on every tick.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.keyspace.ages import RevisionAges
from coordinator.wire.command import QuotaSet
from coordinator_sdk.protocol.kv import Compact

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.state.machine.machine import Machine


class Housekeeping:
    """Decides periodically how far to compact the history."""

    PAUSE_MS = 10_000
    PAUSE_WHEN_FULL_MS = 2000
    """Shorter pause at the quota: one halving of the history may free nothing."""

    def __init__(self, machine: Machine, config: Config) -> None:
        self._machine = machine
        self._config = config
        self._last_ms: int | None = None
        self._counted_ms: int | None = None
        keyspace = machine.keyspace
        if keyspace.ages.is_empty and keyspace.times:
            # A state from before release 0.9 has only timestamps to tell the ages by.
            present = machine.clock_ms, keyspace.revision
            keyspace.ages = RevisionAges([*keyspace.times.samples(), present])

    def due(
        self, now_ms: int, wall_ms: int = 0, *, is_leader: bool = True
    ) -> list[tuple[object, str]]:
        """Return the commands to propose now, each with its cause.

        Args:
            now_ms: Monotonic time.
            wall_ms: Unix time. Without it, history ages only up to the last entry.
            is_leader: Whether this member leads. Only the leader proposes, but every member must
                call this to keep counting the age of its history.
        """
        keyspace = self._machine.keyspace
        elapsed_ms = 0 if self._counted_ms is None else now_ms - self._counted_ms
        keyspace.ages.advance(elapsed_ms, keyspace.revision)
        self._counted_ms = now_ms
        pause_ms = self.PAUSE_WHEN_FULL_MS if self._machine.is_at_quota else self.PAUSE_MS
        if not is_leader or (self._last_ms is not None and now_ms < self._last_ms + pause_ms):
            return []
        self._last_ms = now_ms
        commands: list[tuple[object, str]] = []
        if self._machine.quota_bytes != self._config.quota_backend_bytes:
            commands.append((QuotaSet(self._config.quota_backend_bytes), "configuration"))
        target = self.target(wall_ms)
        if target > keyspace.compact_revision:
            commands.append((Compact(target), "automatic"))
        return commands

    def target(self, wall_ms: int = 0) -> int:
        """Return the revision to compact to; 0 if no compaction is needed."""
        machine, config = self._machine, self._config
        keyspace = machine.keyspace
        targets = [0]
        if age_ms := config.auto_compaction_age_ms:
            by_timestamp = keyspace.times.revision_at(machine.clock_at(wall_ms) - age_ms)
            targets.append(min(by_timestamp, keyspace.ages.older_than(age_ms)))
        if revisions := config.auto_compaction_revisions:
            targets.append(keyspace.log.count_back(revisions))
        if 0 < config.history_bytes < keyspace.history_bytes or machine.is_at_quota:
            targets.append(keyspace.middle_revision)
        return min(max(targets), keyspace.revision)
