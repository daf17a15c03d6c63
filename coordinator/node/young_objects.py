"""Keeps the garbage collector's pauses short while a member works off a burst.

CPython collects when allocations exceed deallocations. While queued requests are freed as fast as
records are created, it never does, and the next collection has to scan all those records at once.
"""

from __future__ import annotations

import gc
from typing import Final

ENTRIES_PER_COLLECTION: Final = 1000


class YoungObjects:
    """Collects the young generations if many entries were applied without a collection."""

    def __init__(self) -> None:
        self._index = 0
        self._collections = -1

    def collect_if_overdue(self, applied_index: int) -> None:
        """Check whether a collection is overdue; call this several times a second."""
        if applied_index - self._index < ENTRIES_PER_COLLECTION:
            return
        if _collections() == self._collections:
            gc.collect(1)
        self._index = applied_index
        self._collections = _collections()


def _collections() -> int:
    return int(gc.get_stats()[1]["collections"])
