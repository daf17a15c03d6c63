"""The byte format of records and segments."""

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.storage import record, segment
from coordinator.storage.record import CutMark, LogBatch, StoredBatch
from coordinator.storage.segment import SegmentHeader
from coordinator.wire.raft import ConfState, Entry, EntryType, HardState, SnapshotMetadata
from tests.storage.memory import MemoryFiles

numbers = st.integers(0, (1 << 63) - 1)
entry = st.builds(Entry, numbers, numbers, st.sampled_from(EntryType), st.binary(max_size=50))
hard_state = st.builds(HardState, numbers, numbers, numbers)
members = st.lists(numbers, max_size=3).map(tuple)
conf_state = st.builds(ConfState, members, members, members, members, st.booleans())
stored = st.builds(
    StoredBatch,
    st.none() | st.builds(SnapshotMetadata, conf_state, numbers, numbers),
    st.lists(entry, max_size=4),
    st.none() | hard_state,
    st.none() | st.builds(CutMark, numbers, numbers, numbers, hard_state),
)


@pytest.mark.medium
@given(st.lists(stored, max_size=4), numbers, numbers, st.integers(0, (1 << 32) - 1))
def test_record_round_trip(batches: list[StoredBatch], epoch: int, previous: int, salt: int):
    """Every batch is decoded from its record, at any offset in a file."""
    pieces = [record.encode_batch(each) for each in batches]
    data = record.build_record(pieces, salt, epoch, previous)
    assert len(data) == record.record_bytes(sum(map(len, pieces)))
    image = b"\0" * 7 + data + b"\0" * 9
    assert record.find_header(image, 0, salt, epoch) == 7
    header = record.read_header(image, 7, salt)
    assert header is not None
    assert (header.epoch, header.previous_end) == (epoch, previous)
    body = record.read_body(image, 7, header, salt)
    assert body is not None
    assert record.decode_body(body) == batches
    assert record.read_header(image, 7, salt ^ 1) is None
    assert record.find_header(image, 8, salt, epoch) == -1
    assert record.find_header(image, 0, salt, epoch + 1) == -1


def test_batch_without_cut_reads_as_stored_batch():
    """What callers submit is read back with the log's own fields empty."""
    piece = record.encode_batch(LogBatch(entries=[Entry(1, 1)]))
    body = record.build_record([piece], 0, 1, 2)[record.HEADER_BYTES :]
    assert record.decode_body(body) == [StoredBatch(entries=[Entry(1, 1)])]


@pytest.mark.medium
@given(st.lists(st.sampled_from([b"\0" * 300, b"\0" * 511, b"\1", b"x" * 40]), max_size=40))
def test_no_sector_of_a_record_is_nearly_zero(parts: list[bytes]):
    """Whatever a value holds, each sector of its record has several bytes that are not zero."""
    piece = record.encode_batch(LogBatch(entries=[Entry(1, 1, data=b"".join(parts))]))
    made = record.build_record([piece], 5, 1, 2)
    assert len(made) == record.record_bytes(len(piece))
    sectors = [made[at : at + 512] for at in range(len(made) - 511)]
    assert all(512 - sector.count(0) > 1 for sector in sectors)
    header = record.read_header(made, 0, 5)
    assert header is not None
    body = record.read_body(made, 0, header, 5)
    assert body is not None
    assert record.decode_body(body)[0].entries[0].data == b"".join(parts)


def test_segment_header_round_trip():
    """A segment header round-trips, and one with a wrong bit is rejected."""
    header = SegmentHeader(b"i" * 16, 3, 4096, 8192, 4000, 2)
    image = header.encode() + bytes(100)
    assert segment.decode_header(image) == header
    assert len(header.encode()) == segment.HEADER_BYTES <= segment.RECORDS_START
    for offset in range(segment.HEADER_BYTES):
        altered = bytearray(image)
        altered[offset] ^= 4
        assert segment.decode_header(bytes(altered)) is None
    assert segment.decode_header(b"") is None


@pytest.mark.parametrize("sequence", [1, 15, 16, 1 << 40])
def test_segment_names_sort_by_number(sequence: int):
    """A file name contains its segment's number, and names sort like the numbers."""
    name = segment.segment_name(sequence)
    assert segment.segment_sequence(name) == sequence
    assert name < segment.segment_name(sequence + 1)


@pytest.mark.parametrize(
    "name", ["spare", "identity", "1.log", "000000000000000g.log", "0000000000000001.tmp"]
)
def test_other_files_are_not_segments(name: str):
    """Nothing else in the folder is taken for a segment."""
    assert segment.segment_sequence(name) is None


def test_failed_creation_leaves_nothing():
    """A segment that could not be filled to its end is removed."""
    files = MemoryFiles()
    files.capacity_bytes = 3 << 20
    with pytest.raises(OSError, match="full"):
        segment.create_zeroed(files, "log/x", 5 << 20)
    assert files.names("log") == []
    fd = segment.create_zeroed(files, "log/x", (2 << 20) + 5)
    assert files.size(fd) == (2 << 20) + 5
    files.crash()
    assert files.names("log") == []


def test_a_large_batch_is_copied_once_into_its_record() -> None:
    piece = b"x" * 1_000_000
    tracemalloc.start()
    try:
        record.build_record([piece], 5, 1, 2)
        assert tracemalloc.get_traced_memory()[1] < 1.5 * len(piece)
    finally:
        tracemalloc.stop()


def test_a_run_of_zeros_across_two_batches_is_masked() -> None:
    zeros = bytes(record.SECTOR_BYTES // 4)
    made = record.build_record([b"x" * 500 + zeros, zeros + b"x"], 5, 1, 2)
    assert made[record.HEADER_BYTES] == record.MASKED
