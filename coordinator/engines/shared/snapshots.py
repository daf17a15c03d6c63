"""Keeps a snapshot of the state in the shared log, and trims the log.

A replica without a state starts from the snapshot and follows the log from there. The replica on
duty writes a new snapshot periodically. It trims only up to the previous one, which another replica
may still be loading.

etcd keeps a removed snapshot until its history is compacted. There, snapshots are also paced by
their size, so that a larger state is written less often and does not fill etcd with old copies.

The formula for etcd's quota in docs/extras/shared-log.md adds up three things: the current
snapshots, the deleted snapshots and log entries that etcd has not yet compacted, and up to 17
minutes of recent log entries. It allows for etcd keeping its history up to 2.2 times as long as the
configured retention.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.config.values import HOUR_MS
from coordinator.engines.shared import streams
from coordinator.engines.shared.core.ports import LogError, LogRefused, LogRewound
from coordinator.engines.shared.core.sequencer import trim_until
from coordinator.engines.shared.driver import unusable
from coordinator.engines.shared.retry import LogRetry
from coordinator.storage.errors import StorageError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Collection

    from coordinator.engines.shared.boot import BootedReplica
    from coordinator.engines.shared.core.ports import LoggedBatch, SnapshotManifest
    from coordinator.node.cluster_view import ClusterHost
    from coordinator.node.faults.comparison import Comparison

_log = logging.getLogger("coordinator.node.shared_log")

ENTRIES: Final = 5_000
"""Commands after which a new snapshot is due."""
BYTES: Final = 64 << 20
"""Growth of the log after which a new snapshot is due."""
BATCHES: Final = 20_000
"""One is also due at every multiple of this many batches: idle replicas write batches too, and a
starting replica has to read them all."""
URGENT_BYTES: Final = 4 * BYTES
"""Growth at which a snapshot is written regardless of `PAUSE_MS` and `ETCD_BYTES_PER_HOUR`.

On etcd the growth must also have reached the size of the last snapshot, so that urgent snapshots
never write more than the log itself.
"""
ETCD_BYTES_PER_HOUR: Final = 256 << 20
"""The average rate at which snapshots are written into etcd, unless they are urgent."""
PAUSE_MS: Final = 300_000
"""Minimum time between two snapshots."""
PAUSE_FACTOR: Final = 10
"""The pause after a snapshot is also at least this many times as long as writing it took."""
RETRY_MS: Final = 10_000
"""Delay before a failed snapshot is retried."""
TIMEOUT_SECONDS: Final = 60.0
"""How long the log may be unreachable before a snapshot fails."""
CONFIRM_SECONDS: Final = 30.0
"""How long to wait for a majority to confirm the state before it is published."""
POLL_SECONDS: Final = 0.1


class SnapshotDetails(msgspec.Struct):
    """The `SnapshotManifest.metadata` of a snapshot in etcd; releases before 0.6.0 leave it empty.

    Attributes:
        written_ms: Its writer's wall clock; the next replica on duty counts the pause from it.
    """

    written_ms: int


def etcd_pause_ms(nbytes: int) -> int:
    """Return the pause after writing so many bytes of snapshots into etcd."""
    return nbytes * HOUR_MS // ETCD_BYTES_PER_HOUR


class SnapshotWriter:
    """Periodically writes the state into the shared log, and trims the log."""

    def __init__(self, booted: BootedReplica, host: ClusterHost, comparison: Comparison) -> None:
        self._log = booted.shared_log
        self._sequencer = sequencer = booted.sequencer
        self._replica = booted.replica
        self._persistence = host.persistence
        self._comparison = comparison
        self._draw = host.environment.random
        self._on_failure = host.on_failure
        self._task: asyncio.Task[None] | None = None
        self._saved_index, self._saved_position = sequencer.place.index, sequencer.place.position
        self._grown_bytes = 0
        self._saved_ms = -PAUSE_MS
        self._due_ms = 0
        self._is_paced = host.config.engine == "etcd"
        self._wall_ms = host.environment.wall_ms
        self._paced_until_ms = 0
        self._urgent_bytes = URGENT_BYTES
        self._current_name = ""

    def count(self, batches: Collection[LoggedBatch]) -> None:
        """Add batches to the growth of the log since the last snapshot."""
        self._grown_bytes += sum([len(batch.data) for batch in batches])

    def tick(self) -> None:
        """Write a snapshot if one is due."""
        replica = self._replica
        if self._task is not None or not replica.is_leader or replica.now_ms < self._due_ms:
            return
        place = self._sequencer.place
        is_due = (
            place.index - self._saved_index >= ENTRIES
            or self._grown_bytes >= BYTES
            or place.position // BATCHES > self._saved_position // BATCHES
        )
        if is_due and not self._is_too_soon():
            self._task = asyncio.create_task(self._write(), name="snapshot into the shared log")

    def _is_too_soon(self) -> bool:
        earliest_ms = max(self._saved_ms + PAUSE_MS, self._paced_until_ms)
        return self._replica.now_ms < earliest_ms and self._grown_bytes < self._urgent_bytes

    async def stop(self) -> None:
        """Cancel a snapshot in progress."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _write(self) -> None:
        began_ms = self._replica.now_ms
        try:
            if self._is_paced:
                self._adopt(await LogRetry(self._draw, TIMEOUT_SECONDS).call(self._log.snapshot))
                if self._is_too_soon():
                    return
            await self.write()
        except (LogRefused, LogRewound) as error:
            self._on_failure(unusable(error))
        except (LogError, StorageError) as error:
            _log.warning("no snapshot was written into the shared log: %s", error)
            self._due_ms = self._replica.now_ms + RETRY_MS
        except Exception as error:
            self._on_failure(error)
        else:
            now_ms = self._replica.now_ms
            self._saved_ms, self._due_ms = now_ms, now_ms + PAUSE_FACTOR * (now_ms - began_ms)
        finally:
            self._task = None

    def _adopt(self, current: SnapshotManifest | None) -> None:
        """Continue the pause after a snapshot that another process wrote.

        Otherwise every restart, and every change of the replica on duty, would add a snapshot.
        """
        if current is None or current.name == self._current_name:
            return
        self._set_current(current)
        position = self._sequencer.place.position
        if self._saved_position < current.position <= position:
            # Sizes are not kept by position, so assume that the log has grown evenly.
            batches = position - self._saved_position
            self._grown_bytes = self._grown_bytes * (position - current.position) // batches
            self._saved_position = current.position
        if current.metadata:
            written_ms = msgspec.json.decode(current.metadata, type=SnapshotDetails).written_ms
            age_ms = max(self._wall_ms() - written_ms, 0)  # The writer's clock may be ahead.
            until_ms = self._replica.now_ms + etcd_pause_ms(current.nbytes) - age_ms
            self._paced_until_ms = max(self._paced_until_ms, until_ms)

    def _set_current(self, current: SnapshotManifest) -> None:
        self._current_name = current.name
        self._urgent_bytes = max(URGENT_BYTES, current.nbytes)

    async def _metered(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Extend the pause with each chunk; a snapshot that fails takes space in etcd too."""
        nbytes = 0
        async for chunk in chunks:
            nbytes += len(chunk)
            until_ms = self._replica.now_ms + etcd_pause_ms(nbytes)
            self._paced_until_ms = max(self._paced_until_ms, until_ms)
            yield chunk

    async def write(self) -> None:
        """Write a snapshot, publish it, and trim the log below the previous one.

        Raises:
            LogError: The log has no space, or does not answer.
            StorageError: The state could not be read.
        """
        log, retry = self._log, LogRetry(self._draw, TIMEOUT_SECONDS)
        former = await retry.call(log.snapshot)
        await self._persistence.flush()
        grown_bytes = self._grown_bytes
        position = self._sequencer.place.position
        name = f"{position:x}-{self._draw.getrandbits(62):x}"
        async with aclosing(self._persistence.read_snapshot()) as chunks:
            stream = self._metered(chunks) if self._is_paced else chunks
            saved, header = await streams.save(log, name, stream, retry)
        if self._is_paced:
            metadata = msgspec.json.encode(SnapshotDetails(self._wall_ms()))
            saved = msgspec.structs.replace(saved, metadata=metadata)
        index = streams.applied_index(header)
        is_published = (
            await self._is_confirmed(index)
            and (former is None or former.position < saved.position)
            and await retry.call(lambda: log.publish_snapshot(saved, former))
        )
        if is_published and self._is_paced:
            self._set_current(saved)
        if is_published:
            _log.info("snapshot at batch %d: %d bytes", saved.position, saved.nbytes)
        self._saved_index, self._saved_position = index, position
        self._grown_bytes -= grown_bytes
        if is_published and former is not None:
            await retry.call(lambda: log.trim(trim_until(former.position)))
        await retry.call(log.discard_snapshots)

    async def _is_confirmed(self, index: int) -> bool:
        """Wait until a majority confirms this state; False if the state differs or is tied.

        If too few replicas answer in time, the state is assumed to be right.
        """
        comparison, machine = self._comparison, self._replica.machine
        deadline = asyncio.get_running_loop().time() + CONFIRM_SECONDS
        while len(machine.conf_state.voters) > 1 and comparison.index < index:
            if machine.differs_from or comparison.tie is not None:
                return False
            if asyncio.get_running_loop().time() >= deadline:
                break
            await asyncio.sleep(POLL_SECONDS)
        return not machine.differs_from and comparison.tie is None
