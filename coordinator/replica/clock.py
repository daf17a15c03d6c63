"""The cluster's clock, which follows the wall clock of the leader. Pure.

It is no more right than they are, so it must be able to come back. Time goes on in small steps, or
it leaps: because nothing was written for a while, or because a clock is wrong. What a leap has
passed over may still come: a leader that takes itself for a year ahead leaves no trace. Where the
cluster has been at work the time cannot be again, so one that begins in 1970 changes nothing.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

STEP_MS: Final = 10_000
"""A longer step ahead is a leap."""
SLACK_MS: Final = 1000
"""So far the clocks of leaders may differ: time stands still until the slower one has come up."""
PAUSE_MS: Final = 3_600_000
"""A longer pause says no more than one of this length about whether the clock is right."""
HELD_MS: Final = 30 * 86_400_000
"""A leap that nobody has taken back in so much work was right."""
EARLIEST_MS: Final = 1_577_836_800_000
"""The beginning of 2020: whoever says less does not know what time it is."""


@dataclass(slots=True)
class ClockJump:
    """The latest big jump of the clock, which may still be corrected.

    Attributes:
        begin_ms: Where it began.
        end_ms: Where it led to; 0 before the first entry.
        worked_ms: How long the cluster has been at work since.
    """

    begin_ms: int = 0
    end_ms: int = 0
    worked_ms: int = 0

    def facts(self) -> list[int]:
        """Give what has to be kept of it."""
        return [self.begin_ms, self.end_ms, self.worked_ms]

    def follow(self, clock_ms: int, told_ms: int) -> int:
        """Give the time after an entry.

        Args:
            clock_ms: The time before it.
            told_ms: What the entry says.
        """
        if not self.end_ms:
            self.begin_ms, self.end_ms = EARLIEST_MS, max(clock_ms, EARLIEST_MS)
        step_ms = told_ms - clock_ms
        if step_ms > 0:
            if step_ms > STEP_MS:
                self._leap(clock_ms, told_ms)
            self.worked_ms += min(step_ms, PAUSE_MS)
            if self.worked_ms > HELD_MS:
                self.begin_ms = self.end_ms
            return told_ms
        if step_ms < -SLACK_MS and self.begin_ms <= told_ms < self.end_ms:
            self.end_ms = told_ms
            return told_ms
        return clock_ms

    def _leap(self, clock_ms: int, told_ms: int) -> None:
        length_ms = self.end_ms - self.begin_ms
        if self.worked_ms * 10 <= length_ms:
            self.end_ms = told_ms  # Hardly anything has happened in between: it is one leap.
        elif told_ms - clock_ms >= length_ms:
            self.begin_ms, self.end_ms, self.worked_ms = clock_ms, told_ms, 0
