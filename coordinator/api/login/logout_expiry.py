"""The leader's duty to remove the logouts whose tokens have expired."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from coordinator.wire.command import LogoutsExpire

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.node import Node

CHECK_MS: Final = 1000
USERS_PER_ENTRY: Final = 100


class LogoutExpiry:
    """Proposes `LogoutsExpire` for the users that have expired logouts.

    Args:
        node: The member.
        clock_ms: Returns Unix time.
    """

    def __init__(self, node: Node, clock_ms: Callable[[], int]) -> None:
        self._node = node
        self._clock_ms = clock_ms
        self._next_check_ms = 0

    def tick(self) -> None:
        """Look for expired logouts once per `CHECK_MS`; a lost proposal comes due again."""
        expiries = self._node.machine.auth.logout_expiries
        if not expiries:
            return
        replica = self._node.replica
        if not replica.standing.is_leader or replica.now_ms < self._next_check_ms:
            return
        self._next_check_ms = replica.now_ms + CHECK_MS
        now_ms = self._clock_ms()
        due = (user for user, expires_ms in expiries.items() if expires_ms <= now_ms)
        if users := list(islice(due, USERS_PER_ENTRY)):
            self._node.propose(LogoutsExpire(users, now_ms), done=lambda outcome: None)
