"""The environment of a member: its disk, network, clocks and source of randomness.

Everything the node takes from its machine goes through here, so that a simulator can put
another one underneath.
"""

from __future__ import annotations

import asyncio
import random
import time
from functools import partial
from typing import TYPE_CHECKING, Protocol

from coordinator.config import parse_url
from coordinator.metrics import DISK_BOUNDS, Histogram
from coordinator.storage.identity import DataDirectory
from coordinator.storage.snapshot import SnapshotInstaller, finish_install
from coordinator.storage.state import StateStore
from coordinator.storage.wal import open_log
from coordinator.tls.setup import peer_credentials
from coordinator.transport.network import StreamNetwork

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.config import Config
    from coordinator.storage.identity import MemberIdentity
    from coordinator.storage.recovery import LogContents
    from coordinator.storage.wal import LogWriter, Notify
    from coordinator.transport.interfaces import PeerNetwork


class Environment(Protocol):
    """Gives a member its disk, network, clocks and randomness."""

    random: random.Random
    """Where ids and time-outs come from."""
    sync_times: Histogram
    """How long it took to make batches of the log durable."""
    commit_times: Histogram
    """How long the transactions of the state database took."""

    async def open_directory(self, path: str) -> DiskDirectory:
        """Lock a data directory, creating it if need be."""

    def open_network(self, config: Config) -> PeerNetwork:
        """Give the network between members; it is not started yet."""

    def monotonic_ns(self) -> int:
        """Give nanoseconds on the clock that never jumps."""

    def sleepless_ns(self) -> int:
        """Give nanoseconds on a clock that never jumps, and goes on while the machine sleeps."""

    def wall_ms(self) -> int:
        """Give Unix time in milliseconds."""


class DiskDirectory:
    """A locked data directory on this machine's disk, and what is opened in it.

    Args:
        directory: The directory.
        sync_times: Counts how long the syncs of its log take.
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
        self.close = directory.close

    @property
    def identity(self) -> MemberIdentity | None:
        """Who it belongs to; None in a new directory."""
        return self._directory.identity

    @property
    def format(self) -> int:
        """The format of its cluster, as far as it is noted there."""
        return self._directory.format

    async def raise_format(self, format: int) -> None:
        """Note that the cluster has a later format: older releases refuse the directory."""
        await asyncio.to_thread(self._directory.raise_format, format)

    async def open_log(self, notify: Notify) -> tuple[LogWriter, LogContents]:
        """Open the log, or begin one."""
        path = self._directory.log_path
        return await asyncio.to_thread(open_log, path, notify=notify, on_sync=self._on_sync)

    async def finish_install(self, index: int | None) -> bool:
        """Put the received snapshot that the log notes in the place of the state database.

        To be called while the database is not open, and before it is opened for the first time;
        see `snapshot.finish_install`.

        Args:
            index: The applied index of the snapshot that the log notes; None if it notes none.
        """
        return await asyncio.to_thread(finish_install, self._directory.state_path, index)

    def new_installer(self) -> SnapshotInstaller:
        """Begin to receive a snapshot beside the state database."""
        return SnapshotInstaller(self._directory.state_path)

    async def open_state(self) -> StateStore:
        """Open the state database, or make one."""
        store = await StateStore.open(self._directory.state_path)
        store.on_commit = self._on_commit
        return store


class SystemEnvironment:
    """The environment of a real member: this machine's disk, network and clocks."""

    def __init__(self) -> None:
        self.random: random.Random = random.SystemRandom()
        self.monotonic_ns = time.monotonic_ns
        self.sleepless_ns = _clock_that_never_sleeps()
        self.sync_times = Histogram(DISK_BOUNDS)
        self.commit_times = Histogram(DISK_BOUNDS)

    async def open_directory(self, path: str) -> DiskDirectory:
        """Lock a data directory, creating it if need be."""
        directory = await asyncio.to_thread(DataDirectory.open, path)
        return DiskDirectory(directory, self.sync_times, self.commit_times)

    def open_network(self, config: Config) -> PeerNetwork:
        """Give the network between members; it is not started yet."""
        return StreamNetwork(
            [parse_url(url) for url in config.listen_peer_urls],
            credentials=peer_credentials(config),
        )

    def wall_ms(self) -> int:
        """Give Unix time in milliseconds."""
        return time.time_ns() // 1_000_000


def _clock_that_never_sleeps() -> Callable[[], int]:
    """Give the clock of this system that counts suspension: ages are measured with it."""
    # Where CLOCK_BOOTTIME is missing, as on macOS, CLOCK_MONOTONIC counts it, though
    # `time.monotonic` does not.
    clock = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
    return time.monotonic_ns if clock is None else partial(time.clock_gettime_ns, clock)
