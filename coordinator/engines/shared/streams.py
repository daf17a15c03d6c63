"""Stores a snapshot in a shared log: a stream of chunks, cut into pieces, with one digest.

Each chunk is prefixed by its length in four bytes. Pieces are cut regardless of chunks.
"""

from __future__ import annotations

import hashlib
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.engines.shared.core.batch import place_of
from coordinator.engines.shared.core.ports import PIECE_BYTES_MAX, SnapshotManifest
from coordinator.storage.errors import ArchiveDamaged
from coordinator.storage.stream import read_header

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from coordinator.engines.shared.core.ports import SharedLog
    from coordinator.engines.shared.retry import LogRetry
    from coordinator.storage.snapshot import SnapshotInstaller
    from coordinator.storage.stream import SnapshotHeader

LENGTH_BYTES: Final = 4


async def save(
    log: SharedLog, name: str, chunks: AsyncIterator[bytes], retry: LogRetry
) -> tuple[SnapshotManifest, SnapshotHeader]:
    """Write the pieces of a snapshot, without publishing it.

    Args:
        log: The log.
        name: A unique name for the snapshot.
        chunks: The stream, in the format of `coordinator.storage.stream`.
        retry: Retries the calls to the log.

    Returns:
        The manifest to publish, and the header of the stream.

    Raises:
        LogError: It could not be written.
    """
    header: SnapshotHeader | None = None
    digest, buffer, pieces, nbytes = hashlib.sha256(), bytearray(), 0, 0

    async def write(piece: bytes) -> None:
        nonlocal pieces, nbytes
        await retry.call(partial(log.save_piece, name, pieces, piece))
        digest.update(piece)
        pieces, nbytes = pieces + 1, nbytes + len(piece)

    async for chunk in chunks:
        if header is None:
            header = read_header(chunk)
        buffer += len(chunk).to_bytes(LENGTH_BYTES, "big") + chunk
        while len(buffer) >= PIECE_BYTES_MAX:
            await write(bytes(buffer[:PIECE_BYTES_MAX]))
            del buffer[:PIECE_BYTES_MAX]
    if buffer:
        await write(bytes(buffer))
    assert header is not None, "a stream begins with its header"
    position = place_of({name: header.value(name) for name in header.metadata}).position
    return SnapshotManifest(name, position, pieces, nbytes, digest.digest()), header


async def load(
    log: SharedLog, manifest: SnapshotManifest, installer: SnapshotInstaller, retry: LogRetry
) -> bool:
    """Download a snapshot next to the state database, and make it durable.

    Returns:
        False if it was removed meanwhile because a newer one was published.

    Raises:
        LogError: It could not be read.
        ArchiveDamaged: Its digest does not match.
        StorageError: This machine's disk is full, or failed.
    """
    digest, buffer = hashlib.sha256(), bytearray()
    try:
        for number in range(manifest.pieces):
            piece = await retry.call(partial(log.load_piece, manifest.name, number))
            if piece is None:
                await installer.abort()
                return False
            digest.update(piece)
            buffer += piece
            for chunk in _pop_chunks(buffer):
                await installer.write(chunk)
        if digest.digest() != manifest.sha256 or buffer:
            raise ArchiveDamaged(
                f"snapshot {manifest.name} in the shared log is corrupt: its checksum does not "
                "match"
            )
        await installer.finish()
    except BaseException:
        await installer.abort()
        raise
    return True


def applied_index(header: SnapshotHeader | None) -> int:
    """Return the applied index of a snapshot whose header has been read."""
    assert header is not None
    return int(header.value("applied_index"))


def _pop_chunks(buffer: bytearray) -> list[bytes]:
    """Remove and return the complete chunks at the start of a buffer."""
    chunks, begin = [], 0
    while (start := begin + LENGTH_BYTES) <= len(buffer):
        end = start + int.from_bytes(buffer[begin:start], "big")
        if end > len(buffer):
            break
        chunks.append(bytes(buffer[start:end]))
        begin = end
    del buffer[:begin]
    return chunks
