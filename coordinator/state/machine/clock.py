"""The cluster's clock, which follows the wall clock of the leader. Pure.

A leader's clock can be wrong, so the cluster's clock must be able to go back. It advances in small
steps, or it jumps: after a quiet period, or because a clock is wrong. It may return to any time
that a jump skipped, so a leader that is a year ahead leaves no trace. It never returns to a time in
which the cluster was active, so a leader that starts in 1970 changes nothing.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

STEP_MS: Final = 10_000
"""A longer step forward is a jump."""
SLACK_MS: Final = 1000
"""Tolerated skew between leaders: the clock stands still until the slower one has caught up."""
PAUSE_MS: Final = 3_600_000
"""The most that one step adds to ``worked_ms``: a longer pause is no better evidence that the clock
is right."""
JUMP_FINAL_MS: Final = 30 * 86_400_000
"""A jump becomes final after this much activity without a correction."""
EARLIEST_MS: Final = 1_577_836_800_000
"""The beginning of 2020; an earlier timestamp comes from a clock that was never set."""


@dataclass(slots=True)
class ClockJump:
    """The latest big jump of the clock, which may still be corrected.

    Attributes:
        begin_ms: The time before the jump.
        end_ms: The time after it; 0 before the first entry.
        worked_ms: How long the cluster has been active since.
    """

    begin_ms: int = 0
    end_ms: int = 0
    worked_ms: int = 0

    def facts(self) -> list[int]:
        """Return the fields, for the state database."""
        return [self.begin_ms, self.end_ms, self.worked_ms]

    def follow(self, clock_ms: int, stamp_ms: int) -> int:
        """Return the time after an entry.

        Args:
            clock_ms: The time before it.
            stamp_ms: The entry's timestamp.
        """
        if not self.end_ms:
            self.begin_ms, self.end_ms = EARLIEST_MS, max(clock_ms, EARLIEST_MS)
        step_ms = stamp_ms - clock_ms
        if step_ms > 0:
            if step_ms > STEP_MS:
                self._jump(clock_ms, stamp_ms)
            self.worked_ms += min(step_ms, PAUSE_MS)
            if self.worked_ms > JUMP_FINAL_MS:
                self.begin_ms = self.end_ms
            return stamp_ms
        if self.is_correction(clock_ms, stamp_ms):
            self.end_ms = stamp_ms
            return stamp_ms
        return clock_ms

    def is_correction(self, clock_ms: int, stamp_ms: int) -> bool:
        """Whether an entry with this timestamp would set the clock back."""
        return stamp_ms - clock_ms < -SLACK_MS and self.begin_ms <= stamp_ms < self.end_ms

    def _jump(self, clock_ms: int, stamp_ms: int) -> None:
        length_ms = self.end_ms - self.begin_ms
        if self.worked_ms * 10 <= length_ms:
            self.end_ms = stamp_ms  # Hardly any activity in between: count both as one jump.
        elif stamp_ms - clock_ms >= length_ms:  # Only the longer of the two can be corrected.
            self.begin_ms, self.end_ms, self.worked_ms = clock_ms, stamp_ms, 0
