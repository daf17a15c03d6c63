"""Remembers the locks that callers asked for in vain, until the monitor examines them. Pure.

A caller that tries once, or gives up quickly, leaves no record in a queue. Every member applies
its request, though, so every member can note it. The notes are not replicated state: they are
neither stored nor hashed, and no command reads them.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

LONG_HOLD_MS: Final = 30_000
"""Requests are only of interest once a lock has been held this long."""
LOCKS_MAX: Final = 2000
"""Most locks that are remembered. Any other lock is noted at a later request."""


class Contention:
    """The time of the latest request that was not granted, for each lock."""

    def __init__(self) -> None:
        self._requested_ms: dict[tuple[str, str], int] = {}

    def note(self, namespace: str, name: str, now_ms: int) -> None:
        """Remember that a request for a lock was not granted at once."""
        lock = namespace, name
        if lock in self._requested_ms or len(self._requested_ms) < LOCKS_MAX:
            self._requested_ms[lock] = now_ms

    def take(self, count: int) -> dict[tuple[str, str], int]:
        """Remove and return the oldest notes, by namespace and name."""
        oldest = list(islice(self._requested_ms, count))
        return {lock: self._requested_ms.pop(lock) for lock in oldest}
