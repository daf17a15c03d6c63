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
BEAT_MS: Final = 15_000
"""Heartbeat interval of the other replicas."""
SILENT_MS: Final = 2000
"""Silence of the replica on duty after which another takes over, plus that one's jitter."""
ALIVE_MS: Final = 30_000
"""Silence after which a replica is no longer listed or advertised to clients."""
GONE_MS: Final = 120_000
"""Silence after which a replica is removed from the cluster."""
HELLO_MS: Final = 10_000
"""The same for a replica that this process has never heard, although live ones answer its hello."""


class ReplicaLiveness:
    """Records when each replica last wrote a batch.

    Silence counts against a replica's membership only while batches arrive, because an outage of
    the log, or a pause of this process, says nothing about the others.

    Args:
        member: Id of this replica.
    """

    def __init__(self, member: int) -> None:
        self._member = member
        self._heard_ms: dict[int, int] = {}
        self._left: dict[int, None] = {}
        self._last_batch_ms = 0
        self._resumed_ms = 0
        self._log_ms = 0
        """A clock that runs only while batches arrive."""
        self._wrote_ms: dict[int, int] = {}
        """When each replica last wrote, by that clock."""
        self._failed_at_ms: int | None = None
        """Since when this replica's appends fail, by that clock; None if they do not."""

    @property
    def has_failed_append(self) -> bool:
        """Whether this replica has written nothing since an append failed."""
        return self._failed_at_ms is not None

    @property
    def shut_out_ms(self) -> int:
        """How long this replica's appends have failed, while those of others have succeeded."""
        return 0 if self._failed_at_ms is None else self._log_ms - self._failed_at_ms

    def note_append(self, *, has_failed: bool) -> None:
        """Record whether an append of this replica has reached the log."""
        self._failed_at_ms = self._log_ms - self.shut_out_ms if has_failed else None

    def observe(self, member: int, now_ms: int, *, is_leaving: bool) -> None:
        """Record that a replica has written a batch."""
        self._log_ms += min(now_ms - self._last_batch_ms, SILENT_MS)
        self._heard_ms[member] = self._last_batch_ms = now_ms
        if is_leaving:
            self._left[member] = None
        else:
            self._left.pop(member, None)
        self._wrote_ms[member] = self._log_ms
        if member == self._member:  # An append that timed out may still have been written.
            self.note_append(has_failed=False)

    def resume(self, now_ms: int) -> None:
        """Count silence from now on, because batches are not observed while catching up."""
        self._resumed_ms = now_ms

    def alive(self) -> list[int]:
        """Return the replicas that have written recently, and have not left."""
        oldest_ms = self._log_ms - ALIVE_MS
        return [
            member
            for member, wrote_ms in self._wrote_ms.items()
            if wrote_ms >= oldest_ms and member not in self._left
        ]

    def is_duty_vacant(self, duty_replica: int, now_ms: int, grace_ms: int) -> bool:
        """Return whether no replica is on duty, or the one on duty has left or is silent."""
        if duty_replica == 0 or duty_replica in self._left:
            return True
        heard_ms = max(self._heard_ms.setdefault(duty_replica, now_ms), self._resumed_ms)
        return now_ms - heard_ms > SILENT_MS + grace_ms

    def successor(self) -> int:
        """Return the other replica that wrote most recently; 0 if there is none."""
        others = [each for each in self.alive() if each != self._member]
        return max(others, key=self._heard_ms.__getitem__, default=0)

    def next_membership_change(
        self, voters: Collection[int], published: Collection[int]
    ) -> ReplicasChange | None:
        """Return the command that adds new replicas and removes gone ones; None if unchanged."""
        for member, wrote_ms in list(self._wrote_ms.items()):
            if wrote_ms < self._log_ms - GONE_MS:
                del self._wrote_ms[member], self._heard_ms[member]
                self._left.pop(member, None)
        gone = [
            member
            for member in sorted({*voters, *published} - {self._member})
            if member in self._left or (member not in self._wrote_ms and self._log_ms > HELLO_MS)
        ]
        new = [member for member in self.alive() if member not in voters]
        return ReplicasChange(new, gone) if new or gone else None
