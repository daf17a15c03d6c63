"""Serve backups, and release unused disk space."""

from __future__ import annotations

import asyncio
import os
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Final

from fastapi import Request, Response

from coordinator.api.http.credentials import caller_of
from coordinator.api.http.routes import ALWAYS, answer_headers, documented, new_router
from coordinator.api.http.streamed_response import StreamedResponse
from coordinator.api.login.authorization import authorize
from coordinator.api.reading import fresh
from coordinator.state.permissions.core_rules import BACKUP
from coordinator.storage.errors import DiskFull, StorageClosed, StorageError
from coordinator.storage.identity import backup_path
from coordinator.storage.large_files import close_unlinked
from coordinator_sdk import errors

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node
    from coordinator.storage.backup import BackupStatus

CHUNK_BYTES: Final = 256 << 10
FRESH_SECONDS: Final = 5.0
"""Timeout for getting a read index from the leader and applying up to it."""
FRESH_POLLS: Final = 20
"""How many times during that wait to check whether the leader is lost."""
STATUS_SECONDS: Final = 0.5
"""How long a member that has lost files waits for its peers' statuses before a backup."""
DIGEST_HEADER: Final = "coordinator-snapshot-sha256"
REVISION_HEADER: Final = "coordinator-snapshot-revision"

router = new_router("Maintenance", "/v1/maintenance")

_FILE: dict[str, Any] = {
    "application/octet-stream": {"schema": {"type": "string", "format": "binary"}}
}


@router.get(
    "/snapshot",
    summary="Download a backup",
    operation_id="maintenance_snapshot",
    responses=documented(_FILE, 200, (*ALWAYS, errors.NoSpace)),
)
async def snapshot(request: Request) -> Response:
    """Stream a backup of this member's state: a SQLite database, followed by its digest.

    It contains every change acknowledged before the request; a member that can't ensure that
    refuses. The exception is a member that has lost files: unless an intact member has newer data,
    it sends what it has. One backup is made at a time.
    """
    backups: Backups = request.app.state.backups
    status, file = await backups.make(await caller_of(request))
    headers = {
        "content-length": str(status.size_bytes),
        "content-disposition": f'attachment; filename="snapshot-{status.revision}.db"',
        "cache-control": "no-store",
        DIGEST_HEADER: status.sha256,
        REVISION_HEADER: str(status.revision),
        **answer_headers(request),
    }
    return StreamedResponse(_chunks(file), 200, headers, "application/octet-stream")


class Backups:
    """Makes backups of a member, one at a time."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._lock = asyncio.Lock()

    async def make(self, caller: Caller) -> tuple[BackupStatus, BinaryIO]:
        """Make a backup for a caller; it holds every change acknowledged so far.

        Returns:
            Its status, and its file, which is open and already unlinked; close it with
            `close_unlinked`.

        Raises:
            Unauthenticated: The caller has to log in.
            PermissionDenied: The caller has no permission.
            Exhausted: Another one is being made.
            Unavailable: This member can't confirm that it is up to date.
            NoSpace: The disk is full.
            CoordinatorError: The backup failed for another reason.
        """
        authorize(self._node, caller, None, BACKUP)
        if self._lock.locked():
            raise errors.Exhausted(
                "another backup is in progress; try again later", limit="backups"
            )
        async with self._lock:
            if self._node.serving.lost_file:
                return await _rescue(self._node)
            await fresh_within_timeout(self._node)
            authorize(self._node, caller, None, BACKUP)  # A revocation may just have been applied.
            return await _save(self._node, backup_path(self._node.config.data_dir))


async def fresh_within_timeout(node: Node) -> None:
    """Wait, for a bounded time, until this member has applied every acknowledged change.

    Raises:
        Unavailable: The time is over, or there is no leader to ask.
    """
    leader_watch = node.cluster.leader_watch
    confirmed = asyncio.ensure_future(fresh(node))
    try:
        for _ in range(FRESH_POLLS):
            await asyncio.wait([confirmed], timeout=FRESH_SECONDS / FRESH_POLLS)
            if confirmed.done():
                return confirmed.result()
            if leader_watch.is_leaderless:
                raise leader_watch.error
    finally:
        confirmed.cancel()
    raise errors.Unavailable(
        f"this member did not catch up within {FRESH_SECONDS:g} s, so a backup could lack "
        "acknowledged changes: use another member"
    )


async def _rescue(node: Node) -> tuple[BackupStatus, BinaryIO]:
    """Back up a member that has lost files, and so cannot confirm that it is up to date."""
    node.cluster.refresh_statuses()
    await asyncio.sleep(STATUS_SECONDS)
    for member, received in node.cluster.statuses.received.items():
        peer = received.status
        is_reached = member in node.cluster.reachable_members()
        is_intact = all(finding.kind != "not_serving" for finding in received.findings)
        if is_reached and is_intact and peer.applied_index > node.machine.index:
            raise errors.Unavailable(
                f"this member has lost files, and {peer.name!r} has newer data: save the backup "
                "there or, if no quorum can return, stop it and use `coordctl snapshot salvage`"
            )
    data_dir = Path(node.config.data_dir)
    writable = (each for each in (data_dir, data_dir.parent) if os.access(each, os.W_OK))
    with _storage_errors("making a backup"):
        with tempfile.TemporaryDirectory(dir=next(writable, None)) as folder:
            return await _save(node, backup_path(folder))


async def _save(node: Node, path: Path) -> tuple[BackupStatus, BinaryIO]:
    """Write a backup and return its open, unlinked file, which vanishes when it is closed."""
    with _storage_errors("making a backup"):
        status = await node.save_backup(path)
        return status, await asyncio.to_thread(_open_and_unlink, path)


async def reclaim_space(node: Node) -> int:
    """Release a member's unused disk space, and return the number of bytes freed.

    Raises:
        CoordinatorError: The storage is closed, full or failing.
    """
    with _storage_errors("releasing disk space"):
        return await node.reclaim_space()


@contextmanager
def _storage_errors(action: str) -> Iterator[None]:
    try:
        yield
    except DiskFull as error:
        raise errors.NoSpace(f"{action} needs more disk space: {error}", limit="disk") from None
    except StorageClosed as error:
        raise errors.Unavailable(f"{action} is not possible at the moment: {error}") from None
    except (StorageError, OSError) as error:
        raise errors.Internal(f"{action} failed: {error}") from None


def _open_and_unlink(path: Path) -> BinaryIO:
    file = path.open("r+b")
    os.unlink(path)
    return file


async def _chunks(file: BinaryIO) -> AsyncIterator[bytes]:
    try:
        while chunk := await asyncio.to_thread(file.read, CHUNK_BYTES):
            yield chunk
    finally:
        close_unlinked(file)
