"""Decide which waiting batches are written and synced together.

There is no thread and no clock here: `wal.py` calls `turn` from its thread, and the simulator calls
it step by step.

Invariants: batches always become durable in the order in which they were added. Each batch is
reported once, when it is durable or certain never to be. On a full disk batches are held back
instead of refused, which preserves their order; a batch that may use the reserve takes all earlier
ones along. The reserve is the space that is already allocated to segments.
"""

from collections import deque
from collections.abc import Callable
from enum import Enum
from typing import Final, NamedTuple

from coordinator.storage.errors import DiskFull, StorageClosed, StorageError, StorageFailed
from coordinator.storage.record import LogBatch, encode_batch
from coordinator.storage.segments import SegmentedLog
from coordinator.storage.term_ranges import BatchSpan, span_of

SYNC_BYTES: Final = 8 << 20
"""The size limit of the encoded batches in one record; a single batch may exceed it."""

_FAILURES: Final = (StorageError, ValueError, AssertionError, OSError)
"""Errors that a write can raise: from the disk, or from a bug in the caller or in this module."""

BatchCallback = Callable[[StorageError | None], None]
"""Called once per batch: with None when it is durable, or with the reason why it never will be."""


class LogState(Enum):
    """Whether the log can be written."""

    OPEN = "open"
    """All batches are written."""
    NO_SPACE = "no_space"
    """The disk is full: only batches submitted with `reserve` are written, and only while they fit
    into the space that is already allocated."""
    FAILED = "failed"
    """The disk failed; nothing is ever written again."""
    CLOSED = "closed"


class WaitingBatch(NamedTuple):
    """An encoded batch that waits to be written."""

    piece: bytes
    span: BatchSpan
    callback: BatchCallback
    reserve: bool


def encode_waiting(batch: LogBatch, callback: BatchCallback, *, reserve: bool) -> WaitingBatch:
    """Encode a batch for `SyncQueue.add`.

    Raises:
        ValueError: The indexes of its entries have gaps.
    """
    return WaitingBatch(encode_batch(batch), span_of(batch), callback, reserve)


class BatchOutcome(NamedTuple):
    """The result of one turn: the callbacks to call, in order, and their argument."""

    callbacks: list[BatchCallback]
    error: StorageError | None


class SyncQueue:
    """The queue of batches that wait to be written to one log."""

    def __init__(self, log: SegmentedLog) -> None:
        self.log = log
        self.state = LogState.OPEN
        self.error: StorageError | None = None
        """Why the log failed; None unless the state is FAILED."""
        self._waiting: deque[WaitingBatch] = deque()
        self._cut_index = -1  # The index of a cut that is due; -1 for none.

    @property
    def has_more(self) -> bool:
        """Whether another turn would write something."""
        return bool(self._waiting) and (self.state is not LogState.NO_SPACE or bool(self._take()))

    def write_now(self, batch: LogBatch) -> bool:
        """Write and sync a batch at once, if the queue is empty and it only extends the log.

        Returns:
            Whether the batch is durable. If not, `add` it; the next turn reports any error.
        """
        if self._waiting or self._cut_index >= 0 or self.state is not LogState.OPEN:
            return False
        try:
            return self.log.extend(batch)
        except _FAILURES as error:
            self._handle_failure(error)
            return False

    def add(self, batch: WaitingBatch) -> None:
        """Queue a batch."""
        self._waiting.append(batch)

    def cut(self, index: int) -> None:
        """Drop whole segments up to `index` with the next turn."""
        self._cut_index = max(self._cut_index, index)

    def set_space(self, *, has_space: bool) -> None:
        """Record that the disk is full, or has space again."""
        if self.state in (LogState.OPEN, LogState.NO_SPACE):
            self.state = LogState.OPEN if has_space else LogState.NO_SPACE

    def fail(self, error: StorageError) -> None:
        """Stop writing for good; only the first error is kept."""
        if self.error is None:
            self.error = error
            self.state = LogState.FAILED

    def turn(self) -> BatchOutcome | None:
        """Write as many waiting batches as one sync can cover; None if no callback is due."""
        if self.error is None:
            batches = self._take()
            if not batches and self._cut_index < 0:
                return None
            try:
                self._append(batches)
            except _FAILURES as error:
                self._handle_failure(error)
                if self.error is None:
                    return None
            else:
                for _ in batches:
                    self._waiting.popleft()
                return (
                    BatchOutcome([batch.callback for batch in batches], None) if batches else None
                )
        return self._abandon(self.error)

    def _handle_failure(self, error: Exception) -> None:
        """Wait for space if the disk is full; after any other error, stop writing for good."""
        if isinstance(error, DiskFull):
            self.state = LogState.NO_SPACE
        elif isinstance(error, StorageError):
            self.fail(error)
        else:  # An unexpected error: stopping is safer than continuing.
            self.fail(StorageFailed(f"the log stopped after an unexpected error: {error}"))

    def close(self) -> BatchOutcome | None:
        """Fail all batches that still wait."""
        outcome = self._abandon(self.error or StorageClosed("the log has been closed"))
        if self.error is None:
            self.state = LogState.CLOSED
        return outcome

    def _append(self, batches: list[WaitingBatch]) -> None:
        pieces = [batch.piece for batch in batches]
        spans = [batch.span for batch in batches]
        cut_index, self._cut_index = self._cut_index, -1
        if cut_index >= 0 and any(span.reset_index >= 0 for span in spans):
            cut_index, self._cut_index = -1, cut_index  # A cut can't share a record with a reset.
        try:
            self.log.append(pieces, spans, cut_index)
        except DiskFull:
            self._cut_index = max(cut_index, self._cut_index)
            raise

    def _abandon(self, error: StorageError | None) -> BatchOutcome | None:
        callbacks = [batch.callback for batch in self._waiting]
        self._waiting.clear()
        return BatchOutcome(callbacks, error) if callbacks else None

    def _take(self) -> list[WaitingBatch]:
        """Return the batches at the front of the queue that are written next."""
        if self.state is LogState.NO_SPACE:
            return self._take_reserve()
        size = 0
        batches: list[WaitingBatch] = []
        for batch in self._waiting:
            size += len(batch.piece)
            if batches and size > SYNC_BYTES:
                break
            batches.append(batch)
        return batches

    def _take_reserve(self) -> list[WaitingBatch]:
        """Return the batches up to the last one with `reserve`, as far as they still fit."""
        count = 0
        for position, batch in enumerate(self._waiting, 1):
            if batch.reserve:
                count = position
        size = 0
        batches: list[WaitingBatch] = []
        for batch in self._waiting:
            size += len(batch.piece)
            if len(batches) == count or not self.log.fits(size):
                break
            batches.append(batch)
        return batches
