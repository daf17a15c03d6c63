"""Housekeeping of the leader: proposes compactions, and the quota when its setting changed.

The decisions are pure functions of the state and the time; the node asks on every tick.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from coordinator.wire.command import QuotaSet
from coordinator_sdk.protocol.kv import Compact

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.state.machine.machine import Machine


@dataclass(frozen=True, slots=True)
class HistoryRetention:
    """How much history to keep; 0 means without limit.

    Attributes:
        age_ms: Revisions younger than this are kept.
        revisions: Number of recent revisions to keep.
        history_bytes: History beyond this is compacted, whatever its age.
    """

    age_ms: int = 3_600_000
    revisions: int = 0
    history_bytes: int = 512 << 20


STEADY_MS: Final = 600_000
"""How long a forward jump of the cluster's clock must last before compaction by age trusts it."""
SAMPLE_MS: Final = 1000


class SteadyClock:
    """Follows the cluster's clock, but accepts a forward jump only once it has lasted a while.

    A wall clock that is briefly wrong would make all history look old, and compaction can't be
    undone. Between entries, when the cluster's clock stands still, this one keeps running.

    Args:
        clock_ms: The last known value of the cluster's clock.
    """

    def __init__(self, clock_ms: int) -> None:
        self._clock_ms = clock_ms
        self._offset_ms = 0
        """The offset of `_clock_ms` from the monotonic clock, when that value was first seen."""
        self._offsets: deque[tuple[int, int]] = deque()
        """Sliding-window minimum of the cluster clock's offset from the monotonic clock, as (time,
        offset) pairs in which both values increase."""
        self._now_ms = 0

    def sample(self, now_ms: int, clock_ms: int) -> None:
        """Sample the offset between the two clocks; call it often.

        Args:
            now_ms: Monotonic time.
            clock_ms: The cluster's clock.
        """
        offsets = self._offsets
        if not offsets:
            self._offset_ms = self._clock_ms - now_ms
            offsets.append((now_ms, self._offset_ms))
        elif now_ms < self._now_ms + SAMPLE_MS:
            return
        self._now_ms = now_ms
        if clock_ms != self._clock_ms:
            self._clock_ms, self._offset_ms = clock_ms, clock_ms - now_ms
        while offsets and offsets[-1][1] >= self._offset_ms:
            offsets.pop()
        offsets.append((now_ms, self._offset_ms))
        while len(offsets) > 1 and offsets[0][0] < now_ms - STEADY_MS:
            offsets.popleft()

    def time_ms(self, steady_ms: int) -> int:
        """Return the cluster's time, ignoring recent forward jumps.

        Args:
            steady_ms: How long a jump must have lasted to be accepted.
        """
        if not self._offsets:
            return self._clock_ms
        since_ms = self._now_ms - steady_ms
        return self._now_ms + next(offset for at_ms, offset in self._offsets if at_ms >= since_ms)


class Housekeeping:
    """Decides periodically how far to compact the history."""

    PAUSE_MS = 10_000
    PAUSE_WHEN_FULL_MS = 2000
    """Shorter pause at the quota: one halving of the history may free nothing."""

    def __init__(self, machine: Machine, retention: HistoryRetention, quota_bytes: int) -> None:
        self._machine = machine
        self._steady = SteadyClock(machine.clock_ms)
        self._retention = retention
        self._quota_bytes = quota_bytes
        self._last_ms: int | None = None

    @classmethod
    def of(cls, machine: Machine, config: Config) -> Housekeeping:
        """Create one with the retention and quota of the settings."""
        retention = HistoryRetention(
            config.auto_compaction_age_ms, config.auto_compaction_revisions, config.history_bytes
        )
        return cls(machine, retention, config.quota_backend_bytes)

    def due(
        self, now_ms: int, wall_ms: int = 0, *, is_leader: bool = True
    ) -> list[tuple[object, str]]:
        """Return the commands to propose now, each with its cause.

        Args:
            now_ms: Monotonic time.
            wall_ms: Unix time. Without it, history ages only up to the last entry.
            is_leader: Whether this member leads. Only the leader proposes, but every member must
                call this to keep sampling the cluster's clock.
        """
        self._steady.sample(now_ms, self._machine.clock_ms)
        pause_ms = self.PAUSE_WHEN_FULL_MS if self._machine.is_at_quota else self.PAUSE_MS
        if not is_leader or (self._last_ms is not None and now_ms < self._last_ms + pause_ms):
            return []
        self._last_ms = now_ms
        commands: list[tuple[object, str]] = []
        if self._machine.quota_bytes != self._quota_bytes:
            commands.append((QuotaSet(self._quota_bytes), "configuration"))
        target = self.target(wall_ms)
        if target > self._machine.keyspace.compact_revision:
            commands.append((Compact(target), "automatic"))
        return commands

    def target(self, wall_ms: int = 0) -> int:
        """Return the revision to compact to; 0 if no compaction is needed."""
        machine, keep = self._machine, self._retention
        keyspace = machine.keyspace
        targets = [0]
        if keep.age_ms:
            steady_ms = self._steady.time_ms(min(keep.age_ms, STEADY_MS))
            now_ms = min(machine.clock_at(wall_ms), steady_ms)
            targets.append(keyspace.times.revision_at(now_ms - keep.age_ms))
        if keep.revisions:
            targets.append(keyspace.log.count_back(keep.revisions))
        if 0 < keep.history_bytes < keyspace.history_bytes or machine.is_at_quota:
            targets.append(keyspace.middle_revision)
        return min(max(targets), keyspace.revision)
