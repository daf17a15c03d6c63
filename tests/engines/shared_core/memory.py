"""A shared log in memory, with the guarantees of `SharedLog`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from coordinator.engines.shared.core import ports
from coordinator.engines.shared.core.ports import (
    Appended,
    LogFull,
    LoggedBatch,
    LogRewound,
    LogTrimmed,
    LogUnreachable,
    SnapshotManifest,
)

READ_BYTES = 2 << 20
"""About so much one read gives."""


class MemorySystem:
    """The system that keeps the log: what all replicas of a cluster see.

    Attributes:
        batches: By position, all that has not been trimmed.
        end: The last position.
        trimmed: The last position that was removed.
        is_full: Whether it takes nothing more.
        only_appends: Whether it takes everything, repeated or late: then only its readers judge.
        snapshot: The one that counts.
        pieces: Pieces of snapshots, by name and number.
    """

    def __init__(self, cluster_id: int = 7) -> None:
        self.cluster_id = cluster_id
        self.batches: dict[int, LoggedBatch] = {}
        self.end = self.trimmed = 0
        self.is_full = self.only_appends = False
        self.timeline = 1
        self.snapshot: SnapshotManifest | None = None
        self.pieces: dict[tuple[str, int], bytes] = {}
        self._names: dict[str, int] = {}
        self._readers: list[asyncio.Future[None]] = []

    def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Appended:
        """Append a batch, if it may be; see `SharedLog.append`."""
        if self.is_full:
            raise LogFull("there is no space left")
        if seen > self.end:
            raise LogRewound(f"the log ends at {self.end}, and had {seen}")
        is_refused = name in self._names or self.end - seen >= ports.WINDOW
        if (is_refused and not self.only_appends) or timeline not in (0, self.timeline):
            return Appended(self.end, False, self.timeline)
        self.end += 1
        self._names[name] = self.end
        self.batches[self.end] = LoggedBatch(self.end, name, seen, data)
        self.wake()
        return Appended(self.end, True, self.timeline)

    def read(self, after: int, until: int) -> list[LoggedBatch]:
        """Give some batches; see `SharedLog.read`."""
        if after < self.trimmed:
            raise LogTrimmed(f"batch {after + 1} was removed")
        found: list[LoggedBatch] = []
        size = 0
        for position in range(after + 1, min(until, self.end) + 1):
            found.append(self.batches[position])
            size += len(found[-1].data)
            if size >= READ_BYTES:
                break
        return found

    def trim(self, until: int) -> None:
        """Remove batches, and forget the names of those that would come too late."""
        for position in range(self.trimmed + 1, min(until, self.end) + 1):
            name = self.batches.pop(position).name
            if position <= self.end - ports.WINDOW:
                self._names.pop(name, None)
            self.trimmed = position

    def wake(self) -> None:
        """Have those look again who wait for the next batch."""
        readers, self._readers = self._readers, []
        for reader in readers:
            if not reader.done():
                reader.set_result(None)

    async def grown(self) -> None:
        """Wait until there may be more."""
        reader = asyncio.get_running_loop().create_future()
        self._readers.append(reader)
        await reader


class MemoryLog:
    """One replica's way to the log; a `SharedLog`.

    Args:
        system: What keeps it.
    """

    def __init__(self, system: MemorySystem) -> None:
        self.system = system
        self._is_closed = False

    async def open(self) -> int:
        """See `SharedLog.open`."""
        self._is_closed = False
        return self.system.cluster_id

    async def close(self) -> None:
        """See `SharedLog.close`."""
        self._is_closed = True
        self.system.wake()

    def _require_open(self) -> None:
        if self._is_closed:
            raise LogUnreachable("the log is closed")

    async def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Appended:
        """See `SharedLog.append`."""
        self._require_open()
        return self.system.append(name, seen, data, timeline)

    @property
    def timeline(self) -> int:
        """See `SharedLog.timeline`."""
        return self.system.timeline

    is_synchronous = False

    async def has_unsafe_standby(self) -> bool:
        """Return False, because it has no standby."""
        return False

    async def has_failed_over(self, timeline: int) -> bool:
        """See `SharedLog.has_failed_over`."""
        return self.system.timeline > timeline

    async def end(self) -> int:
        """See `SharedLog.end`."""
        self._require_open()
        return self.system.end

    async def read(self, after: int, until: int) -> list[LoggedBatch]:
        """Read what `follow` yields next."""
        self._require_open()
        return self.system.read(after, until)

    async def follow(self, after: int) -> AsyncIterator[list[LoggedBatch]]:
        """See `SharedLog.follow`."""
        while True:
            batches = await self.read(after, after + (1 << 40))
            if batches:
                after = batches[-1].position
                yield batches
            else:
                await self.system.grown()

    async def trim(self, until: int) -> None:
        """See `SharedLog.trim`."""
        self.system.trim(until)

    async def save_piece(self, snapshot: str, number: int, data: bytes) -> None:
        """See `SharedLog.save_piece`."""
        if self.system.is_full:
            raise LogFull("there is no space left")
        self.system.pieces[snapshot, number] = data

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """See `SharedLog.load_piece`."""
        return self.system.pieces.get((snapshot, number))

    async def snapshot(self) -> SnapshotManifest | None:
        """See `SharedLog.snapshot`."""
        return self.system.snapshot

    async def publish_snapshot(
        self, new: SnapshotManifest, former: SnapshotManifest | None
    ) -> bool:
        """See `SharedLog.publish_snapshot`."""
        if self.system.snapshot == new:
            return True
        is_whole = all((new.name, number) in self.system.pieces for number in range(new.pieces))
        if self.system.snapshot != former or not is_whole:
            return False
        self.system.snapshot = new
        if former is not None:
            self._remove(lambda name: name == former.name)
        return True

    async def discard_snapshots(self) -> None:
        """See `SharedLog.discard_snapshots`."""
        current = self.system.snapshot
        self._remove(lambda name: current is None or name != current.name)

    def _remove(self, is_void: object) -> None:
        assert callable(is_void)
        pieces = self.system.pieces
        for name, number in [each for each in pieces if is_void(each[0])]:
            del pieces[name, number]
