"""Detects that a member makes no progress although the rest of its cluster does.

Heartbeats and renewals need no disk, so such a member would otherwise keep its clients, and its
leadership, for as long as the fault lasts. Being slow is not enough: if all disks are slow, moving
clients or holding an election only adds work. So a member is measured against the majority.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from coordinator.node.faults.serving import Cause

TICK_MS_MAX: Final = 500
"""Of a longer gap between ticks, only this much counts: the process was paused, not its disk."""
COMMIT_TIMES: Final = 2
"""A member may lag by this multiple of the time that the majority needs for a commit."""
COMMIT_MEMORY_MS: Final = 10_000
"""How long the slowest commit is remembered."""
FOLLOWER_ALLOWANCE_MS_MAX: Final = 10_000
"""Caps that lag on a follower, which may never learn that its last entries were committed."""
STATE_WRITE_MS_MAX: Final = 10_000
"""How long one transaction may hold back proposals. A full backlog takes seconds on a good disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """A member's positions in the log, counted in entries or, on a shared log, in batches.

    Attributes:
        applied: The last position that was applied.
        committed: The last position that is known to be committed.
        received: The last position that this member has, whether committed or not.
        is_left_behind: Whether the majority is ahead, although `committed` may not show it.
    """

    applied: int
    committed: int
    received: int
    is_left_behind: bool = False


class Wait:
    """Measures how long the same thing has been awaited.

    Attributes:
        ms: The time so far; 0 if nothing is awaited.
    """

    def __init__(self) -> None:
        self.ms = 0
        self._awaited: int | None = None
        self._now_ms = 0

    def tick(self, now_ms: int, awaited: int | None) -> None:
        """Record the number of what is awaited now; None for nothing."""
        if awaited is None or awaited != self._awaited:
            self.ms = 0
        else:
            self.ms += min(now_ms - self._now_ms, TICK_MS_MAX)
        self._awaited = awaited
        self._now_ms = now_ms


class CommitTimer:
    """Measures how long the majority takes to commit, by timing one entry after another.

    Attributes:
        slowest_ms: The longest recent time, including that of an unfinished commit.
        latest_ms: The time of the last commit that was timed, however long ago.
    """

    def __init__(self) -> None:
        self.slowest_ms = 0
        self.latest_ms = 0
        self._slowest_at_ms = 0
        self._timed: int | None = None
        self._committed = 0
        self._wait = Wait()

    def tick(self, now_ms: int, progress: Progress) -> None:
        """Update the times."""
        if progress.is_left_behind or progress.received <= progress.committed:
            self._timed = None
        elif self._timed is None or not progress.committed < self._timed <= progress.received:
            self._timed = progress.received
        if progress.committed != self._committed:
            self._committed = progress.committed
            self.latest_ms = self._wait.ms
        self._wait.tick(now_ms, self._timed)
        if self._wait.ms >= self.slowest_ms or now_ms - self._slowest_at_ms > COMMIT_MEMORY_MS:
            self.slowest_ms = self._wait.ms
            self._slowest_at_ms = now_ms


class StallDetector:
    """Decides on every tick whether this member has stalled.

    Args:
        limit_ms: How long committed entries may wait while the majority is quick.

    Attributes:
        cause: What the member is stalled by; None if it is not.
        should_resign: Whether another member would be a better leader.
        log_write: The wait for the oldest write to the log, which the caller ticks.
        state_write: The same for the state database.
    """

    def __init__(self, limit_ms: int) -> None:
        self.cause: Cause | None = None
        self.should_resign = False
        self.log_write = Wait()
        self.state_write = Wait()
        self._limit_ms = limit_ms
        self._commits = CommitTimer()
        self._applying = Wait()
        self._proposing = Wait()
        self._is_overdue = False
        self._lagged_at_ms = 0

    @property
    def waited_ms(self) -> int:
        """How long the member has made no progress."""
        return max(self._applying.ms, self._proposing.ms)

    def tick(
        self, now_ms: int, progress: Progress, *, leads: bool, is_busy: bool, is_held: bool
    ) -> None:
        """Update `cause` and `should_resign`.

        Args:
            now_ms: Monotonic time.
            progress: The member's positions in the log.
            leads: Whether this member leads.
            is_busy: Whether it is applying entries; a large one takes many ticks.
            is_held: Whether proposals that another member could take wait for the state database.
        """
        is_behind = progress.is_left_behind or progress.applied < progress.committed
        self._applying.tick(now_ms, progress.applied if is_behind and not is_busy else None)
        self._proposing.tick(now_ms, 0 if is_held and self.state_write.ms else None)
        self._commits.tick(now_ms, progress)
        waited_ms, allowed_ms = self._applying.ms, self._allowed_ms(leads=leads)
        self.should_resign = waited_ms > allowed_ms
        # Only progress ends a stall; an allowance that has grown meanwhile does not.
        self._is_overdue = self.should_resign or (self._is_overdue and waited_ms > 0)
        if self._is_overdue or 2 * waited_ms > allowed_ms:
            self._lagged_at_ms = now_ms
        if self.cause is Cause.LOG_DISK and now_ms - self._lagged_at_ms < self._limit_ms:
            return  # The disk must keep up for a while, or each slow sync would attract clients.
        if self._is_overdue:
            is_disk = 2 * self.log_write.ms > self._limit_ms
            self.cause = Cause.LOG_DISK if is_disk else Cause.NOT_APPLYING
        elif self._proposing.ms > STATE_WRITE_MS_MAX:
            self.cause = Cause.STATE_DATABASE
            # A quick commit shows that the disks of the majority are not slow as well.
            self.should_resign = COMMIT_TIMES * self._commits.latest_ms < self._limit_ms
        else:
            self.cause = None

    def _allowed_ms(self, *, leads: bool) -> int:
        """Return how long committed entries may wait, given the speed of the majority.

        Equally slow disks do not sync in step, so the last one finishes up to one sync later.
        """
        allowance_ms = COMMIT_TIMES * self._commits.slowest_ms
        if not leads:
            allowance_ms = min(allowance_ms, FOLLOWER_ALLOWANCE_MS_MAX)
        return max(self._limit_ms, allowance_ms)
