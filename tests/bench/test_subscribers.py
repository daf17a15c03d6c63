"""The subscribers benchmark: its accounting, its goals, its page, and a tiny run."""

from __future__ import annotations

import subprocess
import sys
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.bench.subscribers import __main__ as command
from tests.bench.subscribers.conditions import this_machine
from tests.bench.subscribers.gaps import Gap, stages
from tests.bench.subscribers.goals import missed_goals
from tests.bench.subscribers.page import (
    DETAILS,
    PAGES,
    cells,
    including,
    recorded,
    section,
    sizing_section,
)
from tests.bench.subscribers.scenarios import SCENARIOS, Result
from tests.bench.subscribers.systems import running_ours
from tests.bench.subscribers.traffic import Ledger
from tests.bench.subscribers.usage import Usage
from tests.bench.verdicts import Verdict

WINDOW = {
    "p50_ms": 1.0,
    "p99_ms": 2.0,
    "server_percent": 10.0,
    "idle_percent": 50.0,
    "member_percents": [50],
}
MET: Result = {
    **dict.fromkeys(("before", "after", "steady", "quiet"), WINDOW),
    **dict.fromkeys(("lost", "repeated", "locks_lost"), 0),
    **{name: [50, 90, 100, 105, 100] for name in ("memory_mb", "stored_mb")},
    **dict.fromkeys(("had_standbys", "regained_standbys"), True),
    "live_s": 2.0,
    "slowest_s": 1.0,
    "restarts": [{"recovery_s": 59.0}],
    "pauses": [{"problems": []}],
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
        ("hurried", {"lost": 1}),
        ("hurried", {"repeated": 1}),
        ("hurried", {"locks_lost": 1}),
        ("hurried", {"restarts": [{"recovery_s": None}]}),
        ("hurried", {"regained_standbys": False}),
        ("planned", {"slowest_s": 1.1}),
        ("planned", {"steady": WINDOW | {"member_percents": [10, 51, 10]}}),
        ("planned", {"pauses": [{"problems": ["a warning"]}]}),
        ("planned-busy", {"slowest_s": 3.1}),
        ("planned-busy", {"locks_lost": 1}),
        ("planned-busy", {"lost": 1}),
        ("latency", {"steady": WINDOW | {"p99_ms": 3.1}}),
        ("latency", {"steady": WINDOW | {"idle_percent": 39}}),
        ("latency", {"had_standbys": False}),
        ("latency", {"lost": 1}),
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
    assert sizing_section(recorded()) in DETAILS.read_text(encoding="utf-8")


def test_the_stages_of_a_delivery_add_up() -> None:
    """A gap counts only while the message waits for it, and a late acknowledgement does not."""
    gaps = [Gap("earlier", 1, 2, 3), Gap("during", 9, 13, 16), Gap("later", 21)]
    parts = {"publish_s": 1, "reconnect_s": 2, "resubscribe_s": 3, "rest_s": 4}
    assert stages(10, 11, 20, gaps) == {"total_s": 10, **parts, "gaps": "during"}
    assert stages(10, 30, 20, gaps)["publish_s"] == 10


def test_only_runs_of_the_same_code_confirm_each_other() -> None:
    run = recorded()["relay"]["ours"][-1]
    changed = run | {"commit": "another"}
    assert including([run], run) == [run, run]
    assert including([run], changed) == [changed]
    assert run not in including([run], run | {"replicas": 3})


def test_idle_users_must_cost_less_than_in_the_baseline() -> None:
    cheaper = MET | {"quiet": WINDOW | {"server_percent": 7.5}}
    assert not missed_goals("latency", {"ours": cheaper, "baseline": MET})
    assert missed_goals("latency", {"ours": MET, "baseline": MET})


@pytest.fixture
def run(tmp_path: Path) -> Result:
    """A run of `latency` on this machine."""
    windows = dict.fromkeys(("quiet", "steady"), WINDOW | {"others_percent": 0})
    return recorded()["relay"]["ours"][-1] | windows | {"machine": this_machine(tmp_path)}


def table_of(ours: list[Result], nats: list[Result]) -> str:
    return section({"latency": {"ours": ours, "nats": nats}}, ["latency"])


@pytest.mark.parametrize("fact", ["id", "cpu", "python", "python_build", "load_before"])
def test_only_runs_on_one_machine_and_build_are_compared(
    fact: str, run: Result, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This holds for the table, for the runs in a cell, and for the goals after ``--only``."""
    assert fact in run["machine"]
    other = run | {"machine": run["machine"] | {fact: "another"}}
    is_comparable = fact == "load_before"
    assert ("|" in table_of([run], [other])) == is_comparable
    assert (other in including([other], run)) == is_comparable
    monkeypatch.setattr(command, "recorded", lambda: {"latency": {"nats": [other]}})
    monkeypatch.setattr(command, "RECORDED", tmp_path / "results.json")
    monkeypatch.setattr(command, "write_page", lambda: None)
    assert ("nats" in command.record("latency", "ours", run)) == is_comparable


def test_consecutive_runs_are_kept_and_nats_gets_the_pauses_of_each(run, tmp_path, monkeypatch):
    file = tmp_path / "results.json"
    file.write_text("{}")
    lengths = iter([7, 8])

    def measure(scenario, system, *arguments, pauses, replicas):
        pause = {"problems": [], "elapsed_s": next(lengths) if system == "ours" else pauses[0]}
        return MET | run | {"pauses": [pause], "p99_ms": 1, "duration_s": 1}

    monkeypatch.setattr("tests.bench.subscribers.page.RECORDED", file)
    monkeypatch.setattr(command, "RECORDED", file)
    monkeypatch.setattr(command, "write_page", lambda: None)
    monkeypatch.setattr(command, "nats_program", lambda folder: SimpleNamespace(missing=""))
    monkeypatch.setattr(command, "measure", measure)
    assert command.main(["planned", "planned"]) == 0
    for system in command.SYSTEMS:
        assert [one["pauses"][0]["elapsed_s"] for one in recorded()["planned"][system]] == [7, 8]
    assert "7.00; 8.00" in sizing_section(recorded())


def test_a_table_has_one_size(run: Result) -> None:
    assert "|" not in table_of([run], [run | {"size": 1}])


def test_a_verdict_needs_two_runs_of_each_system(run: Result) -> None:
    assert Verdict.UNCONFIRMED in table_of([run, run], [run])
    assert Verdict.UNCONFIRMED in table_of([run], [run, run])
    assert Verdict.UNCONFIRMED not in table_of([run, run], [run, run])


@pytest.mark.medium
@pytest.mark.process
def test_the_cpu_time_of_a_stopped_server_still_counts() -> None:
    """The tiny runs cannot show this, because with ``--forked`` their servers are not children."""
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as server:
        pids = [server.pid]
        usage = Usage(SimpleNamespace(pids=pids.copy), SimpleNamespace(processes=[]))
        server.communicate(b"\n")
    pids.clear()
    assert usage.so_far()["server_s"] > 0


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("scenario", ["relay", "latency", "planned", "hurried", "idle"])
async def test_a_tiny_run_yields_its_figures(scenario: str, tmp_path: Path) -> None:
    """A scenario works on real members, and delivers each message once."""
    result = await SCENARIOS[scenario](partial(running_ours, tmp_path), 4, 0.01)
    assert cells(scenario, result)
    assert not result.get("lost")
    assert not result.get("repeated")
    if scenario == "planned":
        restarts = result["restarts"]
        assert any(restart["was_leader"] for restart in restarts)
        assert any(restart["gaps"] for restart in restarts)
        assert all(restart["slowest"] for restart in restarts)
    if scenario == "hurried":
        assert result["handshakes"]["finished"] > 0
