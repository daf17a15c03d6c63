"""Serves reads that accept bounded staleness from this member's own state."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.environment import Environment
    from coordinator.replica.replica import Replica
    from coordinator_sdk.errors import CoordinatorError


class Freshness:
    """Tracks an upper bound on the staleness of this member's state.

    A linearizable read proves that the state includes everything committed before the read began.
    So one such read serves all later ones that accept its age.

    Args:
        replica: Performs the linearizable reads.
        environment: Provides the clock.
    """

    def __init__(self, replica: Replica, environment: Environment) -> None:
        self._replica = replica
        self._now_ns = environment.boottime_ns
        self._fresh_as_of_ns: int | None = None
        """The state includes everything that was committed before this moment."""

    def is_within(self, max_staleness_ms: int) -> bool:
        """Return whether the state is known to be no staler than this; 0 accepts any age."""
        if not max_staleness_ms:
            return True
        if self._fresh_as_of_ns is None:
            return False
        return self._now_ns() - self._fresh_as_of_ns <= max_staleness_ms * 1_000_000

    def read(self, done: Callable[[CoordinatorError | None], None]) -> None:
        """Read linearizably, and record when the read began."""
        began_ns = self._now_ns()

        def answered(error: CoordinatorError | None) -> None:
            if error is None:
                self._fresh_as_of_ns = max(self._fresh_as_of_ns or 0, began_ns)
            done(error)

        self._replica.read(answered)
