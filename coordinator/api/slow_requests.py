"""A bounded log of the slowest requests of the last hour, with their callers."""

from __future__ import annotations

from heapq import nlargest
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.login.authentication import now_ms
from coordinator_sdk.protocol.cluster import SlowRequest

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller

SLOW_SECONDS: Final = 0.05
"""Requests that take at least this long are logged."""
KEPT_SECONDS: Final = 3600
KEPT_MAX: Final = 100
SUBJECT_MAX: Final = 200
"""Names and keys are truncated to this many characters."""
_NAMED_BY: Final = ("name", "service", "topic", "pattern", "text", "prefix", "key", "session")


class SlowRequests:
    """The slowest requests that were answered.

    Attributes:
        since_ms: Unix time at which measuring started; 0 if it has not.
    """

    def __init__(self) -> None:
        self.since_ms = 0
        self._kept: list[SlowRequest] = []

    def begin(self) -> None:
        """Record that measuring starts now."""
        self.since_ms = now_ms()

    def record(self, operation: str, body: Any, caller: Caller, seconds: float) -> None:
        """Record a slow request that is being answered."""
        fields = (round(seconds * 1e6), now_ms(), caller.actor, caller.origin)
        self._kept.append(SlowRequest(operation, _subject(body), *fields))
        if len(self._kept) > 2 * KEPT_MAX:
            self._kept = self.slowest(KEPT_MAX)

    def slowest(self, limit: int) -> list[SlowRequest]:
        """Return the slowest requests of the last hour."""
        first_ms = now_ms() - 1000 * KEPT_SECONDS
        kept = (request for request in self._kept if request.at_ms >= first_ms)
        return nlargest(limit, kept, key=lambda request: request.took_us)


def _subject(body: Any) -> str:
    """Return the name or key that a request refers to."""
    for field in _NAMED_BY:
        value = getattr(body, field, None)
        if isinstance(value, bytes):
            value = value.decode("utf-8", "backslashreplace")
        if value:
            return f"{value:016x}" if isinstance(value, int) else str(value)[:SUBJECT_MAX]
    return ""
