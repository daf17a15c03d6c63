"""This benchmark's tables: latency on the performance page, the rest in RESULTS.md."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.bench.key_exchange import described
from tests.bench.report import ROOT, number
from tests.bench.subscribers.conditions import comparable
from tests.bench.subscribers.holder import LOCKS
from tests.bench.subscribers.scenarios import OUTAGE_SECONDS, PLANNED, RESTARTS, Result
from tests.bench.verdicts import verdict

DETAILS = ROOT / "tests" / "bench" / "RESULTS.md"
PAGES = {
    ROOT / "docs" / "performance.md": ("latency",),
    DETAILS: (*RESTARTS, "wildcard", "relay", "idle"),
}
BEGIN = "<!-- subscribers: written by `python -m tests.bench.subscribers` -->"
END = "<!-- end of subscribers -->"
SIZING_BEGIN = "<!-- spare CPU: written by `python -m tests.bench.subscribers` -->"
SIZING_END = "<!-- end of spare CPU -->"
RECORDED = Path(__file__).with_name("results.json")
RUNS_KEPT = 3
BUSY_PERCENT = 20
"""The CPU use of other programs, in percent of one core, from which the page mentions it."""
BUSY_WARNING = "**Other programs kept the machine busy in some of these runs.**"
TITLES = {
    "wildcard": "One wildcard over {size:,} topics, disconnected for {outage:g} s",
    "relay": "A relay with {size:,} subscriptions, disconnected for {outage:g} s",
    "latency": "{size:,} end users, with spare CPU",
    "planned": "Planned restart: {size:,} end users, with spare CPU",
    "planned-busy": "Planned restart: {size:,} end users, on a busy machine",
    "hurried": "Hurried restart: {size:,} end users, on a busy machine",
    "idle": "{size:,} short-lived topics",
}
JUDGED: dict[str, Callable[[Result], float]] = {
    "Median latency (ms)": lambda run: run["steady"]["p50_ms"],
    "p99 latency (ms)": lambda run: run["steady"]["p99_ms"],
    "Servers' CPU with messages (% of one core)": lambda run: run["steady"]["server_percent"],
    "Servers' CPU without messages (% of one core)": lambda run: run["quiet"]["server_percent"],
}
"""The rows of `latency` that get a verdict."""
PLANNED_TIMES: dict[str, Callable[[Result], float]] = {
    "p99 delivery (s)": lambda run: run["p99_ms"] / 1000,
    "Slowest delivery (s)": lambda run: run["slowest_s"],
    "Duration of the procedure (s)": lambda run: run["duration_s"],
}
SIZING: dict[str, Callable[[Result], float]] = {
    "Busiest member beforehand (% of one core)": lambda run: max(run["steady"]["member_percents"]),
    "Idle share of the machine beforehand (%)": lambda run: run["steady"]["idle_percent"],
    "Longest wait for standbys (s)": lambda run: max(one["elapsed_s"] for one in run["pauses"]),
}

Results = dict[str, dict[str, list[Result]]]
"""The runs by scenario and system, the oldest first."""


def recorded() -> Results:
    """Return the results that the pages show."""
    return json.loads(RECORDED.read_text())


def including(runs: list[Result], new: Result) -> list[Result]:
    """Add a run to the latest ones that had the same conditions."""
    keys = ("commit", "version", "replicas")
    alike = [run for run in runs if all(run.get(key) == new.get(key) for key in keys)]
    return [*comparable(alike, new), new][-RUNS_KEPT:]


def section(results: Results, scenarios: Iterable[str]) -> str:
    """Return a table for each of these scenarios, between the markers.

    A table's conditions precede it, unless they are those of the table before.
    """
    lines = [BEGIN, ""]
    previous = ""
    for scenario in scenarios:
        sides = results.get(scenario, {})
        ours = sides.get("ours")
        if ours and (nats := comparable(sides.get("nats", []), ours[-1])):
            conditions = _conditions(ours, nats)
            if conditions != previous:
                lines += [conditions, ""]
            lines += [*_table(scenario, ours, nats), ""]
            previous = conditions
        else:
            lines += [f"The scenario `{scenario}` has no comparable runs of both systems.", ""]
    return "\n".join([*lines, END])


def sizing_section(results: Results) -> str:
    """Return Coordinator's planned restarts, with a column for each size, between the markers."""
    columns = {name: runs for name in PLANNED if (runs := results.get(name, {}).get("ours"))}
    if not columns:
        return f"{SIZING_BEGIN}\n\nNo planned restart has been recorded.\n\n{SIZING_END}"
    rows = [
        ["Planned restart", *(f"{runs[-1]['size']:,} subscribers" for runs in columns.values())]
    ]
    rows.append(["---"] * len(rows[0]))
    for label, figure in SIZING.items():
        rows.append(
            [label, *("; ".join(number(figure(run)) for run in runs) for runs in columns.values())]
        )
    table = [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([SIZING_BEGIN, "", *table, "", SIZING_END])


def _conditions(ours: list[Result], nats: list[Result]) -> str:
    last = ours[-1]
    machine = "{cores} cores of {cpu} ({python})".format(**last["machine"])
    text = (
        f"The following figures are from commit `{last['commit']}`, measured on "
        f"{last['taken_at'][:10]} with servers and clients sharing {machine}."
    ) + described(last["machine"])
    if any(one["others_percent"] >= BUSY_PERCENT for run in ours + nats for one in _windows(run)):
        return f"{text} {BUSY_WARNING}"
    return text


def _table(scenario: str, ours: list[Result], nats: list[Result]) -> list[str]:
    title = TITLES[scenario].format(size=ours[-1]["size"], outage=OUTAGE_SECONDS)
    peer = f"NATS {nats[-1]['version']}" + ("" if nats[-1]["syncs"] else ", without syncs")
    if scenario in RESTARTS:
        is_replicated = nats[-1].get("replicas", 1) > 1
        peer += ", replicated consumers" if is_replicated else ", unreplicated consumers"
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
    if scenario in RESTARTS:
        return _restart_cells(scenario, run)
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


def _restart_cells(scenario: str, run: Result) -> dict[str, str]:
    if scenario in PLANNED:
        column = {label: number(figure(run)) for label, figure in PLANNED_TIMES.items()}
    else:
        duration_s = sum(restart["elapsed_s"] for restart in run["restarts"])
        column = {
            "Slowest delivery (s)": number(run["slowest_s"]),
            "Duration of the procedure (s)": number(duration_s),
        }
    column["Messages lost"] = f"{run['lost']:,}"
    column["Messages repeated"] = f"{run['repeated']:,}"
    if run["locks_lost"] is not None:
        column[f"Locks lost, of {LOCKS}"] = str(run["locks_lost"])
    return column


def _windows(run: Result) -> list[Result]:
    return [run[name] for name in ("quiet", "steady", "before", "after") if name in run]


def _series(values: list[float], unit: str) -> str:
    return f"{' → '.join(map(number, values))} {unit}"
