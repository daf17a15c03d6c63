"""Housekeeping of the leader: proposes compactions, and the quota when its setting changed.

Pure decisions over the machine's state; the node calls them with every tick.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from coordinator.wire.command import QuotaSet
from coordinator_sdk.protocol.kv import Compact

if TYPE_CHECKING:
    from coordinator.config import Config
    from coordinator.replica.machine import Machine


@dataclass(frozen=True, slots=True)
class HistoryRetention:
    """How much history to keep; 0 means without limit.

    Attributes:
        age_ms: Revisions younger than this are kept.
        revisions: That many of the newest revisions are kept.
        history_bytes: History beyond this is compacted, whatever its age.
    """

    age_ms: int = 3_600_000
    revisions: int = 0
    history_bytes: int = 512 << 20


BELIEVED_MS: Final = 600_000
"""How long the cluster's clock must have gone on steadily before history is judged by it."""
SAMPLE_MS: Final = 1000


class SteadyClock:
    """A clock that follows the cluster's clock ahead only after some steady minutes.

    A wall clock that is wrong for a moment would make all history look old, and what is compacted
    does not come back.

    Args:
        clock_ms: The last that is known of the cluster's clock.
    """

    def __init__(self, clock_ms: int) -> None:
        self._begin_ms = clock_ms
        self._offsets: deque[tuple[int, int]] = deque()
        """When the cluster's clock was last ahead of the monotonic one by so much or less: both
        rise from one to the next."""
        self._now_ms = 0

    def sample(self, now_ms: int, clock_ms: int) -> None:
        """Compare the clocks; to be called often.

        Args:
            now_ms: Monotonic time.
            clock_ms: The cluster's clock.
        """
        offsets = self._offsets
        if not offsets:
            offsets.append((now_ms, self._begin_ms - now_ms))
        elif now_ms < self._now_ms + SAMPLE_MS:
            return
        self._now_ms = now_ms
        offset_ms = clock_ms - now_ms
        while offsets and offsets[-1][1] >= offset_ms:
            offsets.pop()
        offsets.append((now_ms, offset_ms))
        while len(offsets) > 1 and offsets[0][0] < now_ms - BELIEVED_MS:
            offsets.popleft()

    def time_ms(self, steady_ms: int) -> int:
        """Give the cluster's time, without what its clock has gone ahead only of late.

        Args:
            steady_ms: For how long it must have been ahead for that to count.
        """
        if not self._offsets:
            return self._begin_ms
        since_ms = self._now_ms - steady_ms
        return self._now_ms + next(offset for at_ms, offset in self._offsets if at_ms >= since_ms)


class Housekeeping:
    """Decides now and then how far to compact the history."""

    PAUSE_MS = 10_000
    PAUSE_WHEN_FULL_MS = 2000
    """As long as writes are refused: each time, half of the history may free nothing yet."""

    def __init__(self, machine: Machine, retention: HistoryRetention, quota_bytes: int) -> None:
        self._machine = machine
        self._steady = SteadyClock(machine.clock_ms)
        self._retention = retention
        self._quota_bytes = quota_bytes
        self._next_ms = 0

    @classmethod
    def of(cls, machine: Machine, config: Config) -> Housekeeping:
        """Create one with the retention and quota of the settings."""
        retention = HistoryRetention(
            config.auto_compaction_age_ms, config.auto_compaction_revisions, config.history_bytes
        )
        return cls(machine, retention, config.quota_backend_bytes)

    def due(self, now_ms: int, *, is_leader: bool = True) -> list[tuple[object, str]]:
        """Give the commands to propose now, each with its cause.

        Args:
            now_ms: Monotonic time.
            is_leader: Whether this member leads; no other proposes anything, but all must call
                this, to know how long the cluster's clock has gone as it does.
        """
        self._steady.sample(now_ms, self._machine.clock_ms)
        if now_ms < self._next_ms or not is_leader:
            return []
        self._next_ms = now_ms + (
            self.PAUSE_WHEN_FULL_MS if self._machine.is_full else self.PAUSE_MS
        )
        commands: list[tuple[object, str]] = []
        if self._machine.quota_bytes != self._quota_bytes:
            commands.append((QuotaSet(self._quota_bytes), "configuration"))
        target = self.target()
        if target > self._machine.keyspace.compact_revision:
            commands.append((Compact(target), "automatic"))
        return commands

    def target(self) -> int:
        """Give the revision to compact to; 0 if there is no reason to."""
        machine, keep = self._machine, self._retention
        keyspace = machine.keyspace
        targets = [0]
        if keep.age_ms:
            now_ms = self._steady.time_ms(min(keep.age_ms, BELIEVED_MS))
            targets.append(keyspace.times.revision_at(min(machine.clock_ms, now_ms) - keep.age_ms))
        if keep.revisions:
            targets.append(keyspace.revision - keep.revisions)
        if keep.history_bytes and keyspace.history_bytes > keep.history_bytes or machine.is_full:
            # To where about half of the history is gone; in the end all of it, because what was
            # deleted last is kept until the very revision that deleted it.
            targets.append((keyspace.compact_revision + keyspace.revision + 1) // 2)
        return min(max(targets), keyspace.revision)
