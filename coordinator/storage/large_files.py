"""Free large files in portions, so that removing them does not stall the member.

Freeing a large file is slow. It blocks the thread that removes the file or closes it last, and also
the next sync of the log, because the file system frees the blocks in the same transaction. Use this
only for files that nothing else can have open, as a reader would find them truncated.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import BinaryIO, Final

PORTION_BYTES: Final = 8 << 20
"""Bytes freed between two syncs."""


def remove_large(path: str | os.PathLike[str]) -> None:
    """Unlink a possibly large file if it exists, and then free it in portions. Blocks.

    Raises:
        OSError: The file can't be removed.
    """
    with contextlib.suppress(FileNotFoundError), open(path, "r+b") as file:
        os.unlink(path)
        free(file)


def free(file: BinaryIO) -> None:
    """Truncate a file that is open for writing to zero, in portions. Blocks."""
    fd = file.fileno()
    size = os.fstat(fd).st_size
    while size > 0:
        size = max(0, size - PORTION_BYTES)
        os.ftruncate(fd, size)
        os.fsync(fd)


def close_unlinked(file: BinaryIO) -> None:
    """Free and close an unlinked file in a background thread, without waiting for it."""
    try:
        asyncio.get_running_loop().run_in_executor(None, _free_and_close, file)
    except RuntimeError:  # The program is exiting: there is no loop, or its executor is shut down.
        file.close()


def _free_and_close(file: BinaryIO) -> None:
    with file, contextlib.suppress(OSError):
        free(file)
