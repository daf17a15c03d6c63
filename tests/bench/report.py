"""``python -m tests.bench.report [FILE]``: print the results of `make bench` as a table.

The other benchmarks use this module to format numbers and to update their part of a page.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PAGE = HERE / "RESULTS.md"

ROWS: dict[str, tuple[str, tuple[tuple[str, str], ...]]] = {
    "put_c1": ("put, one caller", (("p50_ms", "ms p50"), ("puts_per_s", "/s"))),
    "put_c64": ("put, 64 callers", (("puts_per_s", "/s"), ("p50_ms", "ms p50"))),
    "get_c1": ("linearizable get, one caller", (("p50_ms", "ms p50"), ("gets_per_s", "/s"))),
    "get_c64": ("linearizable get, 64 callers", (("gets_per_s", "/s"), ("p50_ms", "ms p50"))),
    "lock_uncontended": (
        "lock acquire and release, one caller",
        (("pairs_per_s", "pairs/s"), ("p50_ms", "ms p50")),
    ),
    "lock_unawaited": (
        "lock acquire and `release(wait=False)`, one caller",
        (("pairs_per_s", "pairs/s"), ("p50_ms", "ms p50")),
    ),
    "locks_c64": (
        "lock acquire and release, 64 callers on 64 locks",
        (("pairs_per_s", "pairs/s"), ("p50_ms", "ms p50")),
    ),
    "lock_handover": (
        "lock hand-over to the next of 10 waiters",
        (("p50_ms", "ms p50"), ("p99_ms", "ms p99")),
    ),
    "lock_closed": (
        "10 clients looping on one lock",
        (("handovers_per_s", "hand-overs/s"), ("max_to_min", "max/min grants per client")),
    ),
    "semaphore_closed": (
        "20 clients looping on a semaphore of 4",
        (("grants_per_s", "grants/s"), ("p99_ms", "ms p99")),
    ),
    "shared_closed": (
        "9 readers and a writer looping on one lock",
        (("reads_per_s", "reads/s"), ("p50_ms", "ms p50 for the writer")),
    ),
    "schedules_due": (
        "100 schedules due in the same second",
        (("runs_per_s", "runs/s"), ("p50_ms", "ms late p50")),
    ),
    "watch_latency": ("put to watch event", (("p50_ms", "ms p50"), ("p99_ms", "ms p99"))),
    "pubsub": (
        "publish to subscriber, 64 publishers",
        (("messages_per_s", "messages/s"), ("p50_ms", "ms p50")),
    ),
    "publish_many": (
        "publish 100 messages at a time, one caller",
        (("messages_per_s", "messages/s"), ("p50_ms", "ms p50")),
    ),
    "signals": (
        "signal to listener, 64 senders",
        (("messages_per_s", "signals/s"), ("p50_ms", "ms p50")),
    ),
    "requests": (
        "request and reply, 64 callers",
        (("requests_per_s", "requests/s"), ("p50_ms", "ms p50")),
    ),
    "fanout": (
        "event to 1,000 watchers over 10 connections",
        (("deliveries_per_s", "deliveries/s"), ("p50_ms", "ms p50")),
    ),
    "list_1000": (
        "list 1,000 instances",
        (("lists_per_s", "/s"), ("p50_ms", "ms p50"), ("registrations_per_s", "registrations/s")),
    ),
    "start_empty": (
        "start to ready, empty data directory",
        (("ready_s", "s"), ("rss_mb", "MB resident")),
    ),
    "start_million": (
        "start to ready, 1,000,000 keys",
        (("ready_s", "s"), ("rss_mb", "MB resident")),
    ),
}

ROWS |= {
    f"{name}_on_three": (f"{ROWS[name][0]}; three members", ROWS[name][1])
    for name in ("put_c1", "put_c64", "get_c1", "get_c64", "lock_uncontended", "lock_handover")
} | {
    "put_c64_on_a_follower": (
        "put, 64 callers through a follower; three members",
        (("puts_per_s", "/s"), ("p50_ms", "ms p50")),
    )
}
"""Workloads on three members, which share one machine."""


def number(value: float) -> str:
    """Format a number with about three significant digits."""
    if value >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def table(report: dict[str, Any]) -> list[str]:
    """Format the results as a table."""
    lines = [
        "| Workload | Median | Range of the first figure | Background CPU |",
        "| --- | --- | --- | --- |",
    ]
    for name, (title, figures) in ROWS.items():
        result = report["workloads"].get(name)
        if result is None:
            continue
        median, runs = result["median"], result["runs"]
        shown = ", ".join(f"{number(median[key])} {unit}" for key, unit in figures)
        first = [run[figures[0][0]] for run in runs]
        others = median.get("other_cpu_percent")
        lines.append(
            f"| {title} | {shown} | {number(min(first))} … {number(max(first))} "
            f"| {'–' if others is None else f'{others:.0f} %'} |"
        )
    return lines


def summary(report: dict[str, Any]) -> str:
    """Describe the machine and the run, followed by the table."""
    machine, before, after = report["machine"], report["disk_before"], report["disk_after"]
    runs = max(len(result["runs"]) for result in report["workloads"].values())
    facts = (
        f"Measured at {report['taken_at']} on {machine['cores']} cores of {machine['cpu']}, "
        f"{machine['memory_gb']} GB, {machine['system']}, {machine['filesystem']}, "
        f"{machine['python']}; {runs} runs of each workload. In the same run a write of 2.3 kB "
        f"with fdatasync took {before['p50_ms']:.2f} ms before and {after['p50_ms']:.2f} ms after "
        f"(p50; p99 {before['p99_ms']:.2f} and {after['p99_ms']:.2f} ms). Background CPU is what "
        "other programs used during the run, as a percentage of one core."
    )
    return "\n".join([facts, "", *table(report)])


def replaced(text: str, part: str) -> str:
    """Replace a generated part of a page. The first and last lines of ``part`` are its markers."""
    begin, end = part.split("\n", 1)[0], part.rsplit("\n", 1)[1]
    head, _, rest = text.partition(begin)
    return head + part + rest.partition(end)[2]


def main(argv: list[str]) -> int:
    """Print the table."""
    source = Path(argv[0]) if argv else ROOT / "bench-results" / "bench.json"
    print(summary(json.loads(source.read_text())))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))


def tested_commit() -> str:
    """Return the current commit, marked if the server or the SDK differs from it."""

    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).strip()

    is_modified = bool(git("status", "--porcelain", "coordinator", "sdk/coordinator_sdk"))
    return git("rev-parse", "--short", "HEAD") + "-dirty" * is_modified
