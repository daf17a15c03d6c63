"""Classify the bytes after the last intact record of a log: a torn write, or damage.

A record's space is zero before it is written, nothing else is written until it is durable, and a
disk writes whole sectors, or at worst a prefix of one. So after a crash, each sector of a record is
either correct or zero. Anything else was altered.

This module does no I/O.
"""

from enum import Enum

from coordinator.storage.record import CLOSING, HEADER_BYTES, MAGIC, SECTOR_BYTES, RecordHeader

_ZEROS = bytes(65_536)


class Tail(Enum):
    """What follows the last intact record, if it is not only zeros."""

    TORN = "torn"
    """A record that was being written when the machine stopped: it was never acknowledged."""
    STRAY = "stray"
    """Nonzero bytes in space that never held a record: nothing is lost, but the disk has altered
    data."""
    ALTERED = "altered"
    """A damaged record that may have been acknowledged."""


def classify_tail(image: bytes, offset: int, used: int, header: RecordHeader | None) -> Tail:
    """Classify the bytes after the last intact record of a segment.

    Args:
        image: The whole segment.
        offset: The end of the last intact record.
        used: The end of the last nonzero byte, which is beyond `offset`.
        header: The intact header at `offset`, if there is one; its body is not intact.
    """
    if header is not None:
        return Tail.TORN if is_torn(image, offset, header) else Tail.ALTERED
    if used - offset <= HEADER_BYTES:
        # No byte of a body is there, so this was never a complete record.
        return Tail.TORN if _begins_record(image, offset, used) else Tail.STRAY
    border = _next_sector(offset)
    if is_lone_byte(image, offset, used):
        return Tail.STRAY
    if not any(image[offset:border]):
        return Tail.TORN
    is_cut_header = border < offset + HEADER_BYTES and _begins_record(image, offset, border)
    if is_cut_header and not any(image[border : border + SECTOR_BYTES]):
        return Tail.TORN
    return Tail.ALTERED


def is_torn(image: bytes, offset: int, header: RecordHeader) -> bool:
    """Whether a body with a wrong checksum was only partly written, rather than altered later."""
    start = offset + HEADER_BYTES
    end = start + header.length
    if image[end - 1 : end] != CLOSING:
        # An unwritten byte can only be zero.
        return image[end - 1 : end] == b"\0"
    while start < end:
        border = min(end, _next_sector(start))
        if not any(image[start:border]):
            return True
        start = border
    return False


def used_length(image: bytes) -> int:
    """Return the length of a segment without its trailing zeros, which may be 64 MiB."""
    end = len(image)
    while image.endswith(_ZEROS, 0, end):
        end -= len(_ZEROS)
    begin = max(0, end - len(_ZEROS))
    return begin + len(image[begin:end].rstrip(b"\0"))


def is_lone_byte(image: bytes, offset: int, used: int) -> bool:
    """Whether there is only one nonzero byte from `offset` on, and it is not a closing byte."""
    return not image[offset : used - 1].strip(b"\0") and image[used - 1 : used] != CLOSING


def _next_sector(offset: int) -> int:
    return offset - offset % SECTOR_BYTES + SECTOR_BYTES


def _begins_record(image: bytes, offset: int, end: int) -> bool:
    """Whether the bytes from `offset` to `end` can be the start of a record."""
    written = image[offset : min(end, offset + len(MAGIC))]
    return written == MAGIC[: len(written)]
