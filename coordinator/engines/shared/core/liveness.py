"""Tracks which replicas are alive, and when to take over from the replica on duty.

Replicas know each other only by the batches that they write. The replica on duty writes at least
once a second; when it stops, another one takes over in a new term.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.wire.command import ReplicasChange

if TYPE_CHECKING:
    from collections.abc import Collection

DUTY_BEAT_MS: Final = 1000
"""Heartbeat interval of the replica on duty."""
BEAT_MS: Final = 60_000
"""Heartbeat interval of the other replicas."""
SILENT_MS: Final = 2000
"""Silence of the replica on duty after which another takes over, plus that one's jitter."""
GONE_MS: Final = 600_000
"""Silence after which a replica is removed from the cluster."""
PAUSE_MS: Final = 10_000
"""After a longer gap between two checks, this replica itself was paused: every replica then counts
as just heard from."""


class ReplicaLiveness:
    """Records when each replica last wrote a batch.

    Args:
        member: Id of this replica.
    """

    def __init__(self, member: int) -> None:
        self._member = member
        self._heard_ms: dict[int, int] = {}
        self._left: dict[int, None] = {}
        self._checked_ms = 0

    def observe(self, member: int, now_ms: int, *, is_leaving: bool) -> None:
        """Record that a replica has written a batch."""
        self._heard_ms[member] = now_ms
        if is_leaving:
            self._left[member] = None
        else:
            self._left.pop(member, None)

    def is_duty_vacant(self, duty_replica: int, now_ms: int, jitter_ms: int) -> bool:
        """Return whether no replica is on duty, or the one on duty has left or is silent."""
        if duty_replica == 0 or duty_replica in self._left:
            return True
        return now_ms - self._heard_ms.setdefault(duty_replica, now_ms) > SILENT_MS + jitter_ms

    def successor(self) -> int:
        """Return the other replica that wrote most recently; 0 if there is none."""
        others = [
            each for each in self._heard_ms if each != self._member and each not in self._left
        ]
        return max(others, key=self._heard_ms.__getitem__, default=0)

    def next_membership_change(
        self, configured: Collection[int], now_ms: int
    ) -> ReplicasChange | None:
        """Return the command that adds new replicas and removes gone ones; None if unchanged.

        Call it more often than `PAUSE_MS`.
        """
        heard_ms, left = self._heard_ms, self._left
        gap_ms = now_ms - self._checked_ms
        self._checked_ms = now_ms
        for member in [*heard_ms, *configured]:
            if gap_ms > PAUSE_MS or member not in heard_ms:
                heard_ms[member] = now_ms
            elif heard_ms[member] < now_ms - GONE_MS and member != self._member:
                left[member] = None
        gone = [member for member in configured if member in left]
        new = [member for member in heard_ms if member not in left and member not in configured]
        for member in [member for member in left if member not in configured]:
            del left[member]
            heard_ms.pop(member, None)
        return ReplicasChange(new, gone) if new or gone else None
