"""One record of the log: the bytes of one synced batch.

This module does no I/O. A record is

    magic     4 bytes
    checksum  4        CRC-32C of the next four fields
    length    4        bytes of the body
    body sum  4        CRC-32C of the body
    epoch     8        counts the openings of the log; never decreases along the log
    previous  8        log position at which the previous synced batch ended
    body      length   MessagePack array of `StoredBatch`, then one closing byte

A body with long runs of zeros is stored masked: its first byte is `MASKED`, and everything between
that and the closing byte is XORed with a pad derived from the salt.

All integers are little-endian. Both checksums start from a salt that differs from log to log and
from segment to segment, so that neither a stray segment nor bytes chosen by a client inside a value
can pass for a record.

Invariants: a record is written only after the previous one is durable. So at most the last record
of a log can be torn, and a valid header proves that everything before its `previous` was durable.
Unwritten space is zero, and a record never fills a sector with zeros: such a sector was not
written.
"""

import hashlib
import struct
from functools import reduce
from typing import Final, NamedTuple

import google_crc32c
import msgspec

from coordinator.wire.raft import Entry, HardState, SnapshotMetadata

MAGIC: Final = b"\xc1LOG"
"""Starts with the one byte that MessagePack never uses."""

CLOSING: Final = b"\xa5"
"""The last byte of every body. Unwritten space is zero, so a body without it is incomplete."""

SECTOR_BYTES: Final = 512
"""The unit that a disk writes atomically."""

MASKED: Final = 0xC1
"""First byte of a masked body; MessagePack never begins with it."""

_ZEROS: Final = bytes(SECTOR_BYTES // 2)
"""Any sector with at most one nonzero byte contains this run of zeros."""
_PAD_BYTES: Final = 4093

_FIELDS: Final = struct.Struct("<IIQQ")
_CHECKSUM: Final = struct.Struct("<I")
_ARRAY_32: Final = struct.Struct(">BI")  # MessagePack's array header: 0xDD, and the item count.

HEADER_BYTES: Final = len(MAGIC) + _CHECKSUM.size + _FIELDS.size
BODY_OVERHEAD_BYTES: Final = _ARRAY_32.size + len(CLOSING)


class CutMark(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Records that all entries up to an index have been dropped from the log.

    It repeats the state whose only copy may have been in the dropped segments.
    """

    index: int
    """Last dropped index."""
    term: int
    """Term of the entry at `index`."""
    first_segment: int
    """Sequence number of the oldest segment that is still needed."""
    hard_state: HardState
    """The hard state at the time of the cut."""


class LogBatch(msgspec.Struct, array_like=True, gc=False):
    """The log writes of one turn, which become durable atomically.

    Replayed in the order of the fields.
    """

    install: SnapshotMetadata | None = None
    """Resets the log: it continues after this snapshot, and all its entries are discarded."""
    entries: list[Entry] = []
    """Consecutive entries. They may start below the end of the log, and then replace its suffix."""
    hard_state: HardState | None = None


class StoredBatch(LogBatch, array_like=True, gc=False):
    """A batch as it is stored, with the log's own bookkeeping."""

    cut: CutMark | None = None


class RecordHeader(NamedTuple):
    """The checked header of a record."""

    length: int
    body_sum: int
    epoch: int
    previous_end: int


_encoder: Final = msgspec.msgpack.Encoder()
_decoder: Final = msgspec.msgpack.Decoder(list[StoredBatch])

encode_batch: Final = _encoder.encode
"""Encodes a `LogBatch` or `StoredBatch` as a piece for `build_record`."""


def salt_of(log_id: bytes, sequence: int) -> int:
    """Return the start value of all checksums in one segment."""
    return int(google_crc32c.extend(0, log_id + sequence.to_bytes(8, "little")))


def build_record(pieces: list[bytes], salt: int, epoch: int, previous_end: int) -> bytes:
    """Return the record that holds the given encoded batches, in order."""
    body = [_ARRAY_32.pack(0xDD, len(pieces)), *pieces, CLOSING]
    record = _with_header(body, salt, epoch, previous_end)
    if len(record) - HEADER_BYTES < SECTOR_BYTES or record.find(_ZEROS, HEADER_BYTES) < 0:
        return record
    body = [bytes((MASKED,)), _masked(record[HEADER_BYTES + 1 : -1], salt), CLOSING]
    return _with_header(body, salt, epoch, previous_end)


def _with_header(body: list[bytes], salt: int, epoch: int, previous_end: int) -> bytes:
    """Join a header and the parts of a body, which are copied only once."""
    extend = google_crc32c.extend
    fields = _FIELDS.pack(sum(map(len, body)), reduce(extend, body, salt), epoch, previous_end)
    return b"".join((MAGIC, _CHECKSUM.pack(extend(salt, fields)), fields, *body))


def _masked(data: bytes, salt: int) -> bytes:
    """XOR data with the pad of a salt; doing it twice restores the data."""
    pad = hashlib.shake_128(salt.to_bytes(4, "little")).digest(_PAD_BYTES)
    pad = (pad * (len(data) // _PAD_BYTES + 1))[: len(data)]
    mixed = int.from_bytes(data, "little") ^ int.from_bytes(pad, "little")
    return mixed.to_bytes(len(data), "little")


def record_bytes(pieces_bytes: int) -> int:
    """Return the size of a record whose encoded batches add up to `pieces_bytes`."""
    return HEADER_BYTES + BODY_OVERHEAD_BYTES + pieces_bytes


def read_header(image: bytes, offset: int, salt: int) -> RecordHeader | None:
    """Return the record header at `offset`, or None if there is no intact one."""
    start = offset + len(MAGIC)
    if image[offset:start] != MAGIC or len(image) < offset + HEADER_BYTES:
        return None
    fields = image[start + _CHECKSUM.size : offset + HEADER_BYTES]
    if google_crc32c.extend(salt, fields) != _CHECKSUM.unpack_from(image, start)[0]:
        return None
    return RecordHeader(*_FIELDS.unpack(fields))


def find_header(image: bytes, offset: int, salt: int, epoch: int) -> int:
    """Return the offset of the first intact header from `offset` on, or -1.

    Headers of an epoch before `epoch` are leftovers and do not count.
    """
    at = image.find(MAGIC, offset)
    while at >= 0:
        header = read_header(image, at, salt)
        if header is not None and header.epoch >= epoch:
            return at
        at = image.find(MAGIC, at + 1)
    return -1


def read_body(image: bytes, offset: int, header: RecordHeader, salt: int) -> bytes | None:
    """Return the body of the record at `offset`, or None if it is not intact."""
    start = offset + HEADER_BYTES
    body = image[start : start + header.length]
    if len(body) != header.length or google_crc32c.extend(salt, body) != header.body_sum:
        return None
    if body and body[0] == MASKED:
        return b"".join((b"\xdd", _masked(body[1:-1], salt), CLOSING))
    return body


def decode_body(body: bytes) -> list[StoredBatch]:
    """Return the batches in an intact body.

    Raises:
        msgspec.DecodeError: The body was not written by `build_record`.
    """
    return _decoder.decode(memoryview(body)[: -len(CLOSING)])
