"""Shares a member among its connections, so that a burst of requests delays mainly its sender.

The log is applied in order, so a request waits for everything that was proposed before it. Bursts
therefore wait in their connections, and not in the log: a connection starts a few requests at once,
and queues here if it has more. The queued connections get one share each, round-robin, and the next
share is given when the previous one has been applied.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.replica.replica import Replica

SHARE: Final = 16
"""Requests that a queued connection starts in its turn."""
FEW: Final = 16
"""Requests that a connection may have in flight without queueing, however busy the member is."""
AT_ONCE_MAX: Final = 80
"""While no connection is queued, requests start at once until this many commands are pending."""
READ_AHEAD_BYTES: Final = 256 << 10
"""A connection is read, to find its renewals, until this many bytes of its requests wait."""
COST_SECONDS_MAX: Final = 0.02
"""The most processor time that is attributed to one share."""
COST_SAMPLES: Final = 16
"""The cost of a share is averaged over about this many."""


class FairShares:
    """The connections whose requests wait for their turn.

    Args:
        replica: Applies the commands.
        pending: Returns how many commands this member has accepted and not applied yet.
    """

    def __init__(self, replica: Replica, pending: Callable[[], int]) -> None:
        self._replica = replica
        self._pending = pending
        self._loop = asyncio.get_running_loop()
        self._queue: deque[Callable[[], None]] = deque()
        self._is_scheduled = False
        self._timer: asyncio.TimerHandle | None = None
        self._awaited_index = 0
        """The applied index at which the previous share counts as applied."""
        self._cost_s = COST_SECONDS_MAX / 4
        """The processor time that passes between two shares, on average."""
        self._given_at_s = time.thread_time()

    def allowance(self, in_flight: int) -> int:
        """Return how many requests a connection with so many in flight may start at once."""
        if self._queue:
            return FEW - in_flight
        return max(FEW - in_flight, AT_ONCE_MAX - self._pending())

    def wait(self, take_share: Callable[[], None]) -> None:
        """Queue a connection; ``take_share`` starts its next requests, and may queue it again."""
        self._queue.append(take_share)
        self.advance()

    def advance(self) -> None:
        """Schedule the next share if it is due; call this whenever entries have been applied."""
        if not self._queue or self._is_scheduled:
            return
        if self._pending() < FEW or self._replica.machine.index >= self._awaited_index:
            self._is_scheduled = True
            self._loop.call_soon(self._give_share)
        elif self._timer is None:
            self._timer = self._loop.call_later(self._cost_s, self._stop_idling)

    def _stop_idling(self) -> None:
        """Give a share early if the member only waits for its disk or network.

        Their latency then does not limit throughput. Shares are given no faster than they can be
        applied, so they do not pile up in the log.
        """
        self._timer = None
        if not self._replica.has_committed:
            self._awaited_index = 0
        self.advance()

    def _give_share(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        before_s, self._given_at_s = self._given_at_s, time.thread_time()
        cost_s = min(self._given_at_s - before_s, COST_SECONDS_MAX)
        self._cost_s += (cost_s - self._cost_s) / COST_SAMPLES
        try:
            self._queue.popleft()()
        finally:
            self._awaited_index = self._replica.machine.index + self._pending()
            self._is_scheduled = False
            self.advance()
