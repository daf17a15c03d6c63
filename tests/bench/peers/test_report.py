"""Which runs are kept, and what the pages say about them."""

from __future__ import annotations

from functools import reduce
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.bench.peers import __main__ as running
from tests.bench.peers import report, summary
from tests.bench.peers.conditions import BUSY_WARNING, conditions
from tests.bench.peers.history import History
from tests.bench.peers.plan import COMPARED, PUBLISHED
from tests.bench.peers.results import Run
from tests.bench.peers.servers import OURS
from tests.bench.subscribers.page import JUDGED
from tests.bench.verdicts import Verdict

MACHINE = dict.fromkeys(("cores", "cpu", "memory_gb", "system", "filesystem", "python"), "x")
COSTS = {"server_cpu_us": 11.0, "client_cpu_us": 22.0, "other_cpu_percent": 1.0}
TIES = dict.fromkeys(PUBLISHED, Verdict.TIE)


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
    """Each line of the details names its own version and commit."""
    history = history_of(run_of({"fanout": 200, "put_c1": 50}, "3.5.1"), run_of({"fanout": 200}))
    details = report.details(history, {"fanout": {"etcd": {"min": 3}}})
    assert "| etcd 3.5.1 | `abc` | 100 ms p50 | 11.0 / 22.0 | 0.50 | unconfirmed | – |" in details
    assert (
        "| etcd 3.5.30 | `abc` | 100 deliveries/s | 11.0 / 22.0 | 2.00 | unconfirmed |" in details
    )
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


def test_no_table_mixes_machines() -> None:
    """A published table loses the other machine's rows, and the details are split."""
    old = run_of(dict.fromkeys(("lock_default", "failover_frozen", "grpc_put_1x1"), 50))
    new = run_of({"failover_killed": 50})
    assert history_of(old, new).runs[1].rows == old.rows
    new.machine = MACHINE | {"cpu": "another"}
    history = history_of(old, new)
    assert list(history.runs[1].rows) == ["grpc_put_1x1"]
    parts = report.details(history, {}).split("\n\n")
    tables = dict(zip(parts[::2], parts[1::2], strict=True))
    for run, name in ((old, "grpc_put_1x1"), (new, "failover_killed")):
        (caption,) = (caption for caption, table in tables.items() if name in table)
        assert run.platform in caption


def test_the_conditions_state_each_fact_once() -> None:
    """Tables are named only if they differ, and one busy run is enough for the warning."""
    first, second = run_of({"fanout": 1}), run_of({"fanout": 1})
    tables = {"zones": [first, first], "servers": [second]}
    assert conditions(tables) == conditions({"zones": [first]})
    second.commit, second.taken_at = "def", "2026-02-02"
    second.rows["fanout"][OURS][0]["other_cpu_percent"] = 100
    text = conditions(tables)
    facts = ["zones", "abc", first.taken_at, "servers", "def", second.taken_at, first.platform]
    assert all(text.count(fact) == 1 for fact in (*facts, BUSY_WARNING))
    assert sorted(facts, key=text.index) == facts


def test_the_key_exchange_appears_with_a_tls_figure() -> None:
    """Each system has its own, and none is claimed for a run that did not record it."""
    run = run_of({"lock_default": 50})
    assert "TLS" not in report.details(history_of(run), {})
    for system, group in ((OURS, 24), ("etcd", 29)):
        run.rows["lock_default"][system][0]["tls_group"] = group
    caption, table = report.details(history_of(run), {}).split("\n\n")[:2]
    for name, line in zip(("P-384", "X25519"), table.splitlines()[2:], strict=True):
        assert name in line
        assert name in caption


def test_failed_calls_appear_beside_each_gap() -> None:
    """A figure that was not recorded is not shown as zero."""
    name = "failover_frozen"
    run = run_of({name: 200})
    assert "%" not in report.comparison(history_of(run), [name])
    for system, percent in ((OURS, 0), ("etcd", 33.3)):
        run.rows[name][system][0][COMPARED[name].failed] = percent
    ours, theirs = report.comparison(history_of(run), [name]).splitlines()[-1].split("|")[2:4]
    assert " 0.0%" in ours
    assert " 33.3%" in theirs


@pytest.mark.parametrize("others", [Verdict.TIE, Verdict.LOSS])
def test_the_summary_omits_no_loss(others: Verdict) -> None:
    """Each published row changes the sentence in its own way, whatever else was lost."""
    verdicts = dict.fromkeys(PUBLISHED, others)
    changed = Verdict.LOSS if others is Verdict.TIE else Verdict.TIE
    sentences = [summary.summary(verdicts | {name: changed}, {}) for name in PUBLISHED]
    sentences += [summary.summary(verdicts, {word: Verdict.LOSS}) for word in summary.SUBSCRIBERS]
    sentences.append(summary.summary(verdicts, {}))
    assert len(set(sentences)) == len(sentences)


def test_the_summary_claims_only_confirmed_wins() -> None:
    """One unconfirmed row suspends all claims."""
    won = {"discover_default": Verdict.WIN}
    assert summary.CALLS["discover_default"] in summary.summary(won, {})
    assert summary.summary(won | {"pubsub_redis": Verdict.UNCONFIRMED}, {}) == summary.UNCONFIRMED


def test_the_summary_separates_wins_ties_and_losses() -> None:
    """Each workload appears only in the sentence for its verdict."""
    verdicts = TIES | {"discover_default": Verdict.WIN, "lock_default": Verdict.LOSS}
    sentences = summary.summary(verdicts, {}).splitlines()
    for call, expected in zip(("discover", "register", "lock"), sentences, strict=True):
        assert [one for one in sentences if summary.CALLS[f"{call}_default"] in one] == [expected]


def test_the_verdicts_against_nats_are_found() -> None:
    """Each of them has a subject, and the other tables on the page do not contribute."""
    assert all(any(word in label for word in summary.SUBSCRIBERS) for label in JUDGED)
    page = "| a | 1 | win |\n<!-- subscribers -->\n| b | 1 | loss |\n<!-- end of subscribers -->"
    assert report.subscriber_verdicts(page) == {"b": Verdict.LOSS}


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
