"""The environment of a member: its disk, network, clocks and source of randomness.

The node reaches the operating system only through here, so that a simulator can replace it.
"""

from __future__ import annotations

import asyncio
import random
import time
from functools import partial
from typing import TYPE_CHECKING, Protocol

from coordinator.config import parse_url
from coordinator.metrics import DISK_BOUNDS, Histogram
from coordinator.net.peers.network import StreamNetwork
from coordinator.net.tls.setup import peer_credentials
from coordinator.storage.identity import DataDirectory, refuse_nested
from coordinator.storage.presence import first_lost
from coordinator.storage.snapshot import SnapshotInstaller, finish_install
from coordinator.storage.state import StateStore
from coordinator.storage.wal import open_log

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.config import Config
    from coordinator.net.peers.interfaces import PeerNetwork
    from coordinator.storage.identity import MemberIdentity
    from coordinator.storage.recovery import LogContents
    from coordinator.storage.wal import LogWriter, Notify


class Environment(Protocol):
    """Provides a member's disk, network, clocks and randomness."""

    random: random.Random
    """Source of ids and randomized timeouts."""
    sync_times: Histogram
    """Durations of log syncs."""
    commit_times: Histogram
    """Durations of state database transactions."""

    async def open_directory(self, path: str) -> DiskDirectory:
        """Lock a data directory, creating it if need be."""

    def open_network(self, config: Config) -> PeerNetwork:
        """Create the peer network, not yet started."""

    def monotonic_ns(self) -> int:
        """Return monotonic time in nanoseconds."""

    def boottime_ns(self) -> int:
        """Return monotonic time in nanoseconds, including time that the machine was suspended."""

    def wall_ms(self) -> int:
        """Return Unix time in milliseconds."""


class DiskDirectory:
    """A locked data directory on the local disk; opens the log and the state database in it.

    Args:
        directory: The directory.
        sync_times: Records the durations of log syncs.
        commit_times: Records the durations of state database transactions.
    """

    def __init__(
        self,
        directory: DataDirectory,
        sync_times: Histogram | None = None,
        commit_times: Histogram | None = None,
    ) -> None:
        self._directory = directory
        self._on_commit = commit_times.observe if commit_times is not None else None
        self._on_sync = sync_times.observe if sync_times is not None else None
        self.create_identity = directory.create_identity
        self.contest = directory.contest
        self.refuse_if_contested = directory.refuse_if_contested
        self.close = directory.close

    @property
    def identity(self) -> MemberIdentity | None:
        """The member that owns the directory; None if it is new."""
        return self._directory.identity

    @property
    def format(self) -> int:
        """The cluster format recorded in the directory."""
        return self._directory.format

    async def raise_format(self, format: int) -> None:
        """Record a newer cluster format, so that older releases refuse the directory."""
        await asyncio.to_thread(self._directory.raise_format, format)

    async def open_log(self, notify: Notify) -> tuple[LogWriter, LogContents]:
        """Open or create the log."""
        path = self._directory.log_path
        return await asyncio.to_thread(open_log, path, notify=notify, on_sync=self._on_sync)

    async def finish_install(self, index: int | None) -> bool:
        """Replace the state database by the received snapshot that the log records.

        Call it only while the database is closed, and always before first opening it; see
        `snapshot.finish_install`.

        Args:
            index: The applied index of the snapshot that the log records; None if there is none.
        """
        return await asyncio.to_thread(finish_install, self._directory.state_path, index)

    def new_installer(self) -> SnapshotInstaller:
        """Return an installer that writes a received snapshot next to the state database."""
        return SnapshotInstaller(self._directory.state_path)

    async def open_state(self) -> StateStore:
        """Open or create the state database."""
        store = await StateStore.open(self._directory.state_path)
        store.on_commit = self._on_commit
        return store

    async def lost_file(self, log: LogWriter | None, store: StateStore) -> str | None:
        """Run `find_lost_file` in a thread."""
        return await asyncio.to_thread(self.find_lost_file, log, store)

    def find_lost_file(self, log: LogWriter | None, store: StateStore) -> str | None:
        """Return a needed file that was deleted, moved, replaced or truncated, if any. Blocks.

        Args:
            log: The open log; None for a replica on a shared log, which needs only its database.
            store: The state database.

        Raises:
            OSError: A file could not be examined.
        """
        if log is None:
            return store.lost_file()
        identity = str(self._directory.identity_path)
        return log.lost_file() or store.lost_file() or first_lost({identity: None})


class SystemEnvironment:
    """The environment of a real member: this machine's disk, network and clocks."""

    def __init__(self) -> None:
        self.random: random.Random = random.SystemRandom()
        self.monotonic_ns = time.monotonic_ns
        self.boottime_ns = _boottime_clock()
        self.sync_times = Histogram(DISK_BOUNDS)
        self.commit_times = Histogram(DISK_BOUNDS)

    async def open_directory(self, path: str) -> DiskDirectory:
        """Lock a data directory, creating it if need be, but not inside another member's."""
        await asyncio.to_thread(refuse_nested, path)
        directory = await asyncio.to_thread(DataDirectory.open, path)
        return DiskDirectory(directory, self.sync_times, self.commit_times)

    def open_network(self, config: Config) -> PeerNetwork:
        """Create the peer network, not yet started."""
        return StreamNetwork(
            [parse_url(url) for url in config.listen_peer_urls],
            credentials=peer_credentials(config),
        )

    def wall_ms(self) -> int:
        """Return Unix time in milliseconds."""
        return time.time_ns() // 1_000_000


def _boottime_clock() -> Callable[[], int]:
    """Return the monotonic clock that includes suspended time; staleness is measured with it."""
    # Where CLOCK_BOOTTIME is missing, as on macOS, CLOCK_MONOTONIC includes suspended time, though
    # `time.monotonic` does not.
    clock = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
    return time.monotonic_ns if clock is None else partial(time.clock_gettime_ns, clock)
