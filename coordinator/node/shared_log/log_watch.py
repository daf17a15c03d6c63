"""Notices when a shared log has not answered for so long that clients do better elsewhere."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.node.group import LeaderState
from coordinator_sdk.errors import NoLeader

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.sharedlog.order import SharedOrder

_log = logging.getLogger("coordinator.node.shared_log")

SILENT_MS: Final = 3000
"""A log that lives is heard of every second."""


class LogWatch(LeaderState):
    """Checks with every tick whether the log answers; a `coordinator.node.group.LeaderState`.

    Args:
        order: Hears of the log.
        system: What people call the system that keeps it.
        sleepless_ns: A clock that goes on while the machine sleeps.
    """

    def __init__(self, order: SharedOrder, system: str, *, sleepless_ns: Callable[[], int]) -> None:
        super().__init__()
        self._order = order
        self._system = system
        self._sleepless_ns = sleepless_ns
        self._heard_ns = sleepless_ns()
        self._began_ms = -1
        self._was_silent = False
        self._silent_ms = 0
        self._duty_replica = 0

    @property
    def is_leaderless(self) -> bool:
        """Whether the log has been silent for so long that requests are refused."""
        return self._silent_ms > 0

    @property
    def leaderless_ms(self) -> int:
        """For how long the log has been silent, as of the last tick; 0 while it answers."""
        return self._silent_ms

    @property
    def error(self) -> NoLeader:
        """The error for requests meanwhile."""
        return NoLeader(
            f"{self._system}, which keeps the log, has not answered this replica for "
            f"{self._silent_ms / 1000:.0f} s",
            leaderless_ms=self._silent_ms,
            silent=[],
        )

    def tick(self, now_ms: int) -> None:
        """Check whether the log answers, and call back if that has changed."""
        duty_replica = self._order.place.duty_replica
        if duty_replica not in (0, self._duty_replica):
            self._duty_replica = duty_replica
            self.leaders_seen += 1
            _log.info("replica %016x is on duty in term %d", duty_replica, self._order.place.term)
        if self._began_ms < 0:
            self._began_ms = now_ms
        silent_ms = min(self._order.silent_ms, now_ms - self._began_ms)
        clock_ns, was_lost = self._sleepless_ns(), self.is_leaderless
        is_silent = silent_ms > SILENT_MS
        if not is_silent:
            self._heard_ns = clock_ns - 1_000_000 * silent_ms
            self._silent_ms = 0
        elif self._was_silent:  # After a pause of this process, what has come is read first.
            self._silent_ms = max(1, (clock_ns - self._heard_ns) // 1_000_000)
        self._was_silent = is_silent
        if self.is_leaderless != was_lost:
            self._notify(is_lost=self.is_leaderless)
