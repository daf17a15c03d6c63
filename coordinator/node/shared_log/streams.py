"""Snapshots as they lie in a shared log: pieces of a stream of chunks, and one digest over all.

Before each chunk stands its length, in four bytes. Where a piece ends means nothing.
"""

from __future__ import annotations

import hashlib
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.sharedlog.batch import place_of
from coordinator.sharedlog.ports import PIECE_BYTES_MAX, SnapshotPlace
from coordinator.storage.errors import ArchiveDamaged
from coordinator.storage.stream import read_header

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from coordinator.node.shared_log.patience import Patience
    from coordinator.sharedlog.ports import SharedLog
    from coordinator.storage.snapshot import SnapshotInstaller
    from coordinator.storage.stream import SnapshotHeader

LENGTH_BYTES: Final = 4


async def save(
    log: SharedLog, name: str, chunks: AsyncIterator[bytes], patience: Patience
) -> tuple[SnapshotPlace, SnapshotHeader]:
    """Write the pieces of a snapshot; it does not count yet.

    Args:
        log: The log.
        name: A name that no other snapshot ever has.
        chunks: The stream, as `coordinator.storage.stream` has it.
        patience: How long to try again.

    Returns:
        What to publish, and the beginning of the stream.

    Raises:
        LogError: It could not be written.
    """
    header: SnapshotHeader | None = None
    digest, waiting, pieces, nbytes = hashlib.sha256(), bytearray(), 0, 0

    async def write(piece: bytes) -> None:
        nonlocal pieces, nbytes
        await patience.insist(partial(log.save_piece, name, pieces, piece))
        digest.update(piece)
        pieces, nbytes = pieces + 1, nbytes + len(piece)

    async for chunk in chunks:
        if header is None:
            header = read_header(chunk)
        waiting += len(chunk).to_bytes(LENGTH_BYTES, "big") + chunk
        while len(waiting) >= PIECE_BYTES_MAX:
            await write(bytes(waiting[:PIECE_BYTES_MAX]))
            del waiting[:PIECE_BYTES_MAX]
    if waiting:
        await write(bytes(waiting))
    assert header is not None, "a stream begins with its header"
    position = place_of({fact: header.fact(fact) for fact in header.facts}).position
    return SnapshotPlace(name, position, pieces, nbytes, digest.digest()), header


async def load(
    log: SharedLog, place: SnapshotPlace, installer: SnapshotInstaller, patience: Patience
) -> bool:
    """Write a snapshot beside the state database, complete and durable.

    Returns:
        False if it was removed meanwhile, as a newer one counts.

    Raises:
        LogError: It could not be read.
        ArchiveDamaged: It is not what was written.
        StorageError: This machine's disk is full, or failed.
    """
    digest, waiting = hashlib.sha256(), bytearray()
    try:
        for number in range(place.pieces):
            piece = await patience.insist(partial(log.load_piece, place.name, number))
            if piece is None:
                await installer.abort()
                return False
            digest.update(piece)
            waiting += piece
            for chunk in _whole_chunks(waiting):
                await installer.write(chunk)
        if digest.digest() != place.sha256 or waiting:
            raise ArchiveDamaged(
                f"snapshot {place.name} in the shared log is not what was written: its checksum "
                "differs"
            )
        await installer.finish()
    except BaseException:
        await installer.abort()
        raise
    return True


def applied_index(header: SnapshotHeader | None) -> int:
    """Return the applied index of a snapshot whose header has been read."""
    assert header is not None
    return int(header.fact("applied_index"))


def _whole_chunks(waiting: bytearray) -> list[bytes]:
    """Take the chunks that are complete out of what has come."""
    chunks, begin = [], 0
    while (start := begin + LENGTH_BYTES) <= len(waiting):
        end = start + int.from_bytes(waiting[begin:start], "big")
        if end > len(waiting):
            break
        chunks.append(bytes(waiting[start:end]))
        begin = end
    del waiting[:begin]
    return chunks
