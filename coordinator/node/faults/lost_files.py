"""Takes a member out of service while files that a restart needs are missing.

A Raft member must not exit: its supervisor would restart it without its data, and its open files
may be the last copy. So it acts like a member that is cut off from its peers. It neither leads,
votes nor stores entries, until the files are back.

A replica on a shared log loses no writes with its files. It exits, because without its database it
can write no snapshot and so never trims the log, whereas a restart repairs it.
"""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

from coordinator.storage.errors import StorageError, StorageFailed

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.cluster_view import ClusterView
    from coordinator.node.opened import OpenedMember

_log = logging.getLogger("coordinator.node")

CHECK_SECONDS: Final = 1.0
"""The interval between two checks, whether or not the member writes."""
ADVICE: Final = (
    "Do not restart the member yet. If the files were moved within their file system, move them "
    "back, and it resumes. Never put a copy in their place, or move them back from another file "
    "system: they may lack the last writes. If only state.db-wal is lost, save a backup with "
    "`coordctl snapshot save`, and then try a graceful restart. "
    "Otherwise, if a majority of the members has its files, make sure that they run; then remove "
    "this member, add it again, and restart it with an empty data directory. Without such a "
    "majority, stop any intact members and run `coordctl snapshot salvage` for them, and save a "
    "backup from each affected member now with `coordctl snapshot save`. Restore the backup with "
    "the highest Raft index, which `coordctl snapshot status -w json` shows."
)
REPLICA_REMEDY: Final = "start the replica again, and it loads its state from the shared log"


def describe_loss(path: str) -> str:
    """Say which file is lost."""
    return f"the data directory has lost {path}, which was deleted, moved, replaced or truncated"


class FileWatch:
    """Checks a member's files, and takes it out of service while one is lost."""

    def __init__(self, member: OpenedMember, cluster: ClusterView) -> None:
        self._member = member
        self._cluster = cluster
        self._postponed: StorageError | None = None

    async def run(self, on_failure: Callable[[BaseException], None]) -> None:
        """Check the files until cancelled; ``on_failure`` is called if the member must stop."""
        member = self._member
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            try:
                lost = await member.directory.lost_file(member.log, member.store)
            except OSError:
                continue  # This proves neither a loss nor a return.
            if lost and member.log is None:
                on_failure(StorageFailed(f"{describe_loss(lost)}; {REPLICA_REMEDY}"))
            elif not lost and self._postponed is not None:
                on_failure(self._postponed)
            else:
                self._report(lost)

    def postpone(self, error: BaseException) -> bool:
        """Hold back a storage failure until the files are back; return False if none is lost.

        A write may meet the loss before the next check does, so this checks at once, and blocks.
        """
        member = self._member
        if member.log is None or not isinstance(error, StorageError):
            return False
        try:
            lost = member.directory.find_lost_file(member.log, member.store)
        except OSError:
            lost = self._cluster.leader_watch.lost_file
        if lost and self._postponed is None:
            self._postponed = error
            self._report(lost)
            _log.error("the member will exit for a restart once its files are back: %s", error)
        return lost is not None

    def _report(self, lost: str | None) -> None:
        if lost != self._cluster.leader_watch.lost_file:
            self._cluster.set_lost_file(lost)
            if lost:
                _log.error("%s. %s", describe_loss(lost), ADVICE)
