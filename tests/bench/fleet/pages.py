"""The parts of the manual that the fleet benchmark writes."""

from __future__ import annotations

import math
from pathlib import Path
from typing import Any

from tests.bench.fleet.discovery import CALLERS, ROUNDS
from tests.bench.fleet.failure import AFTERMATH_SECONDS
from tests.bench.key_exchange import described
from tests.bench.report import ROOT, number

SIZING = ROOT / "docs/operating/sizing.md"
BENCHMARKS = ROOT / "tests" / "bench" / "RESULTS.md"
DETAILS = ROOT / "tests" / "bench" / "peers" / "README.md"
BUSY_MAX = 0.5
"""The share of a core that a member may use in ordinary times."""
GROWTH = 10

Result = dict[str, Any]


def _conditions(result: Result) -> list[str]:
    machine = result["machine"]
    text = (
        f"All fleet figures on this page were measured on {result['taken_at'][:10]}, with servers "
        f"and clients sharing {machine['cores']} cores of {machine['cpu']} ({machine['python']})."
    )
    return ["", text + described(machine)]


def _part(name: str, *lines: str) -> str:
    begin = f"<!-- {name}: written by `python -m tests.bench.fleet` -->"
    return "\n".join([begin, "", *lines, "", f"<!-- end of {name} -->"])


def _line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _table(*titles: str) -> list[str]:
    return [_line(*titles), _line(*["---"] * len(titles))]


def clusters_for(small: Result, large: Result, processes: int) -> tuple[int, Result]:
    """Return how many clusters a larger fleet needs, and the figures of each.

    The figures lie on the line through both measured rows. No cluster is larger than the larger
    row, and none is smaller than the smaller one.
    """
    clusters = math.ceil(processes / large["processes"])
    while True:
        each = processes / clusters
        share = (each - small["processes"]) / (large["processes"] - small["processes"])
        figures = {
            name: small[name] + share * (large[name] - small[name])
            for name in ("leader", "follower", "memory_mb", "changes", "writes")
        }
        if share <= 0 or max(figures["leader"], figures["follower"]) <= BUSY_MAX:
            return clusters, figures
        clusters += 1


def _sizing_line(processes: int, clusters: int, row: Result, basis: str) -> str:
    return _line(
        f"{processes:,}",
        f"{clusters * row['changes']:,g}",
        f"{clusters * row['writes']:,.0f}",
        f"{clusters} × 3",
        f"leader {row['leader']:.0%}, others {row['follower']:.0%}",
        f"{row['memory_mb']:,.0f} MB",
        basis,
    )


def sizing(result: Result) -> str:
    """Return the table of fleets and their clusters."""
    titles = ("Changes/s", "Writes/s", "Clusters × members", "CPU (one core)", "Memory", "Basis")
    lines = _table("Processes", *titles)
    for row in result["sizing"]:
        basis = "Measured"
        if row["copies"] < row["processes"]:
            basis += f" with {row['copies']:,} local copies; the others are extrapolated"
        lines.append(_sizing_line(row["processes"], 1, row, basis))
    small, large = result["sizing"]
    processes = GROWTH * large["processes"]
    lines.append(_sizing_line(processes, *clusters_for(small, large, processes), "Extrapolated"))
    return _part("sizing", *lines, *_conditions(result))


def delivery(result: Result) -> str:
    """Return the paragraph about a change in a large registry."""
    text = (
        f"With {result['instances']:,} instances registered, one change reaches all of "
        f"{result['watchers']:,} watching clients in {number(result['median_ms'])} ms (the median "
        f"of {ROUNDS} changes; the slowest took {number(result['slowest_ms'])} ms). The largest "
        f"member uses {result['memory_mb']:,.0f} MB. Sessions lost during the whole run: "
        f"{result['sessions_lost']:,}."
    )
    return _part("fleet delivery", text, *_conditions(result))


def consul(result: Result) -> str:
    """Return the comparison with Consul."""
    rows = (
        (f"Registrations per second, {CALLERS} connections", "registrations_per_s", ""),
        ("Server CPU time per registration", "server_us_per_registration", " µs"),
        (f"Time until {result['watchers']:,} watchers see a change, median", "median_ms", " ms"),
        (f"The same, slowest of {ROUNDS}", "slowest_ms", " ms"),
    )
    lines = _table("Three servers", "Coordinator", f"Consul {result['version']} (an old release)")
    for title, figure, unit in rows:
        lines.append(_line(title, *(number(result[s][figure]) + unit for s in ("ours", "peer"))))
    return _part("fleet and Consul", *lines, *_conditions(result))


def failure(result: Result) -> str:
    """Return the paragraph about the cost of a member's failure."""
    ours = result["ours"]
    text = (
        f"In a test with {result['clients']:,} clients that each had a session, "
        f"the leader was killed and {ours['lost']:,} sessions were lost. "
    )
    if ours["renewed_s"] is not None:
        text += f"Every client renewed its session within {ours['renewed_s']:.1f} s. "
    text += (
        f"In the {AFTERMATH_SECONDS:g} s after the kill, each of the other members used "
        f"{ours['cores'] / 2:.0%} of a core on average."
    )
    return _part("failure", text)


def parts_of(name: str, result: Result) -> list[tuple[Path, str]]:
    """Return what one part of the benchmark writes, and into which page."""
    writers = {
        "scale": [(SIZING, sizing), (BENCHMARKS, delivery)],
        "consul": [(DETAILS, consul)],
        "failure": [(BENCHMARKS, failure)],
    }
    return [(page, write(result)) for page, write in writers[name]]
