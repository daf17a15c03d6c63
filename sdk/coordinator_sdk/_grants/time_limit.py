"""The time limit of a lock or of permits, which the holder's own client enforces."""

from __future__ import annotations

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
        self, link: ClusterConnection, seconds: float, give_up: Callable[[str], None]
    ) -> None:
        self._link = link
        self._give_up = give_up
        self._start(seconds)

    def _start(self, seconds: float) -> None:
        self._seconds = seconds
        self._deadline = now() + seconds
        self._timer = self._link.loop.call_later(seconds, self._expire)

    def expire_if_due(self) -> None:
        """Expire without waiting for the timer, which is late if the event loop was blocked."""
        if now() >= self._deadline and self._is_in_event_loop():
            self._expire()

    def postpone(self, seconds: float) -> None:
        """Let it run for at least this long from now."""
        if now() + seconds > self._deadline:
            self._timer.cancel()
            self._start(seconds)

    def cancel(self) -> None:
        """Stop the timer."""
        self._timer.cancel()

    def _is_in_event_loop(self) -> bool:
        """Return whether this thread may send requests; other threads leave that to the timer."""
        try:
            return not self._link.is_elsewhere()
        except RuntimeError:
            return False

    def _expire(self) -> None:
        self._give_up(f"it exceeded its time limit of {self._seconds:g} s")
