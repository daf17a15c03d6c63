"""The tables that this benchmark writes: end users on the performance page, the rest in detail."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.bench.report import ROOT, number
from tests.bench.subscribers.conditions import comparable
from tests.bench.subscribers.holder import LOCKS
from tests.bench.subscribers.scenarios import OUTAGE_SECONDS, Result
from tests.bench.verdicts import verdict

PAGES = {
    ROOT / "docs" / "performance.md": ("latency", "users"),
    ROOT / "tests" / "bench" / "RESULTS.md": ("wildcard", "relay", "idle"),
}
RECORDED = Path(__file__).with_name("results.json")
RUNS_KEPT = 3
BUSY_PERCENT = 20
"""The CPU use of other programs, in percent of one core, from which the page mentions it."""
BUSY_WARNING = "**Other programs kept the machine busy in some of these runs.**"
TITLES = {
    "wildcard": "One wildcard over {size:,} topics, disconnected for {outage:g} s",
    "relay": "A relay with {size:,} subscriptions, disconnected for {outage:g} s",
    "latency": "{size:,} end users, with spare CPU",
    "users": "{size:,} end users, through a rolling restart",
    "idle": "{size:,} short-lived topics",
}
JUDGED: dict[str, Callable[[Result], float]] = {
    "Median latency (ms)": lambda run: run["steady"]["p50_ms"],
    "p99 latency (ms)": lambda run: run["steady"]["p99_ms"],
    "Servers' CPU with messages (% of one core)": lambda run: run["steady"]["server_percent"],
    "Servers' CPU without messages (% of one core)": lambda run: run["quiet"]["server_percent"],
}
"""The rows of `latency` that get a verdict."""

Results = dict[str, dict[str, list[Result]]]
"""The runs by scenario and system, the oldest first."""


def recorded() -> Results:
    """Return the results that the pages show."""
    return json.loads(RECORDED.read_text())


def including(runs: list[Result], new: Result) -> list[Result]:
    """Add a run to the latest ones that had the same conditions."""
    keys = ("commit", "version")
    alike = [run for run in runs if all(run[key] == new[key] for key in keys)]
    return [*comparable(alike, new), new][-RUNS_KEPT:]


def section(results: Results, scenarios: Iterable[str]) -> str:
    """Return a table for each of these scenarios, between the markers."""
    lines = ["<!-- subscribers: written by `python -m tests.bench.subscribers` -->", ""]
    for scenario in scenarios:
        sides = results.get(scenario, {})
        ours = sides.get("ours")
        if ours and (nats := comparable(sides.get("nats", []), ours[-1])):
            lines += [*_table(scenario, ours, nats), "", _conditions(ours, nats), ""]
        else:
            lines += [f"The scenario `{scenario}` has no comparable runs of both systems.", ""]
    return "\n".join([*lines, "<!-- end of subscribers -->"])


def _machine(run: Result) -> str:
    return "{cores} cores of {cpu} ({python})".format(**run["machine"])


def _conditions(ours: list[Result], nats: list[Result]) -> str:
    last = ours[-1]
    measured = (
        f"Commit `{last['commit']}` was measured on {last['taken_at'][:10]}, with servers and "
        f"clients sharing {_machine(last)}."
    )
    sentences = [measured]
    if any(one["others_percent"] >= BUSY_PERCENT for run in ours + nats for one in _windows(run)):
        sentences.append(BUSY_WARNING)
    return " ".join(sentences)


def _table(scenario: str, ours: list[Result], nats: list[Result]) -> list[str]:
    title = TITLES[scenario].format(size=ours[-1]["size"], outage=OUTAGE_SECONDS)
    peer = f"NATS {nats[-1]['version']}" + ("" if nats[-1]["syncs"] else ", without syncs")
    rows = [[title, "Coordinator", peer, "Result"], ["---"] * 4]
    for label in cells(scenario, ours[-1]):
        result = "–"
        if figure := JUDGED.get(label):
            pairs = [(figure(one), figure(other)) for one, other in zip(ours, nats, strict=False)]
            result = verdict(pairs, lower_is_better=True)
        rows.append([label, _cell(scenario, label, ours), _cell(scenario, label, nats), result])
    columns = 4 if scenario == "latency" else 3
    return [f"| {' | '.join(row[:columns])} |" for row in rows]


def _cell(scenario: str, label: str, runs: list[Result]) -> str:
    return "; ".join(filter(None, (cells(scenario, run).get(label) for run in runs))) or "–"


def cells(scenario: str, run: Result) -> dict[str, str]:
    """Return the figures of one run, by the labels of the rows."""
    if scenario == "latency":
        return {
            **{label: number(figure(run)) for label, figure in JUDGED.items()},
            "Idle share of the machine with messages (%)": f"{run['steady']['idle_percent']:.0f}",
        }
    if scenario == "users":
        return _user_cells(run)
    if scenario == "idle":
        return {
            "Peak memory in each fifth of the run": _series(run["memory_mb"], "MB"),
            "Peak quota usage or stream size": _series(run["stored_mb"], "MB"),
            "New topics per second": number(run["topics_per_s"]),
        }
    windows, live = _windows(run), run["live_s"]
    percents = (f"{each['server_percent']:.0f}%" for each in windows)
    return {
        "Median latency, before → after": _series([each["p50_ms"] for each in windows], "ms"),
        "p99 latency, before → after": _series([each["p99_ms"] for each in windows], "ms"),
        "Server CPU (one core), before → after": " → ".join(percents),
        "Messages lost / repeated": "{lost:,} / {repeated:,} of {published:,}".format(**run),
        "Time from reconnecting until live": "never" if live is None else f"{live:.2f} s",
    }


def _user_cells(run: Result) -> dict[str, str]:
    def longest(figure: str) -> str:
        values = [restart[figure] for restart in run["restarts"]]
        return "timeout" if None in values else number(max(values))

    def total(figure: str) -> str:
        return number(sum(restart[figure] for restart in run["restarts"]))

    column = {
        "Slowest delivery during the restart (s)": number(run["slowest_s"]),
        "Messages lost": f"{run['lost']:,}",
        "Messages repeated": f"{run['repeated']:,}",
        "Connecting all users from nothing (s)": number(run["cold_start_s"]),
        "Slowest recovery from one server's restart (s)": longest("recovery_s"),
        "Servers' CPU time in all recoveries (s)": total("server_s"),
        "Load generator's CPU time in all recoveries (s)": total("client_s"),
        "Longest delay inside the load generator (s)": longest("generator_delay_s"),
    }
    if handshakes := run.get("handshakes"):
        column |= {
            "Slowest ping of the lock holder (s)": longest("member_delay_s"),
            f"Locks lost, of {LOCKS}": str(run["locks_lost"]),
            "Handshakes per broken connection": number(
                handshakes["started"] / handshakes["broken"]
            ),
            "Handshakes abandoned": "{abandoned:,} of {started:,}".format(**handshakes),
        }
    return column


def _windows(run: Result) -> list[Result]:
    return [run[name] for name in ("quiet", "steady", "before", "after") if name in run]


def _series(values: list[float], unit: str) -> str:
    return f"{' → '.join(map(number, values))} {unit}"
