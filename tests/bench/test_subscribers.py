"""The subscribers benchmark: its accounting, its goals, its page, and a tiny run."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from tests.bench.subscribers.goals import missed_goals
from tests.bench.subscribers.page import PAGES, cells, including, recorded, section
from tests.bench.subscribers.scenarios import SCENARIOS, Result
from tests.bench.subscribers.systems import running_ours
from tests.bench.subscribers.traffic import Ledger

WINDOW = {"p50_ms": 1.0, "p99_ms": 2.0, "server_percent": 10.0}
MET: Result = {
    **dict.fromkeys(("before", "after", "steady"), WINDOW),
    **dict.fromkeys(("lost", "repeated", "locks_lost"), 0),
    **{name: [50, 90, 100, 105, 100] for name in ("memory_mb", "stored_mb")},
    **dict.fromkeys(("had_standbys", "regained_standbys"), True),
    "live_s": 2.0,
    "slowest_s": 5.0,
    "cold_start_s": 60.0,
    "restarts": [{"recovery_s": 59.0}],
    "handshakes": {"started": 150, "broken": 100},
}


def test_lost_and_repeated_messages_are_counted() -> None:
    """A repeat does not make up for a loss, and a subscriber with a loss is never live."""
    ledger = Ledger()
    ledger.sent += [0, 1, 2]
    ledger.record([(0, 0), (2, 2), (2, 3)])
    assert ledger.counts() == {"published": 3, "lost": 1, "repeated": 1}
    assert ledger.seconds_until_live(1.5) is None


def test_catching_up_includes_the_messages_sent_meanwhile() -> None:
    """A subscriber is not live as soon as it has the messages of the outage."""
    ledger = Ledger()
    ledger.sent += [0, 2, 5]
    ledger.record([(0, 3), (1, 4), (2, 5)])
    assert ledger.seconds_until_live(1) == 3


@pytest.mark.parametrize(
    ("scenario", "worse"),
    [
        ("wildcard", {"live_s": 2.1}),
        ("wildcard", {"live_s": None}),
        ("relay", {"after": WINDOW | {"p50_ms": 1.3}}),
        ("relay", {"after": WINDOW | {"server_percent": 13}}),
        ("users", {"lost": 1}),
        ("users", {"repeated": 1}),
        ("users", {"locks_lost": 1}),
        ("users", {"restarts": [{"recovery_s": None}]}),
        ("users", {"restarts": [{"recovery_s": 61.0}]}),
        ("users", {"regained_standbys": False}),
        ("users", {"handshakes": {"started": 151, "broken": 100}}),
        ("users", {"slowest_s": 5.1}),
        ("users", {"steady": WINDOW | {"p99_ms": 4.1}}),
        ("idle", {"memory_mb": [80, 90, 100, 110, 120]}),
        ("idle", {"stored_mb": [1, 2, 3, 4, 5]}),
    ],
)
def test_each_missed_goal_is_reported(scenario: str, worse: Result) -> None:
    """A result that meets the goals passes, and a worse one does not."""
    assert missed_goals(scenario, {"ours": MET, "nats": MET}) == []
    assert len(missed_goals(scenario, {"ours": MET | worse, "nats": MET})) == 1


def test_the_page_shows_the_recorded_results() -> None:
    """No figure is typed by hand."""
    for page, scenarios in PAGES.items():
        assert section(recorded(), scenarios) in page.read_text(encoding="utf-8")


def test_only_runs_of_the_same_code_confirm_each_other() -> None:
    run = recorded()["relay"]["ours"][-1]
    changed = run | {"commit": "another"}
    assert including([run], run) == [run, run]
    assert including([run], changed) == [changed]


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("scenario", ["relay", "users", "idle"])
async def test_a_tiny_run_yields_its_figures(scenario: str, tmp_path: Path) -> None:
    """A scenario works on real members, and delivers each message once."""
    result = await SCENARIOS[scenario](partial(running_ours, tmp_path), 4, 0.01)
    assert cells(scenario, result)
    assert not result.get("lost")
    assert not result.get("repeated")
