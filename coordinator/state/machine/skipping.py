"""Lets the leader work around a record that makes a whole batch fail in ``apply``.

Some commands of the leader process many records in one entry. If one record raises, the entry is
rolled back on every member, and its outcome names that record. The leader then lists the record in
the command's field ``skip``, so that the others proceed, and retries it now and then. ``apply``
itself stays a pure function of the state and the entry.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator.state.machine.requests import Outcome

CULPRIT: Final = "record"
"""The detail of a failed outcome that holds the key of the record."""
SKIPPED_MAX: Final = 1000
SKIPPED_RETRY_MS: Final = 5000
"""Interval at which one skipped record is retried; each retry may cost the others one entry."""


class SkipList:
    """The keys of the records that have failed, the oldest failure first."""

    def __init__(self) -> None:
        self._keys: dict[bytes, None] = {}
        self._retry_ms = 0

    def record(self, outcome: Outcome | None, now_ms: int) -> None:
        """Add the record that an outcome names, if any; None stands for a dropped proposal."""
        key = outcome.error[2].get(CULPRIT) if outcome and outcome.error else None
        if key and len(self._keys) < SKIPPED_MAX:
            self._keys[key] = None
            self._retry_ms = now_ms + SKIPPED_RETRY_MS

    def keys(self, now_ms: int) -> list[bytes]:
        """Return the keys to skip now; the oldest one is dropped when its retry is due."""
        if self._keys and now_ms >= self._retry_ms:
            del self._keys[next(iter(self._keys))]
            self._retry_ms = now_ms + SKIPPED_RETRY_MS
        return list(self._keys)
