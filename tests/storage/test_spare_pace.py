"""The next segment is prepared slowly beside commits, and at full speed when it is needed."""

import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from coordinator.storage import wal
from coordinator.storage.segments import SegmentedLog
from tests.storage.logs import DiskLogBench, batch

MIB = 1 << 20
PIECES = 8
"""MiB of a segment."""
DEADLINE_SECONDS = 30


class PacedLog:
    """A log whose first pause lasts until the test ends it; later pauses are only counted."""

    def __init__(self, directory: Path) -> None:
        self.bench = DiskLogBench(directory)
        self.pauses = 0
        self.is_paused = threading.Event()
        self.may_continue = threading.Event()

    def sleep(self, seconds: float) -> None:
        self.pauses += 1
        self.is_paused.set()
        assert self.may_continue.wait(DEADLINE_SECONDS)

    @property
    def writer(self) -> wal.LogWriter:
        assert isinstance(self.bench.log, wal.LogWriter)
        return self.bench.log

    @property
    def segments(self) -> SegmentedLog:
        return self.writer._syncs.log

    def wait_until(self, is_met: Callable[[], bool]) -> None:
        """Poll the log's threads, which report these steps to nobody."""
        for _ in range(DEADLINE_SECONDS * 1000):
            if is_met():
                return
            threading.Event().wait(0.001)
        pytest.fail("the log did not get there")

    def begin_second_segment(self) -> None:
        self.bench.write(batch(1, 1, size=32 << 10))
        assert self.is_paused.wait(DEADLINE_SECONDS)

    def finish_spare(self) -> None:
        self.may_continue.set()
        self.wait_until(lambda: self.segments.has_spare)


@pytest.fixture
def paced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[PacedLog]:
    log = PacedLog(tmp_path / "log")
    monkeypatch.setattr(wal, "sleep", log.sleep)
    log.bench.open(segment_bytes=PIECES * MIB, first_segment_bytes=16 << 10)
    log.wait_until(lambda: log.segments.has_spare)
    yield log
    log.may_continue.set()
    log.bench.log.close()


def test_a_new_log_gets_its_reserve_at_once(paced: PacedLog):
    """The small first segment is no reserve, so its spare is prepared without a pause."""
    assert paced.pauses == 0


def test_commits_continue_between_the_pieces(paced: PacedLog):
    """Beside a nearly empty segment there is a pause after each piece, which delays no commit."""
    paced.begin_second_segment()
    paced.bench.write(batch(2, 2))
    paced.finish_spare()
    assert paced.pauses == PIECES - 1


def test_the_spare_is_ready_before_half_of_the_reserve_is_used(paced: PacedLog):
    """Once half of the current segment is used, the rest of the spare is written without pauses."""
    paced.begin_second_segment()
    paced.bench.write(batch(2, 2, size=PIECES // 2 * MIB))
    paced.finish_spare()
    assert paced.pauses == 1


def test_a_commit_that_needs_the_spare_ends_the_pauses(paced: PacedLog):
    """A record that does not fit into a nearly empty segment waits for no further pause."""
    paced.begin_second_segment()
    assert paced.segments.is_spare_ahead(MIB)
    outcomes: list[object] = []
    paced.bench.log.submit(batch(2, 2, size=PIECES * MIB - (16 << 10)), outcomes.append)
    paced.wait_until(lambda: not paced.segments.is_spare_ahead(MIB))
    paced.may_continue.set()
    paced.bench.settle()
    assert outcomes == [None]
    assert paced.pauses == 1


def test_dropped_segments_do_not_wait_for_the_spare(
    paced: PacedLog, monkeypatch: pytest.MonkeyPatch
):
    """A segment that is dropped during a pause is removed before the next pause."""
    paced.begin_second_segment()
    paced.bench.log.cut(1)
    paced.bench.settle()
    assert paced.segments.has_dropped
    has_dropped: list[bool] = []
    monkeypatch.setattr(wal, "sleep", lambda _: has_dropped.append(paced.segments.has_dropped))
    paced.finish_spare()
    assert has_dropped == [False] * (PIECES - 2)


def test_closing_ends_the_pauses(paced: PacedLog):
    """A log that is closed finishes its spare without further pauses."""
    paced.begin_second_segment()
    closing = threading.Thread(target=paced.bench.log.close)
    closing.start()
    paced.wait_until(lambda: paced.writer._is_closing)
    paced.may_continue.set()
    closing.join(DEADLINE_SECONDS)
    assert not closing.is_alive()
    assert paced.pauses == 1
