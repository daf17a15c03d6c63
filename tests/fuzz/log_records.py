"""Recovery of a log segment. An input is a mode, and the content of the segment.

In even modes the content is the raw bytes after the segment's header. In odd modes it is encoded
batches, separated by `SEPARATOR`, which get valid checksums, since a fuzzer rarely hits one.
"""

import contextlib
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import google_crc32c

from coordinator.storage import record, segment
from coordinator.storage.errors import LogDamaged
from coordinator.storage.record import CutMark, StoredBatch
from coordinator.storage.recovery import recover
from coordinator.wire.raft import Entry, HardState, SnapshotMetadata
from tests.fuzz import Parse

SEPARATOR = b"|"
LOG_ID = bytes(range(segment.LOG_ID_BYTES))
SALT = record.salt_of(LOG_ID, 1)


class _OneSegment:
    """A directory in memory with one segment."""

    def __init__(self, records: bytes) -> None:
        size = segment.RECORDS_START + len(records) + 2 * record.SECTOR_BYTES
        header = segment.SegmentHeader(LOG_ID, 1, 0, size, segment.RECORDS_START, 1).encode()
        self._image = (header.ljust(segment.RECORDS_START, b"\0") + records).ljust(size, b"\0")

    def names(self, directory: str) -> list[str]:
        return [segment.segment_name(1)]

    def open(self, path: str) -> int:
        return 0

    def size(self, fd: int) -> int:
        return len(self._image)

    def read(self, fd: int, size: int, offset: int) -> bytes:
        return self._image[offset : offset + size]

    def close(self, fd: int) -> None:
        """Release nothing."""


def _records(batches: bytes) -> bytes:
    records = b""
    for batch in batches.split(SEPARATOR):
        records += record.build_record([batch], SALT, 1, segment.RECORDS_START + len(records))
    return records


_BATCHES = [
    StoredBatch(entries=[Entry(1, 1, data=b"a"), Entry(1, 2)], hard_state=HardState(1, 1, 1)),
    StoredBatch(entries=[Entry(2, 2, data=b"b"), Entry(2, 3)]),
    StoredBatch(cut=CutMark(2, 2, 1, HardState(2, 1, 2))),
    StoredBatch(install=SnapshotMetadata(index=9, term=3), entries=[Entry(3, 10)]),
    StoredBatch(entries=[Entry(3, 11, data=bytes(600))]),
]
_JOINED = [SEPARATOR.join(map(record.encode_batch, _BATCHES[:count])) for count in (1, 4, 5)]
SEEDS = [
    *(b"\1" + batches for batches in _JOINED),
    *(b"\0" + _records(batches) for batches in _JOINED),
    b"\0" + _records(_JOINED[-1])[:-300],  # A torn write.
]
_NO_BODY = struct.pack("<IIQQ", 0, SALT, 1, segment.RECORDS_START)
FAULTS = {
    "an intact record with an empty body": b"\0"
    + record.MAGIC
    + struct.pack("<I", google_crc32c.extend(SALT, _NO_BODY))
    + _NO_BODY,
    "a batch with a wrong index in its middle": b"\1"
    + record.encode_batch(StoredBatch(entries=[Entry(1, 1), Entry(1, 7), Entry(1, 3)])),
    "a batch with a deeply nested unknown field": b"\1\x95\xc0\x90\xc0\xc0" + b"\x91" * 5000,
}


def parse(data: bytes) -> bool:
    """Recovery reports damage, or returns entries without gaps."""
    files: Any = _OneSegment(_records(data[1:]) if sum(data[:1]) % 2 else data[1:])
    try:
        log = recover(files, "log")
    except LogDamaged:
        return False
    assert log is not None
    contents = log.contents
    indexes = [entry.index for entry in contents.entries]
    assert indexes == list(range(contents.boundary_index + 1, contents.last_index + 1))
    return True


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    yield parse
