"""Transfers leadership when the leader's disk has stalled or is full.

Otherwise its heartbeats would continue and prevent an election, while every request waits for the
disk.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from coordinator.replica.expiry.deadlines import CHECK_MS

if TYPE_CHECKING:
    from collections.abc import Callable

_log = logging.getLogger("coordinator.node.stall")


class DiskStall:
    """Transfers leadership when a write to the log takes too long, or the disk is full.

    Args:
        limit_ms: How long a write may take.
        is_leader: Whether this member leads.
        transfer_leadership: Starts a transfer to another member.
    """

    def __init__(
        self,
        *,
        limit_ms: int,
        is_leader: Callable[[], bool],
        transfer_leadership: Callable[[], None],
    ) -> None:
        self._limit_ms = limit_ms
        self._is_leader = is_leader
        self._transfer_leadership = transfer_leadership
        self._oldest_write: object | None = None
        self._oldest_since_ms = 0
        self._now_ms = 0
        self._full_handed_over_ms = -limit_ms

    def tick(self, now_ms: int, oldest: object | None, *, is_full: bool = False) -> None:
        """Transfer leadership if one write has been pending for too long, or the disk is full.

        Args:
            now_ms: Monotonic time.
            oldest: The oldest pending write; None if there is none.
            is_full: Whether the disk has no space left.
        """
        if now_ms - self._now_ms > CHECK_MS + self._limit_ms // 2:
            # The process was paused, not the disk: completed writes have not been reported yet.
            self._oldest_since_ms = now_ms
        self._now_ms = now_ms
        if is_full and self._is_leader() and now_ms - self._full_handed_over_ms > self._limit_ms:
            self._full_handed_over_ms = now_ms
            _log.warning("the disk is full: trying to transfer leadership")
            self._transfer_leadership()
        if oldest is None or oldest is not self._oldest_write:
            self._oldest_write = oldest
            self._oldest_since_ms = now_ms
        elif now_ms - self._oldest_since_ms > self._limit_ms and self._is_leader():
            self._oldest_since_ms = now_ms  # If the transfer fails, retry after the same time.
            _log.warning("a log write is taking too long: trying to transfer leadership")
            self._transfer_leadership()
