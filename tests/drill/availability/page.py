"""Writes a summary of the results into the manual, and all rows into RESULTS.md.

``python -m tests.drill.availability.page REPORT.json`` does so from a saved report.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from tests.bench.peers.report import table
from tests.bench.peers.summary import listed
from tests.bench.report import ROOT, replaced
from tests.drill.availability.results import STANDBY, SYSTEMS, Row, is_behind_etcd

PAGE = ROOT / "docs" / "availability.md"
DETAILS = Path(__file__).resolve().with_name("RESULTS.md")
BEGIN = "<!-- results: written by `make drill NAME=availability ARGS=--page` -->"
END = "<!-- end of results -->"
HEAD = [
    "Round trip (ms)",
    "Fault",
    "Route",
    "Lost locks",
    "Longest gap (s)",
    "Failed calls",
    "Watcher (s)",
    "Waiter (s)",
]
SUMMARY_COLUMNS = {
    "Lost locks": ("lost_locks", None),
    "Failed calls": ("failed_calls", None),
    "Gap with a standby (s)": ("gap_s", STANDBY),
    "Gap without a standby (s)": ("gap_s", "direct"),
    "Gap through HAProxy (s)": ("gap_s", "HAProxy"),
    "Watcher (s)": ("watcher_s", None),
    "Waiter (s)": ("waiter_s", None),
}
"""The measurement and the route of each column; None stands for all routes."""


def _figure(value: float | None) -> str:
    return "never" if value is None else f"{value:,}"


def _worst(rows: list[Row], key: str) -> str:
    """Format each system's worst value, in bold if Coordinator's gap is the longer one."""
    worst: Row = {}
    for system in SYSTEMS:
        if values := [row[system][key] for row in rows if key in row.get(system, ())]:
            worst[system] = {key: None if None in values else max(values)}
    text = _figure(worst["coordinator"][key]) if "coordinator" in worst else "n/a"
    if "etcd" in worst:
        text += f" ({_figure(worst['etcd'][key])})"
    return f"**{text}**" if key == "gap_s" and is_behind_etcd(worst) else text


def _summary_table(rows: list[Row]) -> str:
    """Return a table with one line for each fault."""
    lines = []
    for fault in dict.fromkeys(row["fault"] for row in rows):
        trials = [row for row in rows if row["fault"] == fault]
        cells = [
            _worst([row for row in trials if route in (None, row["route"])], key)
            for key, route in SUMMARY_COLUMNS.values()
        ]
        lines.append([fault.replace("-", " "), *cells])
    return table(["Fault", *SUMMARY_COLUMNS], lines)


def _cells(row: Row) -> list[str]:
    keys = ("lost_locks", "gap_s", "failed_calls", "watcher_s", "waiter_s")
    return [
        str(row["round_trip_ms"]),
        row["fault"].replace("-", " "),
        row["route"],
        *(_worst([row], key) for key in keys),
    ]


def write_page(report: dict[str, Any], page: Path = PAGE, details: Path = DETAILS) -> None:
    """Replace both pages' results, and name the trials that were invalid or did not finish."""
    if not report["rows"]:
        raise SystemExit(f"{page.name} was not written, because nothing was measured")
    compared = sum("etcd" in row and "coordinator" in row for row in report["rows"])
    machine = report["machine"]
    distances = sorted({row["round_trip_ms"] for row in report["rows"]})
    summary_caption = (
        f"Each figure is the worst at round trips of {listed(map(str, distances))} ms between "
        f"members. The figures for etcd {report['etcd_version']} are in parentheses, and a gap "
        "that is longer than etcd's is bold."
    )
    details_caption = (
        f"The figures for etcd {report['etcd_version']} are in parentheses. "
        f"Coordinator's gap is longer than etcd's in {len(report['behind_etcd'])} of "
        f"the {compared} rows that have both, shown in bold."
    )
    facts = (
        f"Measured once on {report['taken_at'][:10]}, "
        f"with faults of {report['fault_seconds']:g} s. "
        f"All processes shared {machine['cores']} cores of {machine['cpu']}, "
        f"which were {report['cpu_busy_percent']:.0f}% busy. "
        f"The links added {report['link_lag_p99_ms']} ms to their intended delay "
        "(99th percentile of the worst row)."
    )
    if missing := [text.partition(":")[0] for text in (*report["errors"], *report["skipped"])]:
        facts += f" These trials have no valid result: {'; '.join(missing)}."
    for path, caption, rows in (
        (page, summary_caption, _summary_table(report["rows"])),
        (details, details_caption, table(HEAD, map(_cells, report["rows"]))),
    ):
        part = "\n\n".join([BEGIN, caption, rows, facts, END])
        path.write_text(replaced(path.read_text(encoding="utf-8"), part), encoding="utf-8")


if __name__ == "__main__":
    write_page(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))
