"""The Raft log on disk, with a writer thread that syncs several batches at a time.

The node passes Raft's writes to `LogWriter.submit` and continues. The thread takes all batches that
have arrived, writes them as one record, calls fdatasync once, and has their callbacks run in order
in the caller's thread.

Waking a thread and being woken by it costs as much as the sync itself. So an otherwise idle caller
can use `write_now` to sync in its own thread, which is allowed only while no other write is in
flight and recent syncs were fast.

A second thread does the work that must not delay a commit: it prepares the next segment ahead of
time, and removes the files of dropped segments.

Invariants: a callback with None means that the batch is durable, which the whole cluster relies on.
After the first disk failure, nothing is ever reported as durable again. `record.py` describes what
a crash can leave behind, and `recovery.py` how that is distinguished from damage.
"""

import os
import threading
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from time import perf_counter, sleep
from typing import Final

from coordinator.storage.errors import SPACE_RETRY_SECONDS, DiskFull, StorageClosed, StorageError
from coordinator.storage.files import DiskFiles, Files
from coordinator.storage.presence import first_lost
from coordinator.storage.record import LogBatch
from coordinator.storage.recovery import LogContents
from coordinator.storage.segments import (
    FIRST_SEGMENT_BYTES,
    SEGMENT_BYTES,
    SegmentedLog,
    open_segments,
)
from coordinator.storage.sync_queue import (
    BatchCallback,
    BatchOutcome,
    LogState,
    SyncQueue,
    WaitingBatch,
    encode_waiting,
)

QUICK_SYNC_SECONDS: Final = 0.0005
"""`write_now` is allowed while more than half of the recent syncs took less than this."""

SPARE_PAUSE_SECONDS: Final = 0.1
"""Pause after each MiB of the next segment. All members of a cluster start their segments at about
the same time; zeroing 64 MiB at full speed would slow every commit meanwhile."""

_RECENT_SYNCS: Final = 8
"""How many recent syncs are considered; a single slow one says nothing about the next."""
_RECENT_SYNCS_MASK: Final = (1 << _RECENT_SYNCS) - 1

Notify = Callable[[Callable[[], None]], object]
"""Runs a function in the caller's own thread, as `loop.call_soon_threadsafe` does."""


class LogWriter:
    """An open log with its threads. Get one from `open_log`.

    All methods except `lost_file` must be called from the thread in which `notify` runs functions.
    """

    def __init__(
        self, log: SegmentedLog, *, notify: Notify, on_sync: Callable[[float], None] | None = None
    ) -> None:
        """Take ownership of an open log and start the threads; `open_log` has the arguments."""
        self._on_sync = on_sync
        self._syncs = SyncQueue(log)
        self._notify = notify
        self._seen_state = LogState.OPEN
        self._truncated: set[str] = set()
        self._outstanding = 0
        self._slow_syncs = 0
        """A bit for each of the last syncs, set if it was slow."""
        self._write_lock = threading.Lock()
        self._queue: SimpleQueue[WaitingBatch | Callable[[], None] | None] = SimpleQueue()
        self._wake_housekeeper = threading.Event()
        self._is_closing = False
        self._writer = threading.Thread(target=self._write, name="log-writer", daemon=True)
        self._housekeeper = threading.Thread(target=self._housekeep, name="log-keeper", daemon=True)
        self._wake_housekeeper.set()
        self._writer.start()
        self._housekeeper.start()

    @property
    def state(self) -> LogState:
        """Whether the log can be written."""
        return self._syncs.state

    @property
    def error(self) -> StorageError | None:
        """Why the log failed, or None."""
        return self._syncs.error

    def submit(self, batch: LogBatch, callback: BatchCallback, *, reserve: bool = False) -> None:
        """Make a batch durable; returns at once.

        Batches become durable in the order of the calls. On a full disk they are held back until
        there is space again, or until a batch with `reserve` follows them.

        Args:
            batch: What to write; encoded before this returns.
            callback: Called once, with None when the batch is durable, or with the error after
                which it never will be: StorageFailed, or StorageClosed.
            reserve: Whether the batch may use the remaining allocated space when the disk is full.

        Raises:
            StorageClosed: `close` has been called.
            ValueError: The entries of the batch have gaps.
        """
        if self._is_closing:
            raise StorageClosed("the log has been closed")
        self._queue.put(encode_waiting(batch, callback, reserve=reserve))
        self._outstanding += 1

    def write_now(self, batch: LogBatch) -> bool:
        """Write and sync a batch in the calling thread, if that is likely to be fast.

        Args:
            batch: Entries that directly follow the log's last one, in its term.

        Returns:
            Whether the batch is now durable, which blocked the calling thread for one sync. If not,
            for whatever reason, `submit` it; its callback reports any error.

        Raises:
            StorageClosed: `close` has been called.
        """
        if self._is_closing:
            raise StorageClosed("the log has been closed")
        if self._outstanding or self._slow_syncs.bit_count() >= _RECENT_SYNCS // 2:
            return False
        if not self._write_lock.acquire(blocking=False):
            return False
        try:
            started = perf_counter()
            is_durable = self._syncs.write_now(batch)
            if is_durable:
                self._record_sync(perf_counter() - started)
        finally:
            self._write_lock.release()
        return is_durable

    def cut(self, index: int) -> None:
        """Drop whole segments that hold nothing above `index`; returns at once.

        Only entries that are applied, and whose effects are durable in the state database, may be
        dropped. Ignored if no segment would become free.
        """
        if not self._is_closing:
            self._queue.put(partial(self._syncs.cut, index))

    def lost_file(self) -> str | None:
        """Return a segment that is missing or truncated on the real disk, if there is one. Blocks.

        Raises:
            OSError: A segment could not be examined.
        """
        if self._lost_segment() is None:
            return None
        # The first look delays no write, but may have met a change of segments.
        with self._write_lock:
            return self._lost_segment()

    def _lost_segment(self) -> str | None:
        for span, fd in self._syncs.log.needed_files:
            if first_lost({span.path: None if fd is None else os.fstat(fd).st_ino}):
                return span.path
            # Copying the content back does not undo a truncation: the copy may lack later writes.
            if span.path in self._truncated or os.stat(span.path).st_size < span.size:
                self._truncated.add(span.path)
                return span.path
        return None

    def close(self) -> None:
        """Write what was submitted, stop the threads and close the files.

        Blocks for a last sync. When this returns, all remaining callbacks have been passed to
        `notify`.
        """
        if self._is_closing:
            return
        self._is_closing = True
        self._wake_housekeeper.set()
        self._housekeeper.join()
        self._queue.put(None)
        self._writer.join()
        self._syncs.log.close()

    def _write(self) -> None:
        """The writer thread."""
        queue, syncs = self._queue, self._syncs
        is_open = True
        while is_open:
            items = [queue.get()]
            # This is the only consumer, so `qsize` items can be taken without waiting.
            items += [queue.get_nowait() for _ in range(queue.qsize())]
            with self._write_lock:
                for item in items:
                    if isinstance(item, WaitingBatch):
                        syncs.add(item)
                    elif item is None:
                        is_open = False
                    else:
                        item()
                self._turn()
        self._report(syncs.close())

    def _turn(self) -> None:
        syncs = self._syncs
        while True:
            before = syncs.state  # A retry on a full disk opens the log, and may fail again.
            outcome = self._timed_turn()
            self._report(outcome)
            if syncs.state is not self._seen_state or syncs.state is not before:
                self._seen_state = syncs.state
                self._wake_housekeeper.set()
            is_reserve_refused = outcome is None and before is LogState.NO_SPACE
            if is_reserve_refused or not syncs.has_more:
                break
        log = syncs.log
        if log.has_dropped or (self.state is LogState.OPEN and not log.has_spare):
            self._wake_housekeeper.set()

    def _timed_turn(self) -> BatchOutcome | None:
        started = perf_counter()
        outcome = self._syncs.turn()
        if outcome is not None and outcome.error is None:
            self._record_sync(perf_counter() - started)
        return outcome

    def _record_sync(self, seconds: float) -> None:
        is_slow = seconds >= QUICK_SYNC_SECONDS
        self._slow_syncs = (self._slow_syncs << 1 | is_slow) & _RECENT_SYNCS_MASK
        if self._on_sync is not None:
            self._on_sync(seconds)

    def _report(self, outcome: BatchOutcome | None) -> None:
        if outcome is None:
            return
        try:
            self._notify(partial(self._deliver, outcome))
        except RuntimeError as error:
            # The caller's loop is closed. No result can be reported, so nothing may be written.
            self._syncs.fail(StorageClosed(f"the owner of the log is gone: {error}"))

    def _deliver(self, outcome: BatchOutcome) -> None:
        """Run callbacks, in the caller's thread."""
        callbacks, error = outcome
        self._outstanding -= len(callbacks)
        for callback in callbacks:
            callback(error)

    def _housekeep(self) -> None:
        """The thread that prepares segments and removes dropped ones."""
        syncs = self._syncs
        timeout_seconds: float | None = None
        while True:
            self._wake_housekeeper.wait(timeout_seconds)
            self._wake_housekeeper.clear()
            if self._is_closing or self.state is LogState.FAILED:
                break
            is_newly_full = self.state is LogState.NO_SPACE and timeout_seconds is None
            if is_newly_full:
                # The writer has just hit the full disk, so an immediate retry is pointless.
                timeout_seconds = SPACE_RETRY_SECONDS
                continue
            try:
                syncs.log.remove_dropped()
                syncs.log.prepare_spare(self._pace_spare)
            except DiskFull:
                timeout_seconds = SPACE_RETRY_SECONDS
                self._queue.put(partial(syncs.set_space, has_space=False))
            except StorageError as error:
                if isinstance(error.__cause__, FileNotFoundError):
                    timeout_seconds = SPACE_RETRY_SECONDS  # The directory may be moved back.
                else:
                    self._queue.put(partial(syncs.fail, error))
            else:
                # The writer may not have processed our report of the full disk yet.
                if self.state is LogState.NO_SPACE or timeout_seconds is not None:
                    timeout_seconds = None
                    self._queue.put(partial(syncs.set_space, has_space=True))

    def _pace_spare(self, prepared_bytes: int) -> None:
        """Leave the disk to commits for a moment, unless something waits for the next segment."""
        is_serving = self.state is LogState.OPEN and not self._is_closing
        if is_serving and self._syncs.log.is_spare_ahead(prepared_bytes):
            self._syncs.log.remove_dropped()  # Free the segments before the spare is complete.
            sleep(SPARE_PAUSE_SECONDS)


def open_log(
    directory: str | os.PathLike[str],
    *,
    notify: Notify,
    segment_bytes: int = SEGMENT_BYTES,
    first_segment_bytes: int = FIRST_SEGMENT_BYTES,
    files: Files | None = None,
    on_sync: Callable[[float], None] | None = None,
) -> tuple[LogWriter, LogContents]:
    """Open or create the log in `directory`, and start its threads.

    Blocks while it reads the log, about 0.4 s per 100 MB.

    Args:
        directory: Where the segments are; its parent must exist.
        notify: Runs a function in the caller's thread, as `loop.call_soon_threadsafe` does. The
            writer thread calls it once per sync, with the function that runs the callbacks.
        segment_bytes: Size of new segments.
        first_segment_bytes: Size of the first segment of a new log.
        files: The disk; the real one by default.
        on_sync: Called with the seconds that writing and syncing a record took, by the thread that
            did it; never by two threads at once.

    Returns:
        The writer, and the log's contents.

    Raises:
        LogDamaged: Data that was durable is missing or altered.
        SchemaTooNew: A newer release wrote the log.
        DiskFull: There is no room for a new log.
        StorageFailed: The disk failed.
    """
    log, contents = open_segments(
        files or DiskFiles(),
        os.fspath(directory),
        segment_bytes=segment_bytes,
        first_segment_bytes=first_segment_bytes,
    )
    return LogWriter(log, notify=notify, on_sync=on_sync), contents
