"""Writes the results into RESULTS.md.

``python -m tests.drill.availability.page REPORT.json`` does so from a saved report.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from tests.bench.peers.report import table
from tests.bench.report import replaced
from tests.drill.availability.results import SYSTEMS, Row, is_behind_etcd

PAGE = Path(__file__).resolve().with_name("RESULTS.md")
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


def _figure(value: float | None) -> str:
    return "never" if value is None else f"{value:,}"


def _cell(row: Row, key: str) -> str:
    """Format each system's value, in bold if Coordinator's gap is the longer one."""
    values = {system: row[system][key] for system in SYSTEMS if key in row.get(system, ())}
    text = _figure(values["coordinator"]) if "coordinator" in values else "n/a"
    if "etcd" in values:
        text += f" ({_figure(values['etcd'])})"
    return f"**{text}**" if key == "gap_s" and is_behind_etcd(row) else text


def _cells(row: Row) -> list[str]:
    keys = ("lost_locks", "gap_s", "failed_calls", "watcher_s", "waiter_s")
    return [
        str(row["round_trip_ms"]),
        row["fault"].replace("-", " "),
        row["route"],
        *(_cell(row, key) for key in keys),
    ]


def write_page(report: dict[str, Any], page: Path = PAGE) -> None:
    """Replace the page's results, and name the trials that were invalid or did not finish."""
    if not report["rows"]:
        raise SystemExit(f"{page.name} was not written, because nothing was measured")
    compared = sum("etcd" in row and "coordinator" in row for row in report["rows"])
    machine = report["machine"]
    caption = (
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
    part = "\n\n".join([BEGIN, caption, table(HEAD, map(_cells, report["rows"])), facts, END])
    page.write_text(replaced(page.read_text(encoding="utf-8"), part), encoding="utf-8")


if __name__ == "__main__":
    write_page(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))
