"""The part of the performance page that this benchmark writes."""

from __future__ import annotations

import json
from pathlib import Path

from tests.bench.report import ROOT, number
from tests.bench.subscribers.scenarios import LOCKS, OUTAGE_SECONDS, SIZES, Result

PAGE = ROOT / "docs" / "performance.md"
RECORDED = Path(__file__).with_name("results.json")
BUSY_PERCENT = 20
"""The CPU use of other programs, in percent of one core, from which the page mentions it."""
BUSY_WARNING = (
    "**Other programs kept the machine busy in some of these runs.** The times include waiting "
    "for a core, and the load varied, so they do not show which system is faster."
)
TITLES = {
    "wildcard": "One wildcard over {size:,} topics, disconnected for {outage:g} s",
    "relay": "A relay with {size:,} subscriptions, disconnected for {outage:g} s",
    "users": "{size:,} end users with a topic each, through a rolling restart",
    "idle": "{size:,} short-lived topics",
}

Results = dict[str, dict[str, Result]]
"""The results by scenario and system."""


def recorded() -> Results:
    """Return the results that the page shows."""
    return json.loads(RECORDED.read_text())


def section(results: Results) -> str:
    """Return a table for each scenario that has run on both systems, between the markers."""
    lines = ["<!-- subscribers: written by `python -m tests.bench.subscribers` -->", ""]
    for scenario in TITLES:
        if len(sides := results.get(scenario, {})) == 2:
            lines += [*_table(scenario, sides["ours"], sides["nats"]), ""]
        elif sides:
            lines += [f"The scenario `{scenario}` has not been measured on both systems.", ""]
    conditions = {_conditions(side) for sides in results.values() for side in sides.values()}
    windows = [w for sides in results.values() for side in sides.values() for w in _windows(side)]
    if any(window["others_percent"] >= BUSY_PERCENT for window in windows):
        lines[2:2] = [BUSY_WARNING, ""]
    return "\n".join([*lines, *sorted(conditions), "", "<!-- end of subscribers -->"])


def _conditions(side: Result) -> str:
    machine = side["machine"]
    return (
        f"Measured on {side['taken_at'][:10]}, with servers and clients sharing "
        f"{machine['cores']} cores of {machine['cpu']} ({machine['python']})."
    )


def _table(scenario: str, ours: Result, nats: Result) -> list[str]:
    title = TITLES[scenario].format(size=ours["size"], outage=OUTAGE_SECONDS)
    left, right = cells(scenario, ours), cells(scenario, nats)
    rows = [(title, "Coordinator", f"NATS {nats['version']}"), ("---", "---", "---")]
    rows += [(label, left[label], right[label]) for label in left]
    if {ours["size"], nats["size"]} != {SIZES[scenario]}:
        label = f"Topics in this run (a full run has {SIZES[scenario]:,})"
        rows.append((label, f"{ours['size']:,}", f"{nats['size']:,}"))
    niceness = [str(side.get("niceness", 0)) for side in (ours, nats)]
    if niceness[0] != niceness[1]:
        rows.append(("CPU priority (`nice`)", niceness[0], niceness[1]))
    loads = [[each["others_percent"] for each in _windows(side)] for side in (ours, nats)]
    if any(percent >= BUSY_PERCENT for load in loads for percent in load):
        label = "CPU use of unrelated programs, which adds latency"
        rows.append((label, _percents(loads[0]), _percents(loads[1])))
    return [f"| {' | '.join(row)} |" for row in rows]


def cells(scenario: str, side: Result) -> dict[str, str]:
    """Return one system's column of a table, by the labels of the rows."""
    if scenario == "idle":
        return {
            "Peak memory in each fifth of the run": _series(side["memory_mb"], "MB"),
            "Peak quota usage or stream size": _series(side["stored_mb"], "MB"),
            "New topics per second": number(side["topics_per_s"]),
        }
    windows = _windows(side)
    when = "before the restart" if scenario == "users" else "before → after"
    column = {
        f"Median latency, {when}": _series([each["p50_ms"] for each in windows], "ms"),
        f"p99 latency, {when}": _series([each["p99_ms"] for each in windows], "ms"),
        f"Server CPU (one core), {when}": _percents([each["server_percent"] for each in windows]),
        "Messages lost / repeated": "{lost:,} / {repeated:,} of {published:,}".format(**side),
    }
    if scenario == "users":
        lost = side["locks_lost"]
        column["Slowest delivery"] = f"{number(side['slowest_s'])} s"
        column["Locks lost"] = "–" if lost is None else f"{lost} of {LOCKS}"
    else:
        live = side["live_s"]
        column["Time from reconnecting until live"] = "never" if live is None else f"{live:.2f} s"
    return column


def _windows(side: Result) -> list[Result]:
    return [side[name] for name in ("steady", "before", "after") if name in side]


def _series(values: list[float], unit: str) -> str:
    return f"{' → '.join(map(number, values))} {unit}"


def _percents(values: list[float]) -> str:
    return " → ".join(f"{value:.0f}%" for value in values)
