"""Scheduled backups: the leader writes them to a folder and deletes the old ones."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import shutil
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.operations.maintenance import fresh_within_timeout
from coordinator.storage import backup_space
from coordinator.storage.backup_folder import (
    BackupRetention,
    ScheduledBackup,
    backup_name,
    expired_backups,
    list_backups,
    own_backups,
    remove_abandoned,
)
from coordinator.storage.errors import StorageError
from coordinator.storage.files import DIRECTORY_MODE
from coordinator_sdk.errors import CoordinatorError, NoSpace
from coordinator_sdk.protocol.cluster import BackupReport

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.metrics import Metrics, Sample
    from coordinator.node.node import Node

CHECK_SECONDS: Final = 10.0
"""How often the leader lists the folder, to which another member may have written."""
RETRY_SECONDS: Final = 60.0
"""Delay after a failure, unless the backup interval is shorter."""
STOP_SECONDS: Final = 0.2
"""How often a running backup checks whether the member is stopping."""
SPACE_SECONDS: Final = 1.0
"""How often every member checks whether its data needs the space of old backups."""

_log = logging.getLogger("coordinator.backups")


class BackupSchedule:
    """Makes backups while this member leads; does nothing without ``--backup-dir``.

    The leader lists the folder first. If the members share one, a new leader continues the previous
    leader's schedule. If each has its own, a new leader makes a backup at once, unless its last one
    is recent enough. Every member deletes old backups that crowd its data, because a former leader
    still has those that it made.

    Attributes:
        report: The backup status as this member knows it; None without ``--backup-dir``.
    """

    def __init__(self, node: Node) -> None:
        config = node.config
        self._node = node
        self._folder = Path(config.backup_dir)
        self._data_dir = Path(config.data_dir)
        self._interval_ms = config.backup_interval
        self._retention = BackupRetention(config.backups_kept, config.backup_age_ms)
        self._clock = asyncio.get_running_loop().time
        self._began_ms = _now_ms()
        self._check_at = 0.0
        self._space_check_at = 0.0
        self._task: asyncio.Task[None] | None = None
        self.report = BackupReport(self._interval_ms) if config.backup_dir else None
        if config.backup_dir:
            node.on_tick.append(self.tick)

    def tick(self) -> None:
        """Start a check of the free space or, on the leader, of the schedule, if one is due."""
        node = self._node
        if self._task is not None:
            return
        if self._clock() >= self._space_check_at:
            self._task = asyncio.create_task(self._check_space())
        elif node.replica.is_leader and node.refusal is None and self._clock() >= self._check_at:
            self._task = asyncio.create_task(self._run())

    async def _check_space(self) -> None:
        try:
            # The folder may not exist yet. If it is unusable, the next backup reports that.
            with contextlib.suppress(OSError):
                await asyncio.to_thread(self._yield_to_data, self._node.revision, _now_ms())
        finally:
            self._space_check_at = self._clock() + SPACE_SECONDS
            self._task = None

    def _yield_to_data(self, revision: int, now_ms: int) -> None:
        missing = backup_space.missing_for_member(self._data_dir)
        if missing > 0 and backup_space.share_a_disk(self._folder, self._data_dir):
            backup_space.free_space(self._list(revision, now_ms), missing)

    async def _run(self) -> None:
        pause = min(CHECK_SECONDS, self._interval_ms / 1000)
        try:
            await self._unless_stopping(asyncio.ensure_future(self._back_up_if_due()))
        except (CoordinatorError, StorageError, OSError) as error:
            pause = min(RETRY_SECONDS, self._interval_ms / 1000)
            self._report_failure(error)
        finally:
            self._check_at = self._clock() + pause
            self._task = None

    async def _unless_stopping(self, work: asyncio.Future[None]) -> None:
        """Wait for a backup, and cancel it if the member stops or fails."""
        while not work.done():
            await asyncio.wait([work], timeout=STOP_SECONDS)
            if self._node.is_stopping or self._node.failure is not None:
                work.cancel()
                with contextlib.suppress(asyncio.CancelledError, Exception):
                    await work
                return
        await work

    def _report_failure(self, error: Exception) -> None:
        assert self.report is not None
        reason = f"{self._folder}: {error.strerror}" if isinstance(error, OSError) else str(error)
        if reason != self.report.error:
            _log.warning("a scheduled backup failed, and will be retried: %s", reason)
        self.report.error, self.report.failed_ms = reason, _now_ms()

    async def _back_up_if_due(self) -> None:
        node, folder = self._node, self._folder
        now_ms = _now_ms()
        backups = await asyncio.to_thread(self._list, node.revision, now_ms)
        # Ignore backups dated in the future: they were made with a wrong clock.
        times = [backup.saved_ms for backup in backups if backup.saved_ms <= now_ms]
        self._update_report(backups)
        if times and now_ms < max(times) + self._interval_ms:
            return
        await fresh_within_timeout(node)
        if (missing := await asyncio.to_thread(self._missing_bytes, backups, now_ms)) > 0:
            await node.verify_state()  # A backup that cannot succeed must not displace good ones.
            await asyncio.to_thread(backup_space.free_space, backups, missing)
        revision = node.revision
        target = folder / backup_name(node.cluster_id, now_ms, revision)
        status = await node.save_backup(target)
        _log.info("backup %s: revision %d, %d bytes", target, status.revision, status.size_bytes)
        self._update_report(await asyncio.to_thread(self._prune, revision, now_ms))
        assert self.report is not None
        self.report.error, self.report.failed_ms = "", 0

    def _list(self, revision: int, now_ms: int) -> list[ScheduledBackup]:
        self._folder.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        return own_backups(list_backups(self._folder, self._node.cluster_id), revision, now_ms)

    def _missing_bytes(self, backups: list[ScheduledBackup], now_ms: int) -> int:
        """Return how many bytes of old backups must be deleted to make room for a new one.

        Raises:
            NoSpace: There is no room for another copy of the state.
        """
        remove_abandoned(self._folder, self._node.cluster_id, now_ms / 1000)
        size = backup_space.state_bytes(self._data_dir)
        free = shutil.disk_usage(self._folder).free
        missing = size + backup_space.SPARE_BYTES - free
        if missing > sum(backup.size_bytes for backup in backup_space.expendable(backups)):
            raise NoSpace(
                f"{self._folder} has {free >> 20} MiB free, but a backup may need "
                f"{size >> 20} MiB; {backup_space.SPARE_BYTES >> 20} MiB must stay free; "
                f"{backup_space.remedy(self._folder, self._node.cluster_id)}",
                limit="disk",
            )
        return missing

    def _prune(self, revision: int, now_ms: int) -> list[ScheduledBackup]:
        """Delete the backups that the retention no longer keeps, and return the rest."""
        for backup in expired_backups(self._list(revision, now_ms), self._retention, now_ms):
            backup.path.unlink(missing_ok=True)
        return self._list(revision, now_ms)

    def _update_report(self, backups: list[ScheduledBackup]) -> None:
        report = self.report
        assert report is not None
        report.kept = len(backups)
        if backups:
            newest = backups[-1]
            report.saved_ms, report.revision = newest.saved_ms, newest.revision
            report.file, report.size_bytes = newest.path.name, newest.size_bytes
        else:
            report.saved_ms = report.revision = report.size_bytes = 0
            report.file = ""

    # ------------------------------------------------------------ metrics

    def register(self, metrics: Metrics) -> None:
        """Register the backup metrics; only the leader has samples."""
        metrics.section = "Backups"
        metrics.gauge(
            "coordinator_backup_age_seconds",
            "Age of the newest scheduled backup; only the leader reports it.",
            self._of_leader(self._age_seconds),
        )
        metrics.gauge(
            "coordinator_backup_failed",
            "Whether the last scheduled backup failed; only the leader reports it.",
            self._of_leader(lambda report: float(bool(report.error))),
        )

    def _age_seconds(self, report: BackupReport) -> float:
        """Return the age of the newest backup, or the member's uptime if there is none."""
        return max(0, _now_ms() - (report.saved_ms or self._began_ms)) / 1000

    def _of_leader(self, read: Callable[[BackupReport], float]) -> Callable[[], list[Sample]]:
        def samples() -> list[Sample]:
            if self.report is None or not self._node.replica.is_leader:
                return []
            return [((), read(self.report))]

        return samples


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
