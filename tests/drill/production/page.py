"""Writes the result of a soak to the benchmark results, one paragraph for each engine."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.bench.report import ROOT, replaced

PAGE = ROOT / "tests/bench/RESULTS.md"
ENGINES = {"raft": "Raft", "postgres": "PostgreSQL"}


def write_page(report: dict[str, Any], page: Path = PAGE) -> None:
    """Replace the result for the report's engine."""
    if "megabytes_per_hour" not in report:
        raise SystemExit(f"{page.name} was not written, because no full soak was measured")
    engine, rates = report["engine"], report["megabytes_per_hour"]
    members = {name: rate for name, rate in rates.items() if name in report["members"]}
    others = {name: rate for name, rate in rates.items() if name not in members}
    machine = report["machine"]
    result = (
        f"With the {ENGINES[engine]} engine, the fastest growth in the second half of a "
        f"{report['planned_seconds'] / 60:.0f}-minute run was "
        f"{max(members.values()):.1f} MB an hour for a member, and "
        f"{max(others.values()):.1f} MB an hour for an application or the agent. "
        f"The run had {report['orders']:,} orders and {report['rounds']:,} rounds of short-lived "
        f"clients. It was measured on {report['taken_at'][:10]}, with all processes sharing "
        f"{machine['cores']} cores of {machine['cpu']}."
    )
    begin = f"<!-- soak on {engine}: written by `python -m tests.drill production --page` -->"
    part = "\n\n".join([begin, result, f"<!-- end of soak on {engine} -->"])
    page.write_text(replaced(page.read_text(encoding="utf-8"), part), encoding="utf-8")
