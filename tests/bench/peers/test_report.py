"""Which runs are kept, and what the pages say about them."""

from __future__ import annotations

from functools import reduce
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.bench.peers import __main__ as running
from tests.bench.peers import report
from tests.bench.peers.history import History
from tests.bench.peers.plan import COMPARED
from tests.bench.peers.results import Run
from tests.bench.peers.servers import OURS

MACHINE = dict.fromkeys(("cores", "cpu", "memory_gb", "system", "filesystem", "python"), "x")
COSTS = {"server_cpu_us": 11.0, "client_cpu_us": 22.0, "other_cpu_percent": 1.0}


def run_of(ours: dict[str, int], etcd: str = "3.5.30") -> Run:
    """Make a run of one round, in which each row's first peer has the figure 100."""
    versions = {OURS: "1.0.0", "etcd": etcd, "consul": "1.7.3"}
    run = Run("2026-01-01", "abc", MACHINE, versions, 1, 1.0, [0.1])
    for name, value in ours.items():
        row = COMPARED[name]
        figures = {OURS: value, row.against[0]: 100}
        run.rows[name] = {one: [{row.figure: at, **COSTS}] for one, at in figures.items()}
    return run


def history_of(*runs: Run) -> History:
    """Record runs in order."""
    return reduce(History.including, runs, History())


def test_each_row_keeps_its_last_two_runs() -> None:
    """Other rows keep their older runs, and a run without rows is dropped."""
    later = (run_of({"fanout": value}) for value in (2, 3, 4))
    history = history_of(run_of({"fanout": 1, "put_c1": 1}), *later)
    assert history.values("fanout", OURS) == [3, 4]
    assert list(history.runs) == [1, 3, 4]


def test_another_version_of_the_peer_confirms_nothing() -> None:
    """Each line of the details names its own version and run."""
    history = history_of(run_of({"fanout": 200, "put_c1": 50}, "3.5.1"), run_of({"fanout": 200}))
    details = report.details(history, {"fanout": {"etcd": {"min": 3}}})
    assert "| etcd 3.5.1 | 1 | 100 ms p50 | 11.0 / 22.0 | 0.50 | unconfirmed | – |" in details
    assert "| etcd 3.5.30 | 2 | 100 deliveries/s | 11.0 / 22.0 | 2.00 | unconfirmed |" in details
    assert "≥ 3, **missed**" in details


def test_a_failed_measurement_leaves_no_verdict() -> None:
    """An older run does not stand in for it."""
    runs = [run_of({"fanout": 200}) for _ in range(3)]
    del runs[-1].rows["fanout"][OURS]
    assert history_of(*runs).verdict("fanout", "etcd") == "unconfirmed"


def test_a_table_shows_ranges_speeds_and_verdicts() -> None:
    """A higher speed is better for both rates and times, and an old peer is marked."""
    first = {"put_c1": 200, "put_c64": 200, "discovery_c50": 200}
    history = history_of(run_of(first), run_of(first | {"put_c1": 400, "put_c64": 105}))
    loss, tie, win = report.comparison(history, list(first)).splitlines()[2:]
    assert "| 300 ms p50 (200–400) |" in loss
    assert loss.endswith("| 0.50, 0.25 | loss |")
    assert tie.endswith("| 2.00, 1.05 | tie |")
    assert win.endswith("| Consul 1.7.3 (an old release): 100 /s (100–100) | 2.00, 2.00 | win |")


def test_the_summary_follows_the_verdicts() -> None:
    """It claims a subject only if all of its rows agree, and leaves no row out."""
    level = dict.fromkeys(report.HEADLINE, 100)
    run = run_of(level | {"failover_killed": 9, "lock_2ms_leader": 50, "failover_frozen": 200})
    assert "faster" not in report.summary(history_of(run))
    assert report.summary(history_of(run, run)) == (
        "Compared with etcd, Coordinator is faster at recovery from a process crash; "
        "faster or level at uncontended locks; "
        "level at lock hand-overs, registrations, discovery and publishing; "
        "and level or slower at recovery from a frozen member."
    )
    for name in level:
        run = run_of(level | {name: 200})
        assert "slower" in report.summary(history_of(run, run))


def test_an_interrupted_run_keeps_its_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The next run starts with the other rows, and saving a run twice does not count it twice."""
    recorded = tmp_path / "results.json"
    History().save(recorded)
    fanout, put = (run_of({name: 200}).rows for name in ("fanout", "put_c1"))
    measure = Mock(side_effect=[fanout, SystemExit, put, fanout])
    replacements = {"RECORDED": recorded, "PEERS": {}, "measure": measure, "report": Mock()}
    for name, value in (replacements | {"tested_commit": str}).items():
        monkeypatch.setattr(running, name, value)
    arguments = running.parse(["fanout", "put_c1", "--record"])
    with pytest.raises(SystemExit):
        running.measure_all(arguments, tmp_path)
    running.measure_all(arguments, tmp_path)
    assert measure.call_args_list[2].args[0] == ["put_c1"]
    history = History.load(recorded)
    assert [history.verdict(name, "etcd") for name in arguments.names] == ["win", "unconfirmed"]
