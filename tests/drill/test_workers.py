"""The drill of background work: its verdict detects each fault, and its short form passes."""

import pytest

from coordinator_sdk.sessions import DEFAULT_TTL
from tests.drill.workers import Entry, check_runs, check_stop, worker_restarts

BEGUN = Entry(1.0, "begun", "run", "2000")


@pytest.mark.parametrize(
    ("journal", "violations"),
    [
        ([BEGUN, Entry(6.0, "done", "run", "2000")], []),
        ([BEGUN, Entry(4.0, "cancelled", "run", "2000")], []),
        ([BEGUN, Entry(6.0, "cancelled", "run", "2000")], ["run 2000 was cancelled by a restart"]),
        ([BEGUN], ["run 2000 was cut off by a restart"]),
    ],
)
def test_work_that_a_restart_interrupts_is_detected(journal, violations):
    """Work that is cancelled after SIGTERM, or never ends, is a violation."""
    assert check_stop(5.0, journal) == violations


def test_lost_and_repeated_runs_are_detected():
    """A run may be lost only after it has begun, and may begin only once."""
    assert check_runs({2000: "lost"}, [BEGUN]) == []
    assert check_runs({2000: "lost"}, []) == ["run 2000 is lost without having begun"]
    assert check_runs({2000: "done"}, [BEGUN, BEGUN]) == ["run 2000 began 2 times"]


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(400)
async def test_background_work_survives_deploys_and_outages(tmp_path):
    """With default settings, restarts, a failing dependency and an outage lose no work."""
    report = await worker_restarts(
        tmp_path, restarts=3, dependency_seconds=3, outage_seconds=1.2 * DEFAULT_TTL
    )
    assert report["violations"] == []
    assert report["ended_after_sigterm"] > 0
