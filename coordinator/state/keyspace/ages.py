"""How old revisions are at least, whatever a wall clock says. Pure, and not replicated.

Compaction cannot be undone, and a wall clock that is ahead makes all history look old. So each
member also counts the time for which it has been running, on the monotonic clock and across
restarts. Downtime, and progress that a crash has lost, only make a revision look younger.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .history import TimeIndex

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence


class RevisionAges:
    """Maps a member's running time to the revisions that it had applied by then.

    Args:
        samples: Pairs of a time and a revision, oldest first, as `saved` returns them.
    """

    def __init__(self, samples: Iterable[Sequence[int]] = ()) -> None:
        self._index = TimeIndex()
        self._running_ms = 1  # The index takes 0 for an unknown time.
        self._revision = 0
        for self._running_ms, self._revision in samples:
            self._index.record(self._running_ms, self._revision)

    @property
    def is_empty(self) -> bool:
        """Whether no age is known."""
        return not self._index

    def advance(self, elapsed_ms: int, revision: int) -> None:
        """Count time, and note the revision that the member has at the end of it."""
        self._running_ms += elapsed_ms
        self._revision = revision
        if revision > self._index.revision_at(self._running_ms):
            self._index.record(self._running_ms, revision)

    def older_than(self, age_ms: int) -> int:
        """Return the latest revision that certainly has an age; 0 if there is none."""
        return self._index.revision_at(self._running_ms - age_ms)

    def forget_below(self, revision: int) -> None:
        """Drop what is known about compacted revisions."""
        self._index.forget_below(revision)

    def saved(self, count_max: int) -> list[tuple[int, int]]:
        """Return at most ``count_max`` samples for the database. The last is the present."""
        return [*self._index.thinned(count_max - 1), (self._running_ms, self._revision)]
