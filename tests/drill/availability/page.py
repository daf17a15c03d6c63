"""Writes the results into the manual.

``python -m tests.drill.availability.page REPORT.json`` does so from a saved report.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from tests.bench.peers.report import table
from tests.bench.report import ROOT, replaced
from tests.drill.availability.results import SYSTEMS, Row, misses_goal

PAGE = ROOT / "docs" / "availability.md"
BEGIN = "<!-- results: written by `make drill NAME=availability ARGS=--page` -->"
END = "<!-- end of results -->"
HEAD = ["Round trip (ms)", "Fault", "Route", "Lost locks", "Longest gap (s)", "Failed calls"]


def _cells(row: Row) -> list[str]:
    def both(key: str) -> str:
        ours, theirs = (f"{row[system][key]:,}" if system in row else "n/a" for system in SYSTEMS)
        return f"{ours} ({theirs})"

    return [
        str(row["round_trip_ms"]),
        row["fault"].replace("-", " "),
        row["route"],
        both("lost_locks"),
        f"**{both('gap_s')}**" if misses_goal(row) else both("gap_s"),
        both("failed_calls"),
    ]


def write_page(report: dict[str, Any], page: Path = PAGE) -> None:
    """Replace the page's results, unless a trial was invalid or did not finish."""
    if report["errors"]:
        raise SystemExit(f"{page.name} was not written, because the report lists errors")
    machine = report["machine"]
    summary = (
        f"The figures for etcd {report['etcd_version']} are in parentheses. "
        f"Coordinator's gap is longer than etcd's in {len(report['missed_goals'])} of "
        f"{len(report['rows'])} rows, shown in bold."
    )
    facts = (
        f"Measured once on {report['taken_at'][:10]}, "
        f"with faults of {report['fault_seconds']:g} s. "
        f"All processes shared {machine['cores']} cores of {machine['cpu']}, "
        f"which were {report['cpu_busy_percent']:.0f}% busy. "
        f"The links added {report['link_lag_p99_ms']} ms to their intended delay "
        "(99th percentile of the worst row)."
    )
    part = "\n\n".join([BEGIN, summary, table(HEAD, map(_cells, report["rows"])), facts, END])
    page.write_text(replaced(page.read_text(encoding="utf-8"), part), encoding="utf-8")


if __name__ == "__main__":
    write_page(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))
