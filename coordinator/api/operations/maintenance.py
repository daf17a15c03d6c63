"""Serve backups, and release unused disk space."""

from __future__ import annotations

import asyncio
import os
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, BinaryIO, Final

from fastapi import Request, Response
from starlette.responses import StreamingResponse

from coordinator.api.auth.authorization import require_root
from coordinator.api.auth.http_credentials import caller_of
from coordinator.api.http.routes import ALWAYS, documented, new_router, standing
from coordinator.api.reading import fresh
from coordinator.storage.errors import DiskFull, StorageClosed, StorageError
from coordinator.storage.identity import backup_path
from coordinator.storage.large_files import close_nameless
from coordinator_sdk import errors

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from pathlib import Path

    from coordinator.node.node import Node
    from coordinator.storage.backup import BackupStatus

CHUNK_BYTES: Final = 256 << 10
FRESH_SECONDS: Final = 5.0
"""How long to wait for a leader to say how far this member must be, and for getting there."""
FRESH_LOOKS: Final = 20
"""How often to look meanwhile whether there is still anybody to wait for."""
DIGEST_HEADER: Final = "coordinator-snapshot-sha256"
REVISION_HEADER: Final = "coordinator-snapshot-revision"

router = new_router("Maintenance", "/v1/maintenance")

_FILE: dict[str, Any] = {
    "application/octet-stream": {"schema": {"type": "string", "format": "binary"}}
}


@router.get(
    "/snapshot",
    summary="Back up everything as one file",
    operation_id="maintenance_snapshot",
    responses=documented(_FILE, 200, (*ALWAYS, errors.NoSpace)),
)
async def snapshot(request: Request) -> Response:
    """Stream a backup of this member's state: a SQLite database, followed by its digest.

    It holds every change that was acknowledged before the request; a member that can't know them
    refuses. One is made at a time.
    """
    require_root(request.app.state.node, await caller_of(request))
    backups: Backups = request.app.state.backups
    status, file = await backups.make()
    headers = {
        "content-length": str(status.size_bytes),
        "content-disposition": f'attachment; filename="snapshot-{status.revision}.db"',
        "cache-control": "no-store",
        DIGEST_HEADER: status.sha256,
        REVISION_HEADER: str(status.revision),
        **standing(request),
    }
    return StreamingResponse(_chunks(file), 200, headers, "application/octet-stream")


class Backups:
    """Makes backups of a member, one at a time."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._lock = asyncio.Lock()

    async def make(self) -> tuple[BackupStatus, BinaryIO]:
        """Make a backup that holds every change acknowledged so far.

        Returns:
            What it holds, and its file, which is open and has no name; to be closed by
            `close_nameless`.

        Raises:
            Exhausted: Another one is being made.
            Unavailable: This member can't tell what was acknowledged.
            NoSpace: The disk is full.
            CoordinatorError: It cannot be made.
        """
        if self._lock.locked():
            raise errors.Exhausted("another backup is being made; try again later", limit="backups")
        async with self._lock:
            await be_fresh(self._node)
            return await _save(self._node, backup_path(self._node.config.data_dir))


async def be_fresh(node: Node) -> None:
    """Wait, for a bounded time, until this member has applied every acknowledged change.

    Raises:
        Unavailable: The time is over, or there is no leader to ask.
    """
    leader_watch = node.group.leader_watch
    confirmed = asyncio.ensure_future(fresh(node))
    try:
        for _ in range(FRESH_LOOKS):
            await asyncio.wait([confirmed], timeout=FRESH_SECONDS / FRESH_LOOKS)
            if confirmed.done():
                return confirmed.result()
            if leader_watch.is_leaderless:
                raise leader_watch.error
    finally:
        confirmed.cancel()
    raise errors.Unavailable(
        f"within {FRESH_SECONDS:g} s this member did not learn what was acknowledged, and a "
        "backup could lack it: ask another member"
    )


async def _save(node: Node, path: Path) -> tuple[BackupStatus, BinaryIO]:
    """Write the backup to an open file without a name, which vanishes when it is closed."""
    with _translated("making a backup"):
        status = await node.save_backup(path)
        return status, await asyncio.to_thread(_take, path)


async def give_space_back(node: Node) -> int:
    """Release the unused disk space of a member; gives the bytes.

    Raises:
        CoordinatorError: It cannot at the moment.
    """
    with _translated("giving space back"):
        return await node.give_space_back()


@contextmanager
def _translated(doing: str) -> Iterator[None]:
    """Translate disk errors to errors of the API."""
    try:
        yield
    except DiskFull as error:
        raise errors.NoSpace(f"{doing} takes room: {error}", limit="disk") from None
    except StorageClosed as error:
        raise errors.Unavailable(f"{doing} is not possible at the moment: {error}") from None
    except (StorageError, OSError) as error:
        raise errors.Internal(f"{doing} failed: {error}") from None


def _take(path: Path) -> BinaryIO:
    file = path.open("r+b")
    os.unlink(path)
    return file


async def _chunks(file: BinaryIO) -> AsyncIterator[bytes]:
    try:
        while chunk := await asyncio.to_thread(file.read, CHUNK_BYTES):
            yield chunk
    finally:
        close_nameless(file)
