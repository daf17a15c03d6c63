"""Release free space of a state database to the file system while the database is in use.

Pages that compaction has freed are moved to the end of the file and truncated, a few at a time and
between writes. The write-ahead file is truncated once no reader needs it.

A database that was created without incremental vacuum is converted by a copy, before it is opened.
"""

import asyncio
import contextlib
import logging
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.storage.engine import SHRINKABLE, WAL_BYTES, translate_sqlite, wal_bytes
from coordinator.storage.errors import DiskFull, StorageClosed, StorageError
from coordinator.storage.files import DiskFiles, create_private_file, discard, sync_file, translate

if TYPE_CHECKING:
    from coordinator.storage.state import StateStore

CHECK_SECONDS: Final = 5.0
"""The interval between checks for unused space."""
UNUSED_BYTES: Final = 16 << 20
"""This much space may stay unused, for later writes."""
UNUSED_PART: Final = 8
"""Or the file's size divided by this, if that is more."""
STEP_BYTES: Final = 1 << 20
"""Bytes released in one step, during which writes are blocked."""
PAUSE_FACTOR: Final = 1.0
"""The pause after a step, as a multiple of the step's duration."""

_COPY_SUFFIX: Final = ".copy"

_log = logging.getLogger("coordinator.storage")


class SpaceReclaimer:
    """Checks periodically whether a database has space to release."""

    def __init__(self, store: "StateStore") -> None:
        self._store = store
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start the task in the running loop."""
        self._task = asyncio.create_task(self._run(), name="upkeep")

    async def stop(self) -> None:
        """Stop the task, at the latest after its current step."""
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._task

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            try:
                await self.check()
            except (DiskFull, StorageClosed):
                continue
            except StorageError as error:
                _log.warning("releasing unused space failed: %s", error)

    async def check(self) -> None:
        """Release unused space if there is too much, or else truncate a large write-ahead file."""
        size, unused = await self._store.measure()
        allowed = max(UNUSED_BYTES, size // UNUSED_PART)
        if unused > allowed:
            await release_space(self._store, allowed // 2)
        elif self._store.wal_bytes() > WAL_BYTES:
            await self._store.empty_wal()


async def release_space(store: "StateStore", allowed: int = 0) -> int:
    """Release unused space in small steps; return the number of bytes released.

    Args:
        store: The database.
        allowed: How many bytes may stay unused.
    """
    before, unused = await store.measure()
    loop = asyncio.get_running_loop()
    while unused > allowed:
        started = loop.time()
        await store.shrink(min(STEP_BYTES, unused - allowed))
        await asyncio.sleep((loop.time() - started) * PAUSE_FACTOR)
        left = (await store.measure())[1]
        if left >= unused:
            break  # Space is freed faster than we release it; try again later.
        unused = left
    await store.empty_wal()
    return before - (await store.measure())[0]


def make_shrinkable(path: Path) -> bool:
    """Enable incremental vacuum on a database that is not open, by copying it. Blocks.

    Returns:
        Whether it is enabled now; without room for the copy, the database stays as it is.

    Raises:
        StorageFailed: The disk failed; the database is unchanged.
    """
    copy = Path(f"{path}{_COPY_SUFFIX}")
    try:
        discard(DiskFiles(), str(copy))
        return _is_shrinkable(path) or _replace_by_copy(path, copy)
    except sqlite3.Error as error:
        failure = translate_sqlite(error, f"copying {path}")
    except OSError as error:
        failure = translate(error, f"copying {path}")
    with contextlib.suppress(OSError):
        discard(DiskFiles(), str(copy))
    if not isinstance(failure, DiskFull):
        raise failure
    _log.warning("%s cannot release unused space until the disk has room for a copy of it", path)
    return False


def _is_shrinkable(path: Path) -> bool:
    with closing(sqlite3.connect(path)) as connection:
        return bool(connection.execute("PRAGMA auto_vacuum").fetchone()[0])


def _replace_by_copy(path: Path, copy: Path) -> bool:
    files = DiskFiles()
    create_private_file(copy)
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute(f"PRAGMA {SHRINKABLE}").close()
        connection.execute("VACUUM INTO ?", (str(copy),)).close()
        # The write-ahead file's content must neither be lost nor be replayed onto the copy.
        is_busy, *_ = connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    if is_busy or wal_bytes(path):
        files.unlink(str(copy))
        return False
    sync_file(files, str(copy))
    for suffix in ("-wal", "-shm"):
        discard(files, f"{path}{suffix}")
    files.rename(str(copy), str(path))
    files.sync_directory(str(path.parent))
    return True
