"""Read the log back after a shutdown or a crash.

Recovery replays the records of all segments in order. Where it can't read on, it distinguishes two
causes. Either the last batch was being written when the machine stopped, which is normal and loses
nothing that was acknowledged; or durable data is gone, which is damage.

Invariant: nothing is guessed. Anything other than a clean end or a torn last batch (`tail.py`)
raises LogDamaged. The only exception is altered space that never held a record, which is merely
reported.
"""

from dataclasses import dataclass, field

import msgspec

from coordinator.storage import record, segment
from coordinator.storage.errors import LogDamaged, SchemaTooNew
from coordinator.storage.files import Files, read_file
from coordinator.storage.record import CutMark, StoredBatch
from coordinator.storage.tail import Tail, classify_tail, is_lone_byte, used_length
from coordinator.wire.raft import Entry, HardState, SnapshotMetadata


@dataclass(slots=True)
class LogContents:
    """What a log holds when it is opened."""

    boundary_index: int = 0
    """Index before the first entry: everything up to it has been dropped. 0 in a new log."""
    boundary_term: int = 0
    """Term of the entry at `boundary_index`."""
    entries: list[Entry] = field(default_factory=list)
    """The entries after the boundary, without gaps."""
    hard_state: HardState = field(default_factory=HardState)
    install: SnapshotMetadata | None = None
    """The newest snapshot that the log was reset to, if its record has not been dropped.

    If the state database is older than it, the installation was interrupted and has to be finished.
    """
    torn_bytes: int = 0
    """Bytes of a torn last batch that were cut off; 0 after a clean stop."""
    strays: list[str] = field(default_factory=list)
    """Places, as "FILE at offset N", where the disk altered unused space."""

    @property
    def last_index(self) -> int:
        """Index of the last entry, or of the boundary if there is none."""
        return self.boundary_index + len(self.entries)


@dataclass(slots=True)
class SegmentSpan:
    """One segment of an open log."""

    sequence: int
    path: str
    base: int  # The log position of its first byte.
    size: int
    last_index: int = 0
    """Highest index this segment is still needed for; 0 for none."""


@dataclass(slots=True)
class RecoveredLog:
    """The result of recovery: everything needed to continue writing the log."""

    contents: LogContents
    spans: list[SegmentSpan] = field(default_factory=list)
    log_id: bytes = b""
    epoch: int = 0
    """Epoch of the last record, or of the last segment if it has none."""
    end: int = 0
    """Log position at which the last record ends."""
    offset: int = segment.RECORDS_START
    """Offset in the last segment at which the next record goes."""
    first_segment: int = 1
    """Sequence number of the oldest segment that is still needed; older ones can be removed."""
    last_record: bytes = b""
    """The record that ends at `offset`; empty if the last segment has none."""


class LogReplay:
    """Builds the contents of the log from its batches, strictly in order.

    If older segments have been dropped, the start of the log is unknown until the `CutMark` that
    dropped them has been read; `is_anchored` says whether it is known.
    """

    def __init__(self, oldest_segment: int) -> None:
        """Start with an empty log.

        Args:
            oldest_segment: Sequence number of the oldest segment on disk.
        """
        self.contents = LogContents()
        self.is_anchored = oldest_segment == 1
        self.first_segment = 1
        """The oldest segment that the newest `CutMark` still needs."""
        self._oldest_segment = oldest_segment

    def apply(self, batch: StoredBatch) -> str | None:
        """Replay one batch; return a description of the problem if it is invalid."""
        if batch.install is not None:
            self._install(batch.install)
        problem = self._append(batch.entries) if batch.entries else None
        if batch.hard_state is not None:
            self.contents.hard_state = batch.hard_state
        if problem is None and batch.cut is not None:
            problem = self._cut(batch.cut)
        return problem

    def _install(self, snapshot: SnapshotMetadata) -> None:
        contents = self.contents
        contents.entries = []
        contents.boundary_index = snapshot.index
        contents.boundary_term = snapshot.term
        contents.install = snapshot
        self.is_anchored = True

    def _append(self, entries: list[Entry]) -> str | None:
        contents = self.contents
        first = entries[0].index
        if not self.is_anchored and (not contents.entries or first <= contents.boundary_index):
            contents.boundary_index = first - 1
            contents.entries = []
        if not contents.boundary_index < first <= contents.last_index + 1:
            return f"entry {first} does not continue the log, which ends at {contents.last_index}"
        if any(entry.index != index for index, entry in enumerate(entries, first)):
            return f"the batch at entry {first} has gaps"
        del contents.entries[first - contents.boundary_index - 1 :]
        contents.entries += entries
        return None

    def _cut(self, mark: CutMark) -> str | None:
        contents = self.contents
        self.first_segment = mark.first_segment
        contents.hard_state = mark.hard_state
        if mark.first_segment < self._oldest_segment:
            # A later cut has superseded this one, and dropped segments that it kept.
            return None
        if not contents.boundary_index <= mark.index <= contents.last_index and (
            self.is_anchored or contents.entries
        ):
            return f"the log was cut at {mark.index}, which it does not hold"
        del contents.entries[: mark.index - contents.boundary_index]
        contents.boundary_index = mark.index
        contents.boundary_term = mark.term
        self.is_anchored = True
        return None


def recover(files: Files, directory: str) -> RecoveredLog | None:
    """Read the log in `directory`; return None if it has no segment.

    Changes nothing on disk.

    Raises:
        LogDamaged: Data that was durable is missing or altered.
        OSError: Reading failed.
    """
    numbers = [n for n in map(segment.segment_sequence, files.names(directory)) if n is not None]
    if not numbers:
        return None
    scan = _Scan(files, directory, numbers[0])
    for number in numbers:
        scan.read(number, is_last=number == numbers[-1])
    return scan.finish()


class _Scan:
    """Reads the segments in order, and checks that they fit together."""

    def __init__(self, files: Files, directory: str, oldest_segment: int) -> None:
        self.files = files
        self.directory = directory
        self.replay = LogReplay(oldest_segment)
        self.log = RecoveredLog(self.replay.contents)

    def read(self, sequence: int, *, is_last: bool) -> None:
        path = f"{self.directory}/{segment.segment_name(sequence)}"
        image = read_file(self.files, path)
        header = segment.decode_header(image)
        if header is None:
            format = segment.format_of(image)
            if format > segment.FORMAT:
                raise SchemaTooNew(path, f"log format {format}", f"log format {segment.FORMAT}")
            raise LogDamaged(path, 0, "the segment header is damaged")
        if self.log.spans:
            self._check_succession(path, header)
        else:
            self.log.log_id = header.log_id
            self.log.end = header.previous_end
        self.log.epoch = max(self.log.epoch, header.epoch)
        self.log.spans.append(SegmentSpan(sequence, path, header.base, header.size))
        if header.sequence != sequence:
            raise LogDamaged(
                path, 0, f"the file name does not match segment number {header.sequence}"
            )
        salt = record.salt_of(self.log.log_id, sequence)
        image = image[: header.size]
        self._read_records(path, image, salt)
        self._check_padding(path, image)
        used = max(self.log.offset, used_length(image))
        if is_last:
            self._check_length(path, image, used)
            self._check_tail(path, image, salt, used)
        elif used > self.log.offset and is_lone_byte(image, self.log.offset, used):
            self._report_stray(path, used - 1)

    def _check_padding(self, path: str, image: bytes) -> None:
        """Report nonzero bytes in the rest of the header's sector, which is never written."""
        padding = image[segment.HEADER_BYTES : segment.RECORDS_START]
        if any(padding):
            self._report_stray(path, segment.HEADER_BYTES + len(padding.rstrip(b"\0")) - 1)

    def _report_stray(self, path: str, offset: int) -> None:
        self.log.contents.strays.append(f"{path} at offset {offset}")

    def _check_succession(self, path: str, header: segment.SegmentHeader) -> None:
        """Check that a segment follows the previous one, and that no record in between is lost."""
        before = self.log.spans[-1]
        if header.log_id != self.log.log_id:
            raise LogDamaged(path, 0, "the segment belongs to another log")
        if header.sequence != before.sequence + 1 or header.base != before.base + before.size:
            raise LogDamaged(path, 0, f"the segment does not follow segment {before.sequence}")
        if header.previous_end != self.log.end:
            reason = f"records up to log position {header.previous_end} were durable"
            raise LogDamaged(before.path, self.log.offset, reason)

    def _read_records(self, path: str, image: bytes, salt: int) -> None:
        base = self.log.spans[-1].base
        offset = segment.RECORDS_START
        self.log.last_record = b""
        while True:
            header = record.read_header(image, offset, salt)
            if header is None or header.epoch < self.log.epoch:
                break
            if header.previous_end != self.log.end:
                raise LogDamaged(path, offset, "the record is out of sequence")
            body = record.read_body(image, offset, header, salt)
            if body is None:
                break
            self._apply(path, offset, body)
            self.log.epoch = header.epoch
            begin, offset = offset, offset + record.HEADER_BYTES + header.length
            self.log.last_record = image[begin:offset]
            self.log.end = base + offset
        self.log.offset = offset

    def _apply(self, path: str, offset: int, body: bytes) -> None:
        try:
            batches = record.decode_body(body)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise LogDamaged(path, offset, f"cannot decode the record: {error}") from None
        for batch in batches:
            problem = self.replay.apply(batch)
            if problem is not None:
                raise LogDamaged(path, offset, problem)
            track_batch(self.log.spans, batch)

    def _check_length(self, path: str, image: bytes, used: int) -> None:
        """Refuse a truncated last segment, unless zeros show that no record followed its last one.

        A segment has its full size before it gets its name, so no crash leaves it shorter.
        """
        is_truncated = len(image) < self.log.spans[-1].size
        ends_in_unused_space = used == self.log.offset < len(image)
        if is_truncated and not ends_in_unused_space:
            reason = (
                "the segment was truncated (if you emptied log/spare under a release before "
                '0.12.0, first read "Upgrading to 0.12.0" in UPGRADING-EARLIER.md)'
            )
            raise LogDamaged(path, len(image), reason)

    def _check_tail(self, path: str, image: bytes, salt: int, used: int) -> None:
        """Decide whether the end of the last segment is clean, torn or damaged."""
        offset = self.log.offset
        self.log.contents.torn_bytes = used - offset
        if used == offset:
            return
        later = record.find_header(image, offset + 1, salt, self.log.epoch)
        if later >= 0:
            reason = f"an intact record follows at offset {later}"
            raise LogDamaged(path, offset, reason)
        header = record.read_header(image, offset, salt)
        if header is not None and header.epoch < self.log.epoch:
            return
        tail = classify_tail(image, offset, used, header)
        if tail is Tail.ALTERED:
            raise LogDamaged(path, offset, "the last record was altered after it was written")
        if tail is Tail.STRAY:
            self._report_stray(path, used - 1)

    def finish(self) -> RecoveredLog:
        first = self.log.spans[0]
        if not self.replay.is_anchored or first.sequence > self.replay.first_segment:
            raise LogDamaged(first.path, 0, "older segments that are still needed are missing")
        self.log.first_segment = self.replay.first_segment
        return self.log


def track_batch(spans: list[SegmentSpan], batch: StoredBatch) -> None:
    """Update the `last_index` of the segments for a batch in the last of them."""
    if batch.install is not None:
        limit_spans(spans, batch.install.index)
    if batch.entries:
        limit_spans(spans, batch.entries[0].index - 1)
        spans[-1].last_index = batch.entries[-1].index


def limit_spans(spans: list[SegmentSpan], index: int) -> None:
    """Cap the `last_index` of all segments, as the entries above `index` were replaced."""
    for span in spans:
        span.last_index = min(span.last_index, index)
