"""Derives the formulas from the measurements, and renders both for the pages."""

from __future__ import annotations

import math
from pathlib import Path
from typing import Any, NamedTuple

from tests.bench.report import ROOT

PAGE = ROOT / "docs/operating/sizing.md"
DETAILS = ROOT / "tests/bench/RESULTS.md"
RESULTS = Path(__file__).with_name("results.json")
BASE_STEP_BYTES = 256 << 20
QUOTAS = (256 << 20, 512 << 20, 2 << 30)


class Formula(NamedTuple):
    """A fixed number of bytes plus a multiple of the data."""

    base: int
    factor: float

    def at(self, data_bytes: int) -> float:
        """Return the bytes needed for this much data."""
        return self.base + self.factor * data_bytes


def formula(result: dict[str, Any], figure: str) -> Formula:
    """Return a rounded line that is as steep as the steepest series and above every point."""
    slope = max(
        (large[figure] - small[figure]) / (large["data"] - small["data"])
        for small, large in result["series"]
    )
    factor = math.ceil(2 * slope) / 2
    rest = max(row[figure] - factor * row["data"] for pair in result["series"] for row in pair)
    return Formula(max(0, math.ceil(rest / BASE_STEP_BYTES)) * BASE_STEP_BYTES, factor)


def render(result: dict[str, Any]) -> str:
    """Return the formulas, for the sizing page."""
    memory, disk, backup = (formula(result, name) for name in ("memory", "disk", "backup"))
    lines = [
        "<!-- capacity: written by `python -m tests.bench.capacity` -->",
        "",
        f"- **Memory** = {memory.base >> 20} MiB + {memory.factor:g} × quota",
        (
            f"- **Disk** = {disk.base >> 20} MiB + {disk.factor:g} × quota for the data directory, "
            f"plus (retained backups + 1) × {backup.factor:g} × quota"
        ),
        "",
        "| Quota | Memory | Data directory | Each backup |",
        "| --- | --- | --- | --- |",
    ]
    for quota in QUOTAS:
        sizes = (quota, memory.at(quota), disk.at(quota), backup.factor * quota)
        lines.append("| " + " | ".join(f"{size / (1 << 30):g} GiB" for size in sizes) + " |")
    return "\n".join([*lines, "", "<!-- end of capacity -->"])


def render_peaks(result: dict[str, Any]) -> str:
    """Return the measurements, for the benchmark results."""
    lines = [
        "<!-- peaks: written by `python -m tests.bench.capacity` -->",
        "",
        "| Value size | Data | Memory | Memory with catch-up | Data directory | Backup |",
        "| --- | --- | --- | --- | --- | --- |",
    ]
    for pair in result["series"]:
        for row in pair:
            figures = (row[name] for name in ("data", "filled", "memory", "disk", "backup"))
            cells = " | ".join(f"{figure >> 20:,} MiB" for figure in figures)
            lines.append(f"| {row['value']:,} bytes | {cells} |")
    machine = result["machine"]
    facts = (
        f"Measured on {result['date']}, with three members sharing "
        f"{machine['cores']} cores of {machine['cpu']} ({machine['python']})."
    )
    return "\n".join([*lines, "", facts, "", "<!-- end of peaks -->"])
