"""Keeps a snapshot of the state in the shared log, and trims the log.

A replica without a state starts from the snapshot and follows the log from there. The replica on
duty writes a new snapshot periodically. It trims only up to the previous one, which another replica
may still be loading.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from typing import TYPE_CHECKING, Final

from coordinator.node.shared_log import streams
from coordinator.node.shared_log.driver import unusable
from coordinator.node.shared_log.retry import LogRetry
from coordinator.sharedlog.order import trim_until
from coordinator.sharedlog.ports import LogError, LogRefused, LogRewound
from coordinator.storage.errors import StorageError

if TYPE_CHECKING:
    from collections.abc import Collection

    from coordinator.node.faults.comparison import Comparison
    from coordinator.node.group import GroupHost
    from coordinator.node.shared_log.boot import BootedReplica
    from coordinator.sharedlog.ports import LoggedBatch

_log = logging.getLogger("coordinator.node.shared_log")

ENTRIES: Final = 5_000
"""Commands after which a new snapshot is due."""
BYTES: Final = 64 << 20
"""Growth of the log after which a new snapshot is due."""
BATCHES: Final = 20_000
"""One is also due at every multiple of this many batches: idle replicas write batches too, and a
starting replica has to read them all."""
URGENT_BYTES: Final = 4 * BYTES
"""Growth at which a snapshot is written regardless of `PAUSE_MS`."""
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


class SnapshotWriter:
    """Periodically writes the state into the shared log, and trims the log."""

    def __init__(self, booted: BootedReplica, host: GroupHost, comparison: Comparison) -> None:
        self._log = booted.shared_log
        self._order = order = booted.order
        self._replica = booted.replica
        self._persistence = host.persistence
        self._comparison = comparison
        self._draw = host.environment.random
        self._on_failure = host.on_failure
        self._task: asyncio.Task[None] | None = None
        self._saved_index, self._saved_position = order.place.index, order.place.position
        self._grown_bytes = 0
        self._saved_ms = -PAUSE_MS
        self._due_ms = 0

    def count(self, batches: Collection[LoggedBatch]) -> None:
        """Add batches to the growth of the log since the last snapshot."""
        self._grown_bytes += sum([len(batch.data) for batch in batches])

    def tick(self) -> None:
        """Write a snapshot if one is due."""
        replica = self._replica
        if self._task is not None or not replica.is_leader or replica.now_ms < self._due_ms:
            return
        place = self._order.place
        is_due = (
            place.index - self._saved_index >= ENTRIES
            or self._grown_bytes >= BYTES
            or place.position // BATCHES > self._saved_position // BATCHES
        )
        is_too_soon = replica.now_ms < self._saved_ms + PAUSE_MS
        if is_due and not (is_too_soon and self._grown_bytes < URGENT_BYTES):
            self._task = asyncio.create_task(self._write(), name="snapshot into the shared log")

    async def stop(self) -> None:
        """Cancel a snapshot in progress."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _write(self) -> None:
        began_ms = self._replica.now_ms
        try:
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
        position = self._order.place.position
        name = f"{position:x}-{self._draw.getrandbits(62):x}"
        async with aclosing(self._persistence.read_snapshot()) as chunks:
            saved, header = await streams.save(log, name, chunks, retry)
        index = streams.applied_index(header)
        is_published = (
            await self._is_confirmed(index)
            and (former is None or former.position < saved.position)
            and await retry.call(lambda: log.publish_snapshot(saved, former))
        )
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
