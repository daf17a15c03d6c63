"""Notices that another process writes under the id of this replica.

That happens when somebody starts a replica with a copy of the data directory of another one. Each
would take what the other says for its own words, and both would do the chores.
"""

from __future__ import annotations

from typing import Final

BATCHES_TO_CONFIRM: Final = 2
"""So many batches tell that a process lives: one can arrive late, when its process has ended."""


class DuplicateIdDetector:
    """The processes that write under one id; the one that came last has to take another.

    Args:
        writer: What the names of this process's batches begin with.
    """

    def __init__(self, writer: str) -> None:
        self._writer = writer
        self._has_written = False
        self._younger: set[str] = set()
        self._older: dict[str, set[str]] = {}
        """By process that was there before this one: the last names of its batches."""

    def is_own(self, name: str) -> bool:
        """Whether this process has written a batch."""
        return name.startswith(self._writer)

    def observe(self, name: str, *, is_hello: bool) -> bool:
        """Take note of a batch under this replica's id.

        Args:
            name: That of the batch.
            is_hello: Whether its writer has just begun.

        Returns:
            Whether another process lives that was there before this one.
        """
        if self.is_own(name):
            self._has_written = True
            return False
        writer = name.partition(".")[0]
        if is_hello and self._has_written and writer not in self._older:
            self._younger.add(writer)
        if writer in self._younger:
            return False
        names = self._older.setdefault(writer, set())
        names.add(name)
        return len(names) >= BATCHES_TO_CONFIRM
