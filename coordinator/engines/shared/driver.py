"""Performs the I/O with a shared log on behalf of the pure sequencer, `SharedSequencer`.

One task follows the log from the position that the sequencer asks for, and restarts when the stream
breaks. The sequencer's requests run as they come: at most one append and one end query at a time.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from coordinator.engines.shared.core.appending import AppendBatch
from coordinator.engines.shared.core.ports import (
    LogError,
    LogRefused,
    LogRewound,
    LogTrimmed,
    LogUnreachable,
)
from coordinator.engines.shared.retry import LogRetry, ThrottledWarnings
from coordinator.node.cluster_view import LogUnusable

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from coordinator.engines.shared.boot import BootedReplica
    from coordinator.engines.shared.core.ports import LoggedBatch
    from coordinator.engines.shared.core.sequencer import LogRequest
    from coordinator.node.cluster_view import ClusterHost

_log = logging.getLogger("coordinator.node.shared_log")

REWOUND: Final = (
    "{error}. Entries that this replica has read are no longer in the log: the log's storage was "
    "rolled back to an earlier state. After a failover of PostgreSQL, restarting this replica is "
    "enough. Otherwise, restore a backup into an empty log with `coordctl snapshot restore`, or "
    "start every replica with an empty --data-dir, after which fencing tokens may be issued again"
)


def unusable(error: LogError) -> LogUnusable:
    """Turn a fatal error of the log into one that tells operators what to do."""
    is_rewound = isinstance(error, LogRewound)
    return LogUnusable(REWOUND.format(error=error) if is_rewound else str(error))


def require_cluster(cluster: int, expected: int) -> None:
    """Check that the log belongs to the same cluster as the local state.

    Raises:
        LogUnusable: It belongs to another cluster.
    """
    if cluster != expected:
        raise LogUnusable(
            f"the shared log belongs to cluster {cluster:016x}, but --data-dir holds the state of "
            f"cluster {expected:016x}. If this is the correct log, start with an empty "
            "--data-dir; if the original log was lost, restore a backup into it first"
        )


STANDBYS_SECONDS: Final = 10.0
"""How often a replica checks the standbys of the system that keeps the log."""


class LogDriver:
    """Feeds the log's batches to the sequencer, and runs its requests against the log.

    Args:
        booted: The replica, with its log and sequencer.
        host: The node.
        on_batches: Called with the batches read from the log.
        on_appending: Called when a new batch is first sent to the log.
        catch_up: Installs the log's snapshot, when batches that this replica needs were trimmed.

    Attributes:
        end: The last position of the log known to this replica.
        has_unsafe_standby: The latest answer of `SharedLog.has_unsafe_standby`.
    """

    def __init__(
        self,
        booted: BootedReplica,
        host: ClusterHost,
        *,
        on_batches: Callable[[list[LoggedBatch]], None],
        on_appending: Callable[[], None],
        catch_up: Callable[[], Awaitable[None]],
    ) -> None:
        self._booted = booted
        self._log = booted.shared_log
        self._sequencer = booted.sequencer
        self._host = host
        self._on_batches = on_batches
        self._on_appending = on_appending
        self._catch_up = catch_up
        self._tasks: set[asyncio.Task[None]] = set()
        self._last_batch_name = ""
        self._warnings = ThrottledWarnings()
        self.end = booted.sequencer.place.position
        self.has_unsafe_standby = False

    def start(self) -> None:
        """Start following the log."""
        self._tasks.add(asyncio.create_task(self._guarded(self._follow), name="shared log"))

    async def stop(self) -> None:
        """Cancel all tasks; an append in flight may still reach the log."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def send(self) -> None:
        """Start the requests that the sequencer has ready."""
        for request in self._sequencer.requests():
            if isinstance(request, AppendBatch) and request.name != self._last_batch_name:
                self._last_batch_name = request.name
                self._on_appending()
            task = asyncio.create_task(self._guarded(self._run_request, request))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    # ------------------------------------------------------------ requests

    async def _run_request(self, request: LogRequest) -> None:
        try:
            if isinstance(request, AppendBatch):
                appended = await self._log.append(
                    request.name, request.seen, request.data, request.timeline
                )
                self.end = max(self.end, appended.position)
                self._sequencer.note_durability(appended.timeline, self._log.is_synchronous)
                self._sequencer.answer(request, appended)
            else:
                end = await self._log.end()
                self.end = max(self.end, end)
                self._sequencer.note_durability(self._log.timeline, self._log.is_synchronous)
                self._sequencer.note_timeline(self._log.timeline)
                self._sequencer.answer(request, end)
        except (LogRefused, LogRewound):
            raise
        except LogError as error:
            self._warnings.warn(error)
            self._sequencer.answer(request, error)
        self._host.schedule()

    # ------------------------------------------------------------ reading

    async def _follow(self) -> None:
        """Follow the log until cancelled, reconnecting with backoff."""
        retry = LogRetry(self._host.environment.random, on_failure=self._warnings.warn)
        if not self._booted.is_connected:
            require_cluster(await retry.call(self._log.open), self._booted.identity.cluster_id)
        self._tasks.add(asyncio.create_task(self._guarded(self._watch_standbys), name="standbys"))
        while True:
            try:
                async for batches in self._log.follow(self._sequencer.follow_after):
                    self._sequencer.take(batches)
                    if batches:
                        self.end = max(self.end, batches[-1].position)
                        self._on_batches(batches)
                    retry.reset()
                    self._host.schedule()
            except LogTrimmed as error:
                _log.warning("%s: loading the state from the snapshot in the log", error)
                await self._catch_up()
            except LogUnreachable as error:
                self._warnings.warn(error)
            await retry.wait()

    async def _watch_standbys(self) -> None:
        while True:
            with suppress(LogError):  # The requests for the log report an outage.
                is_unsafe = await self._log.has_unsafe_standby()
                if is_unsafe and not self.has_unsafe_standby:
                    _log.warning(
                        "commits do not wait for a standby of the database, so a failover can lose "
                        "acknowledged writes; coordctl doctor has the remedies"
                    )
                self.has_unsafe_standby = is_unsafe
            await asyncio.sleep(STANDBYS_SECONDS)

    async def _guarded(self, work: Callable[..., Awaitable[None]], *args: LogRequest) -> None:
        """Run ``work``, and stop the replica if it raises."""
        try:
            await work(*args)
        except LogError as error:
            self._host.on_failure(unusable(error))
        except Exception as error:
            self._host.on_failure(error)
