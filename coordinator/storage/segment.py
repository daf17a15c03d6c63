"""One segment file of the log: its header, its name and its layout.

A segment is filled with zeros when it is created, so that a later fdatasync has no metadata to
write. The first sector holds only the header; records follow, and the rest is zero.

Log positions count bytes across all segments, from 0 on; a segment covers the positions [base, base
+ size).
"""

import struct
from collections.abc import Callable
from typing import Final, NamedTuple

import google_crc32c

from coordinator.storage.files import Files, write_all
from coordinator.storage.record import SECTOR_BYTES

FORMAT: Final = 1
"""Version of the log format; a segment with another one is refused."""

MAGIC: Final = b"COORDLOG"
LOG_ID_BYTES: Final = 16
SUFFIX: Final = ".log"
RECORDS_START: Final = SECTOR_BYTES
"""File offset of the first record."""

Pause = Callable[[int], None]
"""Called between two pieces of a new file, with the bytes written so far; it may sleep."""

_PIECE_BYTES: Final = 1 << 20
"""Bytes of a new file that are synced together."""
_ZEROS: Final = bytes(64 << 10)
"""One write to a new file. Linux caches a file in units as large as the writes that filled it, and
a small record takes longer to write and sync within a large unit."""
_FIELDS: Final = struct.Struct("<II16sQQQQQ")


class SegmentHeader(NamedTuple):
    """The header in the first sector of a segment."""

    log_id: bytes
    """16 random bytes, the same in all segments of a log."""
    sequence: int
    """Number of the segment, counted from 1 without gaps."""
    base: int
    """Log position of the first byte of the file."""
    size: int
    """The size of the file in bytes."""
    previous_end: int
    """Log position at which the last record before this segment ended."""
    epoch: int
    """Epoch of the log when the segment was started."""

    def encode(self) -> bytes:
        """Return the bytes for the start of the file."""
        fields = _FIELDS.pack(FORMAT, 0, *self)
        return MAGIC + int(google_crc32c.value(fields)).to_bytes(4, "little") + fields


HEADER_BYTES: Final = len(MAGIC) + 4 + _FIELDS.size


def format_of(image: bytes) -> int:
    """Return the format version of a segment, or 0 if its header is not intact.

    Every later format keeps the layout of the header.
    """
    start = len(MAGIC) + 4
    fields = image[start:HEADER_BYTES]
    if image[: len(MAGIC)] != MAGIC or len(fields) != _FIELDS.size:
        return 0
    if google_crc32c.value(fields) != int.from_bytes(image[len(MAGIC) : start], "little"):
        return 0
    return int.from_bytes(fields[:4], "little")


def decode_header(image: bytes) -> SegmentHeader | None:
    """Return the header at the start of a segment, or None if there is no intact one."""
    if format_of(image) != FORMAT:
        return None
    _, _, *rest = _FIELDS.unpack_from(image, len(MAGIC) + 4)
    return SegmentHeader(*rest)


def segment_name(sequence: int) -> str:
    """Return the file name of a segment; names sort like sequence numbers."""
    return f"{sequence:016x}{SUFFIX}"


def segment_sequence(name: str) -> int | None:
    """Return the sequence number in a file name, or None if it is not a segment's name."""
    stem = name.removesuffix(SUFFIX)
    if len(stem) != 16 or stem == name or stem.strip("0123456789abcdef"):
        return None
    return int(stem, 16)


def create_zeroed(files: Files, path: str, size: int, pause: Pause | None = None) -> int:
    """Create a file of `size` zeros, durably, and return its descriptor.

    The file is written and synced in pieces, so that a concurrent sync of the log never waits for
    more than one piece. It is removed if that fails.

    Raises:
        OSError: A write or a sync failed.
    """
    fd = files.create(path)
    try:
        for start in range(0, size, _PIECE_BYTES):
            if start and pause is not None:
                pause(start)
            for offset in range(start, min(start + _PIECE_BYTES, size), len(_ZEROS)):
                write_all(files, fd, _ZEROS[: size - offset], offset)
            files.sync_data(fd)
        files.sync(fd)
    except Exception:  # Of the disk, or of `pause`.
        files.close(fd)
        files.unlink(path)
        raise
    return fd
