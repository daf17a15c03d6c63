"""A simulated disk that can be slow, full or failing, and loses unsynced data in a crash."""

from __future__ import annotations

import asyncio
import errno
import random
from collections.abc import Callable
from typing import Any

from coordinator.node.environment import DiskDirectory
from coordinator.storage.errors import DirectoryForeign, StorageError, StorageFailed
from coordinator.storage.identity import MemberIdentity
from coordinator.storage.record import LogBatch
from coordinator.storage.recovery import LogContents
from coordinator.storage.segment import RECORDS_START, SUFFIX
from coordinator.storage.state import StateBatch
from coordinator.storage.sync_queue import BatchCallback, LogState
from tests.storage.memory import MemoryFiles, MemoryLog, open_memory_log
from tests.storage.memory_state import MemoryDatabase, MemoryInstaller, MemoryStateStore

SEGMENT_BYTES = 32 << 10
"""Small, so that segments are filled and dropped in every run."""

QUICK_SECONDS = 0.004
"""What a sync takes on a healthy disk, at most."""


class PowerCut(BaseException):
    """The power goes in the middle of a sync."""


class CuttableFiles(MemoryFiles):
    """Files whose power can go between a write and its sync."""

    def __init__(self) -> None:
        super().__init__()
        self.is_cut = False

    def sync_data(self, fd: int) -> None:
        """Make data durable, unless the power goes first."""
        if self.is_cut:
            raise PowerCut
        super().sync_data(fd)


class Disk:
    """What outlives the lives of a member.

    Attributes:
        latency: Seconds that a sync of the log takes, at most; drawn anew for each.
        congestion: Every write takes between 80 % and all of these seconds in addition.
        stalled_until: No write that starts before this time finishes before it.
        is_in_use: Whether the process that opened the log still runs.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, rng: random.Random) -> None:
        self.files = CuttableFiles()
        self.database = MemoryDatabase()
        self.identity: MemberIdentity | None = None
        self.format = 1
        self.contested = ""
        self.latency = QUICK_SECONDS
        self.stalled_until = 0.0
        self.congestion = 0.0
        self.torn = 0
        self.segment_bytes = SEGMENT_BYTES
        self.is_in_use = False
        self._loop = loop
        self._rng = rng
        self._log: DelayedLog | None = None

    def draw_id(self) -> int:
        """Return the id of a new data directory."""
        return self._rng.getrandbits(62) + 1

    def draw_latency(self, syncs: int = 1) -> float:
        """Return the seconds that the next write takes."""
        share = self._rng.random()
        queued = self.congestion * (0.8 + 0.2 * share)
        return self.stall_seconds + queued + share * self.latency * syncs

    @property
    def stall_seconds(self) -> float:
        """The remaining time of a stall."""
        return max(0.0, self.stalled_until - self._loop.time())

    def open_directory(self) -> Directory:
        """Open the data directory for the next life."""
        return Directory(self)

    def open_log(self) -> tuple[DelayedLog, LogContents]:
        """Open the log for the next life."""
        self.database.failure = None
        log, contents = open_memory_log(
            self.files,
            segment_bytes=self.segment_bytes,
            first_segment_bytes=self.segment_bytes,
            random_bytes=self._rng.randbytes,
        )
        if contents.torn_bytes:
            self.torn += 1
        self._log = DelayedLog(log, self)
        self.is_in_use = True
        return self._log, contents

    def fail_sync(self) -> None:
        """Let the next sync fail with EIO."""
        self.files.fail("sync_data", errno.EIO)

    def fail_database(self) -> None:
        """Let the database fail from now on, until the process has ended."""
        self.database.failure = StorageFailed("the state database failed")

    def corrupt(self) -> bool:
        """Alter one bit of what the log holds durably, far from its end.

        Returns:
            False if the log is too short for that.
        """
        try:
            names = sorted(name for name in self.files.names("log") if name.endswith(SUFFIX))
        except StorageError:
            return False
        if len(names) < 3:
            return False
        path = f"log/{names[0]}"
        content = self.files.content(path)
        used = [at for at in range(RECORDS_START, len(content)) if content[at]]
        if not used:
            return False
        self.files.flip(path, self._rng.choice(used), 1 << self._rng.randrange(8))
        return True

    def be_quick(self) -> None:
        """Be no longer slow."""
        self.latency = QUICK_SECONDS

    def heal(self) -> None:
        """Let everything work again."""
        self.be_quick()
        self.database.failure = None
        self.files._faults.clear()
        self.empty()

    def fill(self) -> None:
        """Make the disk full, for the log and the database."""
        self.files.fill()
        self.database.is_full = True

    def empty(self) -> None:
        """Make space again."""
        self.files.capacity_bytes = None
        self.database.is_full = False
        if self._log is not None and self.is_in_use:
            self._log.retry_space()

    def cut_power(self) -> None:
        """Lose what was not synced; a record that was being written may be torn."""
        if self._log is not None and self._log.has_unwritten and self._rng.random() < 0.7:
            self.files.is_cut = True
            try:
                self._log.write_and_lose_power()
            except PowerCut:
                pass
            self.files.is_cut = False
        self.files.crash(keep_bytes=self._rng.choice((0, 0, 7, 40, 100, 600, 1 << 20)))
        self.database.crash()
        self._log = None


class DelayedLog:
    """The log as a member sees it: what is submitted is durable some time later."""

    def __init__(self, log: MemoryLog, disk: Disk) -> None:
        self._log = log
        self._disk = disk
        self._loop = asyncio.get_running_loop()
        self._is_due = False
        self._is_closed = False
        self.cut = log.cut
        self.retry_space = log.retry_space

    @property
    def state(self) -> LogState:
        """See `LogWriter.state`."""
        return self._log.state

    @property
    def error(self) -> Any:
        """See `LogWriter.error`."""
        return self._log.error

    @property
    def waiting_bytes(self) -> int:
        """See `MemoryLog.waiting_bytes`."""
        return self._log.waiting_bytes

    @property
    def has_unwritten(self) -> bool:
        """Whether something was submitted and is not durable."""
        return self._log.waiting_bytes > 0

    def submit(self, batch: LogBatch, callback: BatchCallback, *, reserve: bool = False) -> None:
        """See `LogWriter.submit`."""
        self._log.submit(batch, callback, reserve=reserve)
        if not self._is_due:
            self._is_due = True
            self._loop.call_later(self._disk.draw_latency(), self._sync)

    def write_now(self, batch: LogBatch) -> bool:
        """See `LogWriter.write_now`; granted for every second entry, while nothing is under way."""
        is_slow = self._disk.stall_seconds or self._disk.congestion
        if self._is_due or is_slow or batch.entries[0].index % 2:
            return False
        return self._log.write_now(batch)

    def _sync(self) -> None:
        self._is_due = False
        if not self._is_closed:
            self._log.sync()

    def write_and_lose_power(self) -> None:
        """Write what waits; the power goes before it is synced."""
        self._log.sync()

    def close(self) -> None:
        """See `LogWriter.close`."""
        self._is_closed = True
        self._log.close()


class DelayedStore(MemoryStateStore):
    """The state database, whose transactions take their time."""

    def __init__(self, disk: Disk) -> None:
        super().__init__(disk.database)
        self._disk = disk

    async def write(self, batch: StateBatch) -> None:
        """See `StateStore.write`."""
        await asyncio.sleep(self._disk.draw_latency(syncs=3))
        self.apply(batch)


class Directory(DiskDirectory):
    """A data directory on a simulated disk."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk

    @property
    def identity(self) -> MemberIdentity | None:
        """See `Directory.identity` of the node's environment."""
        return self._disk.identity

    @property
    def format(self) -> int:
        """See `Directory.format` of the node's environment."""
        return self._disk.format

    async def raise_format(self, format: int) -> None:
        """Note a later format; durable at once."""
        self._disk.format = format

    def create_identity(self, member_id: int, cluster_id: int = 0) -> MemberIdentity:
        """Say whom it belongs to; durable at once."""
        if self._disk.identity is not None:
            raise DirectoryForeign("it belongs to somebody")
        self._disk.identity = MemberIdentity(
            member_id=member_id,
            directory_id=self._disk.draw_id(),
            cluster_id=cluster_id,
        )
        return self._disk.identity

    def contest(self, reason: str) -> None:
        """Note that the member must not serve again; durable at once."""
        self._disk.contested = reason

    def refuse_if_contested(self) -> None:
        """Refuse a member that must not serve again."""
        if self._disk.contested:
            raise DirectoryForeign(self._disk.contested)

    async def open_log(
        self, notify: Callable[[Callable[[], None]], object]
    ) -> tuple[Any, LogContents]:
        """Open the log."""
        return self._disk.open_log()

    async def finish_install(self, index: int | None) -> bool:
        """Put a received snapshot that the log notes in the place of the state database."""
        return self._disk.database.finish_install(index)

    def find_lost_file(self, log: object, store: object) -> None:
        """Report no loss, so that every failure of this disk stops the member."""

    async def lost_file(self, log: object, store: object) -> None:
        """Report no loss, because nothing deletes these files."""

    def new_installer(self) -> MemoryInstaller:
        """Begin to receive a snapshot beside the state database."""
        return MemoryInstaller(self._disk.database)

    async def open_state(self) -> DelayedStore:
        """Open the state database."""
        if self._disk.identity is None:
            raise StorageFailed("the identity comes first")
        return DelayedStore(self._disk)

    def close(self) -> None:
        """Nothing is locked here."""
