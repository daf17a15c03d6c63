"""Detects another process that writes under this replica's id.

That happens when a replica is started from a copy of another one's data directory. Each would
mistake the other's batches for its own, and both would go on duty.
"""

from __future__ import annotations

from typing import Final

BATCHES_TO_CONFIRM: Final = 2
"""Batches that prove a process alive; a single one may arrive late, after its process has ended."""


class DuplicateIdDetector:
    """Tracks the processes that write under one id. The one that started last must give it up.

    Args:
        writer: The name prefix of this process's batches.
    """

    def __init__(self, writer: str) -> None:
        self._writer = writer
        self._has_written = False
        self._younger: set[str] = set()
        self._older: dict[str, set[str]] = {}
        """The batch names seen from each process that started before this one."""

    def is_own(self, name: str) -> bool:
        """Return whether this process wrote the named batch."""
        return name.startswith(self._writer)

    def observe(self, name: str, *, is_hello: bool) -> bool:
        """Record a batch written under this replica's id.

        Args:
            name: The batch's name.
            is_hello: Whether its writer has just started.

        Returns:
            Whether an older process with the same id is alive.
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
