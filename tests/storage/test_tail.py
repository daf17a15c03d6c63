"""Distinguishing a torn write from an altered disk."""

import errno

import pytest

from coordinator.storage import record, segment
from coordinator.storage.errors import DiskFull, LogDamaged
from coordinator.storage.record import LogBatch
from coordinator.storage.recovery import LogContents, recover
from coordinator.storage.segments import open_segments
from coordinator.storage.tail import used_length
from coordinator.storage.term_ranges import span_of
from coordinator.wire.raft import Entry, HardState
from tests.storage.logs import MemoryLogBench
from tests.storage.memory import MemoryFiles

SEGMENT_BYTES = 4096
VALUES = (b"short", bytes(1500), b"\0" * 700 + b"\x01" + b"\0" * 700, b"x" * 900)
"""Of the kinds that matter: small, nothing but zeros, nearly so, ordinary."""


def log_of(values: list[bytes]) -> MemoryFiles:
    """Return a disk with a log of one record per value, and of a vote."""
    bench = MemoryLogBench()
    bench.open(segment_bytes=SEGMENT_BYTES, first_segment_bytes=SEGMENT_BYTES)
    for index, value in enumerate(values, 1):
        bench.write(LogBatch(entries=[Entry(1, index, data=value)], hard_state=HardState(1, 1, 0)))
    bench.log.close()
    return bench.files


def read(files: MemoryFiles) -> LogContents:
    recovered = recover(files, "log")
    assert recovered is not None
    return recovered.contents


def last_segment(files: MemoryFiles) -> str:
    return "log/" + [name for name in files.names("log") if name.endswith(segment.SUFFIX)][-1]


def assert_damage_reported(
    files: MemoryFiles, path: str, offset: int, mask: int, count: int
) -> None:
    """Alter bits of one byte: the log is refused, or nothing is missing and the place is named."""
    files.flip(path, offset, mask)
    try:
        contents = read(files)
    except LogDamaged as error:
        reported_path = error.path
    else:
        assert contents.last_index == count
        reported_path = contents.strays[0].removesuffix(f" at offset {offset}")
    assert reported_path == path
    files.flip(path, offset, mask)


def test_trailing_zeros_are_skipped():
    """Wherever the last used byte is, all zeros after it are skipped, and none before it."""
    block = 65_536
    for size in (0, 1, block - 1, block, block + 1, 2 * block, 2 * block + 5):
        assert used_length(bytes(size)) == 0
        for used in {at for at in (1, block - 1, block, block + 1, size) if 0 < at <= size}:
            image = bytes(used - 1) + b"\x01" + bytes(size - used)
            assert used_length(image) == used


@pytest.mark.medium
@pytest.mark.parametrize("last", VALUES, ids=["short", "zeros", "nearly", "full"])
def test_every_altered_byte_of_the_log_is_detected(last: bytes):
    """Any altered byte of a log is detected, used or not, in any segment."""
    files = log_of([b"first", b"y" * 3000, b"z" * 700, last])
    names = [name for name in files.names("log") if name.endswith(segment.SUFFIX)]
    assert len(names) > 1
    for name in names:
        used = len(files.content(f"log/{name}").rstrip(b"\0"))
        for offset in [*range(used + 40), *range(used + 40, SEGMENT_BYTES, 61)]:
            mask = 0xFF if offset % 5 == 0 else 1 << offset % 8
            assert_damage_reported(files, f"log/{name}", offset, mask, 4)
    assert read(files).strays == []


@pytest.mark.medium
def test_every_altered_bit_of_the_last_header_is_detected():
    """A wrong bit in the header of the last record is damage, also where two sectors share it."""
    for size in range(400, 440):
        files = log_of([b"x" * size])
        start = len(files.content(last_segment(files)).rstrip(b"\0"))
        files = log_of([b"x" * size, b"acknowledged"])
        path = last_segment(files)
        for offset in range(start, start + record.HEADER_BYTES):
            for bit in range(8):
                files.flip(path, offset, 1 << bit)
                with pytest.raises(LogDamaged):
                    read(files)
                files.flip(path, offset, 1 << bit)


@pytest.mark.parametrize("value", VALUES, ids=["short", "zeros", "nearly", "full"])
def test_any_subset_of_a_records_sectors_is_a_torn_write(value: bytes):
    """An interrupted write may leave any of a record's sectors; the log opens without that
    record."""
    for size in range(440, 474, 3):
        files = log_of([b"x" * size])
        path = last_segment(files)
        before = files.content(path)
        start = len(before.rstrip(b"\0"))
        files = log_of([b"x" * size, value])
        after = files.content(path)
        end = len(after.rstrip(b"\0"))
        sectors = range(start // 512, (end - 1) // 512 + 1)
        for written in range((1 << len(sectors)) - 1):
            image = bytearray(before)
            for bit, sector in enumerate(sectors):
                if written >> bit & 1:
                    place = slice(sector * 512, sector * 512 + 512)
                    image[place] = after[place]
            files.put(path, bytes(image))
            contents = read(files)
            assert (contents.last_index, contents.strays) == (1, [])


def test_other_content_behind_the_last_record_is_damage():
    """Bytes after the last record that no write could have left may have been a record, so the log
    is refused."""
    files = log_of([b"first"])
    path = last_segment(files)
    image = files.content(path)
    end = len(image.rstrip(b"\0"))
    garbage = record.MAGIC + b"garbage" * 50
    files.put(path, image[:end] + garbage + image[end + len(garbage) :])
    with pytest.raises(LogDamaged, match="altered"):
        read(files)


def test_half_a_record_on_a_full_disk_leaves_no_trace():
    """The part of a long record that a full disk accepted is gone once a shorter record replaces
    it."""

    class FullDisk(MemoryFiles):
        def write(self, fd: int, data: bytes, offset: int) -> int:
            written = super().write(fd, data[:600], offset)
            if written < len(data):
                self.fail("write", errno.ENOSPC)
            return written

    files = MemoryFiles()
    log, _ = open_segments(files, "log", segment_bytes=SEGMENT_BYTES, random_bytes=bytes)
    files.__class__ = FullDisk
    long, short = (LogBatch(entries=[Entry(1, 1, data=b"x" * size)]) for size in (1500, 10))
    with pytest.raises(DiskFull):
        log.append([record.encode_batch(long)], [span_of(long)])
    files.__class__ = MemoryFiles
    log.append([record.encode_batch(short)], [span_of(short)])
    contents = read(files)
    assert (contents.entries, contents.torn_bytes) == (short.entries, 0)
