"""The production rehearsal: its verdicts detect each fault, and its short form passes."""

import json

import pytest

from tests.drill.production.alerts import DOWN, EXPIRES, Cause, without_cause
from tests.drill.production.growth import Growth
from tests.drill.production.ledger import Ledger, keys_of
from tests.drill.production.logs import Logs
from tests.drill.production.scenario import APPLICATION_LINES, rehearse


def test_lost_and_duplicated_orders_are_detected(tmp_path):
    ledger, once = Ledger(tmp_path), dict.fromkeys(keys_of({"a"}), 1)
    ledger.compare({"a"}, once)
    for key in once:
        with pytest.raises(AssertionError, match="lost"):
            ledger.compare({"a"}, {other: 1 for other in once if other != key})
        with pytest.raises(AssertionError, match="duplicated"):
            ledger.compare({"a"}, once | {key: 2})
    ledger.archived = {"a"}
    with pytest.raises(AssertionError, match="duplicated"):
        ledger.compare(set(), once)


def test_errors_and_lost_locks_are_detected_unless_explained(tmp_path):
    (tmp_path / "127.1.1.1.log").write_text("INFO serving\nERROR broken\n")
    (tmp_path / "checkout.log").write_text("placed a\nretrying b at invoices: 503 lock_lost\n")
    assert len(Logs(tmp_path).problems()) == 2
    logs = Logs(tmp_path)
    assert logs.problems(APPLICATION_LINES) == ["127.1.1.1: ERROR broken"]
    assert logs.problems() == []


def test_a_cause_covers_only_its_alert_host_and_period():
    history = [{"metric": {"alertname": DOWN, "instance": "a:1"}, "values": [[5, "1"], [9, "1"]]}]
    assert without_cause(history, [Cause(DOWN, ["a"], 5, 9)]) == []
    assert without_cause(history, [Cause(EXPIRES, ["a"], 0)])
    assert without_cause(history, [Cause(DOWN, ["b"], 0)])
    assert without_cause(history, [Cause(DOWN, ["a"], 6)])
    assert without_cause(history, [Cause(DOWN, ["a"], 0, 8)])


def test_only_steady_growth_counts():
    growth = Growth(step_kib=10)
    growth.samples = {
        "leak KiB": [0, 90, 10, 90, 20, 90, 30, 90],
        "cache KiB": [0, 20, 40, 60, 80, 80, 80, 80],
        "noise KiB": [0, 1, 2, 3, 4, 5, 6, 7],
        "socket descriptors": [5, 5, 6, 6, 7, 7, 8, 8],
    }
    assert [line.split()[0] for line in growth.problems()] == ["leak", "socket"]


def test_growth_per_hour_compares_the_first_and_last_quarter():
    growth = Growth(step_kib=10)
    growth.samples = {"a memory KiB": [1000, 9000, 0, 0, 0, 0, 9000, 4000], "a disk KiB": [0] * 8}
    growth.moments = list(range(0, 1800, 225))
    assert growth.megabytes_per_hour() == {"a": 8.2}


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(2400)
def test_the_short_rehearsal_passes(tmp_path):
    """Orders survive the manual's upgrade, renewal, replacement and restore, and member faults."""
    report = rehearse(tmp_path, seconds=0)
    assert report["passed"], "\n".join([*report["violations"], json.dumps(report, indent=1)])
    assert {DOWN, EXPIRES} <= set(report["alerts"])
