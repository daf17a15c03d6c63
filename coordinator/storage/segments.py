"""The segmented log: append records, start new segments, and drop old ones.

Methods block, and are for one thread at a time. `wal.py` runs them in a thread, and the simulator
step by step. Only the indexes and terms of a batch matter here, not the content of its entries.

Invariants: a record never spans two segments, and is written only after the previous one is
durable. An operation that raises DiskFull leaves the log unchanged; after any other failure the log
must not be used again.
"""

import os
import threading
from collections.abc import Callable
from typing import Final

from coordinator.storage import record, segment
from coordinator.storage.errors import LogDamaged, StorageFailed
from coordinator.storage.files import Files, discard, os_errors, translate, write_all
from coordinator.storage.record import CutMark, LogBatch, StoredBatch
from coordinator.storage.recovery import (
    LogContents,
    RecoveredLog,
    SegmentSpan,
    limit_spans,
    recover,
)
from coordinator.storage.term_ranges import BatchSpan, TermRanges, span_of

SEGMENT_BYTES: Final = 64 << 20
FIRST_SEGMENT_BYTES: Final = 4 << 20

_SPARE: Final = "spare"
_TEMPORARY: Final = "new-segment.tmp"


class SegmentedLog:
    """An open log on a disk; get one from `open_segments`. See the module for its invariants."""

    def __init__(
        self, files: Files, directory: str, state: RecoveredLog, segment_bytes: int
    ) -> None:
        self._files = files
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._spans = state.spans
        self._log_id = state.log_id
        self._epoch = state.epoch + 1
        self._end = state.end
        self._offset = state.offset
        self._partial_write_end = 0
        self._hard_state = state.contents.hard_state
        self._terms = _terms_of(state.contents)
        self._salt = record.salt_of(state.log_id, state.spans[-1].sequence)
        self._fd = files.open(state.spans[-1].path)
        self._spare_lock = threading.Lock()
        self._is_spare_awaited = False
        self._spare_fd: int | None = None
        self._dropped: list[str] = []

    @property
    def room_bytes(self) -> int:
        """Free bytes in the current segment."""
        return self._spans[-1].size - self._offset

    @property
    def has_spare(self) -> bool:
        """Whether the next segment, the spare, is prepared."""
        return self._spare_fd is not None

    @property
    def has_dropped(self) -> bool:
        """Whether dropped segments wait for `remove_dropped`."""
        return bool(self._dropped)

    @property
    def needed_files(self) -> list[tuple[SegmentSpan, int | None]]:
        """The segments that a restart needs, with the descriptor of the open one."""
        *older, current = self._spans
        return [(current, self._fd), *((span, None) for span in older)]

    def fits(self, pieces_bytes: int) -> bool:
        """Whether a record with this many bytes of batches fits without allocating disk space."""
        size = record.record_bytes(pieces_bytes)
        if size <= self.room_bytes:
            return True
        return self.has_spare and size <= self._segment_bytes - segment.RECORDS_START

    def append(self, pieces: list[bytes], spans: list[BatchSpan], cut_index: int = -1) -> None:
        """Write one record of encoded batches and make it durable.

        Args:
            pieces: The batches, from `record.encode_batch`.
            spans: Their spans, in the same order.
            cut_index: Also drop whole segments up to this index; -1 for none. Their files are
                removed by `remove_dropped`. Not allowed together with a batch that resets the log.

        Raises:
            DiskFull: There is no room; the log is unchanged.
            StorageFailed: The disk failed. The log must not be used again.
            ValueError: The entries do not continue the log; nothing was written.
        """
        self._terms.check(spans)
        mark = self._plan_cut(cut_index, spans) if cut_index >= 0 else None
        if mark is not None:
            pieces = [*pieces, record.encode_batch(StoredBatch(cut=mark))]
        if not pieces:
            return
        size = record.record_bytes(sum(map(len, pieces)))
        if size > self.room_bytes:
            self._begin_segment(size)
        self._write(pieces, size)
        for span in spans:
            self._track(span)
        if mark is not None:
            self._drop(mark)

    def extend(self, batch: LogBatch) -> bool:
        """Fast path of `append` for a batch that only adds entries in the log's last term.

        Returns:
            Whether the batch is durable. If it is another kind of batch, or does not fit into the
            current segment, nothing has happened, and `append` must write it.

        Raises:
            DiskFull: There is no room; the log is unchanged.
            StorageFailed: The disk failed. The log must not be used again.
        """
        entries, terms = batch.entries, self._terms
        if not entries or batch.install is not None or not terms.is_continued_by(entries):
            return False
        piece = record.encode_batch(batch)
        size = record.record_bytes(len(piece))
        if size > self.room_bytes:
            return False
        self._write([piece], size)
        self._spans[-1].last_index = terms.last_index = entries[-1].index
        if batch.hard_state is not None:
            self._hard_state = batch.hard_state
        return True

    def _write(self, pieces: list[bytes], size: int) -> None:
        """Write and sync one record of `size` bytes, which must fit into the current segment."""
        span, start = self._spans[-1], self._offset
        data = record.build_record(pieces, self._salt, self._epoch, self._end)
        if self._partial_write_end:
            # Overwrite the remains of a longer record that a full disk cut short.
            data += bytes(max(0, self._partial_write_end - start - size))
        try:
            write_all(self._files, self._fd, data, start)
        except OSError as error:
            self._partial_write_end = max(self._partial_write_end, start + len(data))
            raise translate(error, f"writing to {span.path}") from error
        self._sync(self._fd, span.path)
        self._offset = start + size
        self._partial_write_end = 0
        self._end = span.base + start + size

    def _track(self, span: BatchSpan) -> None:
        if span.reset_index >= 0:
            limit_spans(self._spans, span.reset_index)
        if span.ranges:
            if span.first_index <= self._terms.last_index:
                limit_spans(self._spans, span.first_index - 1)
            self._spans[-1].last_index = span.last_index
        self._terms.add(span)
        if span.hard_state is not None:
            self._hard_state = span.hard_state

    def _sync(self, fd: int, path: str) -> None:
        """Make a file durable; every failure is final, even a full disk."""
        try:
            self._files.sync_data(fd)
        except OSError as error:
            raise StorageFailed(f"syncing {path} failed: {error}") from error

    # Starting a segment.

    def is_spare_ahead(self, prepared_bytes: int) -> bool:
        """Whether the preparation of the next segment can pause; another thread may call this.

        The spare has to grow twice as fast as the current segment fills. So a full disk is
        detected while at least half a segment is left as the reserve.
        """
        has_room = self.room_bytes + prepared_bytes // 2 > self._segment_bytes
        return has_room and not self._is_spare_awaited

    def prepare_spare(self, pause: segment.Pause | None = None) -> None:
        """Prepare the next segment unless it is ready; another thread may call this.

        Raises:
            DiskFull: The disk is full; nothing is left behind.
            StorageFailed: The disk failed.
        """
        with self._spare_lock:
            if self._spare_fd is None:
                self._spare_fd = self._create(self._segment_bytes, _SPARE, pause)

    def _create(self, size: int, name: str, pause: segment.Pause | None = None) -> int:
        """Create a zeroed file under a temporary name, and rename it to `name`, durably."""
        files = self._files
        temporary = f"{self._directory}/{name}.tmp"
        with os_errors("preparing a log segment"):
            discard(files, temporary)
            fd = segment.create_zeroed(files, temporary, size, pause)
            try:
                files.rename(temporary, f"{self._directory}/{name}")
                files.sync_directory(self._directory)
            except OSError:
                files.close(fd)
                raise
        return fd

    def _begin_segment(self, record_size: int) -> None:
        """Switch to a new segment with room for a record of the given size."""
        size = max(self._segment_bytes, segment.RECORDS_START + record_size)
        if size == self._segment_bytes:
            name = _SPARE
            self._is_spare_awaited = True
            try:
                self.prepare_spare()
            finally:
                self._is_spare_awaited = False
            fd = self._spare_fd
            assert fd is not None
        else:
            name = _TEMPORARY
            fd = self._create(size, name)
        before = self._spans[-1]
        span = SegmentSpan(before.sequence + 1, "", before.base + before.size, size)
        span.path = f"{self._directory}/{segment.segment_name(span.sequence)}"
        header = segment.SegmentHeader(
            self._log_id, span.sequence, span.base, size, self._end, self._epoch
        )
        try:
            # The spare may have been emptied to free space, and recovery refuses a short segment.
            if self._files.size(fd) < size:
                self._files.truncate(fd, size)
            write_all(self._files, fd, header.encode(), 0)
            self._sync(fd, span.path)
            self._files.rename(f"{self._directory}/{name}", span.path)
        except OSError as error:
            if name != _SPARE:
                self._files.close(fd)
            raise translate(error, f"beginning {span.path}") from error
        try:
            self._files.sync_directory(self._directory)
            self._files.close(self._fd)
        except OSError as error:
            raise StorageFailed(f"beginning {span.path} failed: {error}") from error
        if name == _SPARE:
            self._spare_fd = None
        self._fd = fd
        self._partial_write_end = 0
        self._offset = segment.RECORDS_START
        self._salt = record.salt_of(self._log_id, span.sequence)
        self._spans.append(span)

    # Dropping segments.

    def _plan_cut(self, index: int, spans: list[BatchSpan]) -> CutMark | None:
        """Return the mark for a cut, or None if it would free no segment now."""
        assert all(span.reset_index < 0 for span in spans), "a cut and a reset in one record"
        terms = self._terms
        index = min(max(index, terms.boundary_index), terms.last_index)
        freed = 0
        while freed < len(self._spans) - 1 and self._spans[freed].last_index <= index:
            freed += 1
        if not freed:
            return None
        hard_state = self._hard_state
        for span in spans:
            hard_state = span.hard_state or hard_state
        return CutMark(index, terms.term(index), self._spans[freed].sequence, hard_state)

    def _drop(self, mark: CutMark) -> None:
        self._terms.cut(mark.index)
        while self._spans[0].sequence < mark.first_segment:
            self._dropped.append(self._spans.pop(0).path)

    def remove_dropped(self) -> None:
        """Remove the files of dropped segments, oldest first; another thread may call this.

        Raises:
            StorageFailed: The disk failed.
        """
        try:
            while self._dropped:
                discard(self._files, self._dropped[0])
                del self._dropped[0]
                # Removals could otherwise reach the disk out of order, and leave a gap in the log.
                self._files.sync_directory(self._directory)
        except OSError as error:
            raise StorageFailed(f"removing a log segment failed: {error}") from error

    def close(self) -> None:
        """Close the files. Everything appended is durable already."""
        self._files.close(self._fd)
        if self._spare_fd is not None:
            self._files.close(self._spare_fd)
            self._spare_fd = None

    # Opening.

    def repair(self, first_segment: int, tail_bytes: int, last_record: bytes) -> None:
        """Repair the files after a shutdown or a crash, as part of opening the log.

        This makes the last record durable, wipes a torn batch, removes segments that a cut left
        behind, and adopts the spare segment.

        Args:
            first_segment: The oldest segment that is still needed.
            tail_bytes: Bytes of a torn batch after the last record.
            last_record: The last intact record.

        Raises:
            OSError: A file operation failed.
        """
        files, span = self._files, self._spans[-1]
        if files.size(self._fd) != span.size:
            files.truncate(self._fd, span.size)
            files.sync(self._fd)
        if tail_bytes:
            # Wipe before any new write: a leftover of this batch must never look like a record that
            # follows a later, shorter one.
            write_all(files, self._fd, bytes(tail_bytes), self._offset)
        # The record may exist only in the page cache: the process was killed before its sync, or
        # the sync failed, which marks the pages as clean. So write it once more.
        write_all(files, self._fd, last_record, self._offset - len(last_record))
        files.sync_data(self._fd)
        while self._spans[0].sequence < first_segment:
            self._dropped.append(self._spans.pop(0).path)
        names = files.names(self._directory)
        for name in names:
            if name.endswith(".tmp"):
                files.unlink(f"{self._directory}/{name}")
        if _SPARE in names:
            fd = files.open(f"{self._directory}/{_SPARE}")
            if files.size(fd) == self._segment_bytes:
                self._spare_fd = fd
            else:
                files.close(fd)
                files.unlink(f"{self._directory}/{_SPARE}")
        self.remove_dropped()
        files.sync_directory(self._directory)


def _terms_of(contents: LogContents) -> TermRanges:
    terms = TermRanges(contents.boundary_index, contents.boundary_term)
    if contents.entries:
        terms.add(span_of(LogBatch(entries=contents.entries)))
    return terms


def open_segments(
    files: Files,
    directory: str,
    *,
    segment_bytes: int = SEGMENT_BYTES,
    first_segment_bytes: int = FIRST_SEGMENT_BYTES,
    random_bytes: Callable[[int], bytes] = os.urandom,
) -> tuple[SegmentedLog, LogContents]:
    """Open the log in `directory`, repair it after a crash, and return it with its contents.

    Args:
        files: The disk.
        directory: Where the segments are; its parent must exist.
        segment_bytes: Size of new segments.
        first_segment_bytes: Size of the first segment of a new log; small, so that a first start is
            quick.
        random_bytes: The source of a new log's id.

    Raises:
        LogDamaged: Data that was durable is missing or altered.
        DiskFull: There is no room for a new log.
        StorageFailed: The disk failed.
    """
    with os_errors(f"opening the log in {directory}"):
        files.make_directory(directory)
        state = recover(files, directory)
        if state is None:
            if _SPARE in files.names(directory):
                raise LogDamaged(f"{directory}/{segment.segment_name(1)}", 0, "the log is missing")
            _create_log(files, directory, first_segment_bytes, random_bytes)
            state = recover(files, directory)
            assert state is not None
        log = SegmentedLog(files, directory, state, segment_bytes)
        try:
            log.repair(state.first_segment, state.contents.torn_bytes, state.last_record)
        except BaseException:
            log.close()
            raise
    return log, state.contents


def _create_log(
    files: Files, directory: str, size: int, random_bytes: Callable[[int], bytes]
) -> None:
    temporary = f"{directory}/{_TEMPORARY}"
    discard(files, temporary)
    fd = segment.create_zeroed(files, temporary, size)
    try:
        log_id = random_bytes(segment.LOG_ID_BYTES)
        header = segment.SegmentHeader(log_id, 1, 0, size, 0, 0)
        write_all(files, fd, header.encode(), 0)
        files.sync(fd)
    finally:
        files.close(fd)
    files.rename(temporary, f"{directory}/{segment.segment_name(1)}")
    files.sync_directory(directory)
    files.sync_directory(os.path.dirname(directory) or ".")
