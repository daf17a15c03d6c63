"""Which replicas there are, and which of them does the chores that need one alone.

All that is known of others is what they write into the log. Whoever does the chores writes at least
once a second; when that ends, another one takes over, in a new term.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.wire.command import ReplicasChange

if TYPE_CHECKING:
    from collections.abc import Collection

DUTY_BEAT_MS: Final = 1000
"""Whoever does the chores writes at least so often."""
BEAT_MS: Final = 60_000
"""All others do, so that they are known to live."""
SILENT_MS: Final = 2000
"""When somebody else does the chores; the lags of the others come on top."""
GONE_MS: Final = 600_000
"""When a replica is forgotten."""
PAUSE_MS: Final = 10_000
"""Whoever has not looked for longer has not listened either."""


class Attendance:
    """The replicas that have been heard of.

    Args:
        member: This one.
    """

    def __init__(self, member: int) -> None:
        self._member = member
        self._heard_ms: dict[int, int] = {}
        self._left: dict[int, None] = {}
        self._checked_ms = 0

    def observe(self, member: int, now_ms: int, *, is_leaving: bool) -> None:
        """Take note that a replica has written something."""
        self._heard_ms[member] = now_ms
        if is_leaving:
            self._left[member] = None
        else:
            self._left.pop(member, None)

    def is_silent(self, duty_replica: int, now_ms: int, lag_ms: int) -> bool:
        """Whether it is time to take the chores over from a replica, or from nobody."""
        if duty_replica == 0 or duty_replica in self._left:
            return True
        return now_ms - self._heard_ms.setdefault(duty_replica, now_ms) > SILENT_MS + lag_ms

    def successor(self) -> int:
        """Give the replica that was heard of last, beside this one; 0 if there is none."""
        others = [
            each for each in self._heard_ms if each != self._member and each not in self._left
        ]
        return max(others, key=self._heard_ms.__getitem__, default=0)

    def change(self, configured: Collection[int], now_ms: int) -> ReplicasChange | None:
        """Say how the replicas have changed that the cluster knows of; None if they have not.

        To be called often.
        """
        heard_ms, left = self._heard_ms, self._left
        missed_ms = now_ms - self._checked_ms
        self._checked_ms = now_ms
        for member in [*heard_ms, *configured]:
            if missed_ms > PAUSE_MS or member not in heard_ms:
                heard_ms[member] = now_ms
            elif heard_ms[member] < now_ms - GONE_MS and member != self._member:
                left[member] = None
        gone = [member for member in configured if member in left]
        here = [member for member in heard_ms if member not in left and member not in configured]
        for member in [member for member in left if member not in configured]:
            del left[member]
            heard_ms.pop(member, None)
        return ReplicasChange(here, gone) if here or gone else None
