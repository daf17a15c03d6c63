"""The leader task that removes the logouts whose tokens have expired."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coordinator.api.login.periodic import PeriodicTask
from coordinator.wire.command import LogoutsExpire

USERS_PER_ENTRY: Final = 100


class LogoutExpiry(PeriodicTask):
    """Proposes `LogoutsExpire` for the users that have expired logouts."""

    def _is_needed(self) -> bool:
        node = self._node
        return bool(node.machine.auth.logout_expiries) and node.replica.status.is_leader

    def _run(self) -> None:
        expiries = self._node.machine.auth.logout_expiries
        now_ms = self._clock_ms()
        due = (user for user, expires_ms in expiries.items() if expires_ms <= now_ms)
        if users := list(islice(due, USERS_PER_ENTRY)):
            self._node.propose(LogoutsExpire(users, now_ms), done=lambda outcome: None)
