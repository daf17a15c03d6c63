"""The verdict on schedules, semaphores and groups finds each kind of broken promise."""

from __future__ import annotations

from coordinator_sdk.protocol.schedules import DONE, LOST, ScheduledRunInfo
from tests.chaos.load import Change
from tests.drill.toolbox import check_barriers, check_permits, check_runs


def history(*writes: tuple[str, str]) -> list[Change]:
    """Give a history with one write in each revision."""
    return [
        (revision, f"toolbox/{key}".encode(), value.encode())
        for revision, (key, value) in enumerate(writes, 1)
    ]


def test_permits_above_the_limit_are_found() -> None:
    """Five permits whose guarded writes overlap are found, and five one after the other are not."""
    begin = [(f"permits/{owner}", f"{owner} 1") for owner in range(5)]
    assert check_permits(history(*begin[:4], *begin[:4], begin[4], begin[4])) == []
    assert check_permits(history(*begin, *begin)) == ["5 permits of 4 were taken at revision 5"]


def test_a_large_request_counts_with_all_its_permits() -> None:
    """An owner of two permits counts as two."""
    begin = [(f"permits/{owner}", f"{owner} 2") for owner in range(3)]
    assert check_permits(history(*begin, *begin)) == ["6 permits of 4 were taken at revision 3"]


def test_a_barrier_that_ends_differently_or_never_is_found() -> None:
    """A barrier that opened for one and raised in another is found, and so is one that hung."""
    good = [("barriers/a", "7 1 passed"), ("barriers/b", "7 1 passed")]
    assert check_barriers(history(*good, ("barriers/a", "7 2 raised"))) == []
    assert check_barriers(history(*good, ("barriers/c", "7 1 raised"))) == [
        "barrier 1 of generation 7 passed and raised"
    ]
    assert check_barriers(history(("barriers/a", "7 1 hung"))) == ["barrier 1 of generation 7 hung"]


def test_runs_that_are_repeated_or_missing_are_found() -> None:
    """A planned time that ran twice, or is done without having run, or was lost, is found."""
    runs = [ScheduledRunInfo(planned_ms, DONE, 1, ended_ms=1) for planned_ms in (2000, 4000)]
    once = [("once/2000", "5"), ("once/4000", "9")]
    assert check_runs("once", runs, history(*once)) == []
    assert check_runs("once", runs, history(*once, once[0])) == ["once: 2000 ran 2 times"]
    assert check_runs("once", runs, history(once[0])) == ["once: 4000 is done and was not run"]
    lost = [ScheduledRunInfo(2000, LOST, 1, ended_ms=1, text="the worker was lost")]
    assert check_runs("once", lost, []) == []
    assert check_runs("surely", lost, []) == ["surely: 2000 is lost: the worker was lost"]
