"""Writes the copy of a database in portions, so that nobody waits until all of it is on the disk.

A sync of the log also waits for much of what others have written and not synced. Of a large copy
that would be all: every change would stand still for as long as the disk needs for it.
"""

from __future__ import annotations

import os
from typing import Final

from coordinator.storage.files import DiskFiles

UNSYNCED_BYTES_MAX: Final = 1 << 20
"""How much of a copy waits for the disk before it is synced."""
STEPS_PER_ROW: Final = 4
"""Instructions of SQLite that copy one, about."""
STEPS_MIN: Final = 8
STEPS_MAX: Final = 20_000
"""Between two looks at the copy: well under a millisecond, where rows are small."""


def steps_between_looks(size_bytes: int, rows: int) -> int:
    """Give how many instructions copy a quarter of what may wait, in a database of some size."""
    rows_of_quarter = UNSYNCED_BYTES_MAX // 4 * rows // max(1, size_bytes)
    return min(STEPS_MAX, max(STEPS_MIN, STEPS_PER_ROW * rows_of_quarter))


class PacedCopy:
    """A file that SQLite copies into, within ``with``; `keep_in_step` is its progress handler.

    Args:
        path: The file, which exists.

    Attributes:
        error: What went wrong when it was synced; the copy ends then.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.fspath(path)
        self._files = DiskFiles()
        self._fd = -1
        self._synced_bytes = 0
        self.error: OSError | None = None

    def __enter__(self) -> PacedCopy:
        self._fd = self._files.open(self._path)
        return self

    def __exit__(self, *exc_info: object) -> None:
        fd, self._fd = self._fd, -1
        self._files.close(fd)

    def keep_in_step(self) -> int:
        """Sync what was written if it is much; called by the thread that copies.

        Returns:
            Whether to give up, as SQLite wants to know it.
        """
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
