"""Sync a database copy in portions while it is written, so that it does not stall the log.

A sync of the log also waits for much of the unsynced data of other files. With a large unsynced
copy, every write would stall until the disk has taken all of it.
"""

from __future__ import annotations

import os
from typing import Final

from coordinator.storage.files import DiskFiles

UNSYNCED_BYTES_MAX: Final = 1 << 20
"""The copy is synced whenever it has grown by this much."""
STEPS_PER_ROW: Final = 4
"""Approximate number of SQLite instructions that copy one row."""
STEPS_MIN: Final = 8
STEPS_MAX: Final = 20_000
"""Upper bound of the instructions between two checks: well under a millisecond with small rows."""


def steps_between_checks(size_bytes: int, rows: int) -> int:
    """Return how many SQLite instructions copy about a quarter of `UNSYNCED_BYTES_MAX`."""
    rows_of_quarter = UNSYNCED_BYTES_MAX // 4 * rows // max(1, size_bytes)
    return min(STEPS_MAX, max(STEPS_MIN, STEPS_PER_ROW * rows_of_quarter))


class PacedCopy:
    """Context manager for a file that SQLite copies into; `sync_if_grown` is the progress handler.

    Args:
        path: The file, which must exist.

    Attributes:
        error: The error of a failed sync, which also ends the copy.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.fspath(path)
        self._files = DiskFiles()
        self._fd = -1
        self._synced_bytes = 0
        self._is_aborted = False
        self.error: OSError | None = None

    def __enter__(self) -> PacedCopy:
        self._fd = self._files.open(self._path)
        return self

    def __exit__(self, *exc_info: object) -> None:
        fd, self._fd = self._fd, -1
        self._files.close(fd)

    def abort(self) -> None:
        """End the copy at its next check, even if the copying thread has not begun it yet."""
        self._is_aborted = True

    def sync_if_grown(self) -> int:
        """Sync the copy if it has grown enough; called by the copying thread.

        Returns:
            Nonzero to make SQLite abort the copy.
        """
        if self._is_aborted:
            return 1
        if self._fd < 0:
            return 0
        try:
            size = self._files.size(self._fd)
            if size - self._synced_bytes >= UNSYNCED_BYTES_MAX:
                self._files.sync_data(self._fd)
                self._synced_bytes = size
        except OSError as error:
            self.error = error
            return 1
        return 0
