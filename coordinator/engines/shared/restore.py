"""Restores a backup into an empty shared log, whatever engine the old cluster used."""

from __future__ import annotations

import asyncio
import random
import tempfile
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.engines.shared import streams
from coordinator.engines.shared.core.batch import LogPlace, metadata_of
from coordinator.engines.shared.retry import LogRetry
from coordinator.node.cluster_view import LogUnusable
from coordinator.node.snapshots.restore import Restored, prepare_new_cluster, write_first_state
from coordinator.state.machine import recovery_wait
from coordinator.storage.backup import restore_backup
from coordinator.storage.state import StateStore
from coordinator.storage.stream import read_snapshot

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.engines.shared.core.ports import SharedLog, SnapshotManifest
    from coordinator.state.domain import Domain

TIMEOUT_SECONDS: Final = 30.0
"""How long the log may be unreachable before the restore fails."""


async def restore_log(
    backup: str, log: SharedLog, domains: Sequence[Domain], revision: int = 0
) -> Restored:
    """Write a backup into an empty log as the first snapshot of a new cluster.

    Args:
        backup: Path of the backup file.
        log: The log, which is not open yet; it is closed in any case.
        domains: The domains of this program.
        revision: Restore keys and records as of this revision; 0 for the newest.

    Raises:
        LogUnusable: The log already holds a cluster.
        LogError: The log is unreachable, full, or refuses the write.
        HistoryGone: The backup does not have the revision.
        ArchiveDamaged: The file is incomplete, altered, or not a backup.
        SchemaTooNew: A newer release made it.
        StorageError: This machine's disk is full, or failed.
    """
    draw = random.SystemRandom()
    retry = LogRetry(draw, TIMEOUT_SECONDS)
    with tempfile.TemporaryDirectory(prefix="coordinator-") as folder:
        path = Path(folder) / "state.db"
        status = await asyncio.to_thread(restore_backup, backup, path)
        store = await StateStore.open(path)
        try:
            cluster_id = await retry.call(log.open)
            _require_empty(await retry.call(log.end), await retry.call(log.snapshot))
            machine, sessions_ended = await prepare_new_cluster(store, domains, (), (), revision)
            place = LogPlace(index=machine.index, term=machine.term)
            await write_first_state(store, machine, cluster_id, metadata_of(place))
            name = f"restored-{draw.getrandbits(62):x}"
            async with aclosing(read_snapshot(store)) as chunks:
                saved, _ = await streams.save(log, name, chunks, retry)
            _require_empty(await retry.call(log.end))  # No replica may have started meanwhile.
            if not await retry.call(lambda: log.publish_snapshot(saved, None)):
                raise LogUnusable(
                    "another process has restored a backup into the same log in the meantime"
                )
        finally:
            await store.close()
            await log.close()
    wait_ms = recovery_wait.duration_ms(machine)
    return Restored(status, cluster_id, machine.keyspace.revision, sessions_ended, wait_ms)


def _require_empty(end: int, snapshot: SnapshotManifest | None = None) -> None:
    if end or snapshot is not None:
        raise LogUnusable(
            "the shared log already contains a cluster: restore into an empty log, either under "
            "another name or after deleting its data"
        )
