"""The time limit of a lock or of permits, which the holder's own client enforces."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from .._base.arguments import Duration, check_seconds, to_seconds
from .._connection.clock import now

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._connection.connection import ClusterConnection


def check_time_limit(time_limit: Duration) -> float:
    """Check that a time limit is a positive, finite duration, and return it in seconds.

    Raises:
        InvalidRequest: It is not.
    """
    return to_seconds(check_seconds(time_limit, "time_limit"), "time_limit")


class Countdown:
    """A running time limit; it calls ``give_up`` with the reason when the time is up."""

    def __init__(
        self, connection: ClusterConnection, seconds: float, give_up: Callable[[str], None]
    ) -> None:
        self._connection = connection
        self._give_up = give_up
        self._start(seconds)

    def _start(self, seconds: float) -> None:
        # This comes first, because it raises in another event loop.
        self._timer = self._connection.loop.call_later(seconds, self._expire)
        self._seconds = seconds
        self._deadline = now() + seconds

    @property
    def is_due(self) -> bool:
        """Whether the time is up; the timer is late if the event loop is blocked."""
        return now() >= self._deadline

    @property
    def reason(self) -> str:
        """The reason for the loss that it causes."""
        return f"it exceeded its time limit of {self._seconds:g} s"

    def postpone(self, seconds: float) -> None:
        """Let it run for at least this long from now."""
        if now() + seconds > self._deadline:
            timer = self._timer
            self._start(seconds)
            timer.cancel()

    def cancel(self) -> None:
        """Stop the timer."""
        self._deadline = math.inf  # Another thread may be about to read it.
        self._timer.cancel()

    def _expire(self) -> None:
        self._give_up(self.reason)
