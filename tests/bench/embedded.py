"""``python -m tests.bench.embedded [--check]``: how long tests wait for their coordinators.

Starts them in this process, as the fixtures for pytest do, and as processes; the table goes into
tests/bench/RESULTS.md.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from statistics import median
from typing import Any

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded, embedded_cluster, running, running_cluster
from tests.bench.measure import Idleness, machine_facts
from tests.bench.report import PAGE, ROOT, replaced

BEGIN = "<!-- embedded: written by `python -m tests.bench.embedded` -->"
END = "<!-- end of embedded -->"
RUNS = 9
READY_SHARE_MAX = 0.1
"""The start of each further embedded coordinator, as a share of the start of a process."""
FIRST = (
    "import time; began = time.perf_counter(); "
    "from coordinator_sdk.testing import embedded; server = embedded(); server.__enter__(); "
    "print(time.perf_counter() - began); server.__exit__(None, None, None)"
)


def ready_ms(start: Callable[[], AbstractContextManager[Any]], runs: int = RUNS) -> list[float]:
    """Measure the time until something serves."""
    taken = []
    for _ in range(runs):
        began = time.perf_counter()
        with start():
            taken.append(1000 * (time.perf_counter() - began))
    return taken


def first_ms() -> list[float]:
    """Measure the same of the first one of a process, which loads the server."""
    command = [sys.executable, "-c", FIRST]
    return [1000 * float(subprocess.check_output(command, cwd=ROOT)) for _ in range(3)]


def hour_ms() -> list[float]:
    """Measure the time in which an hour passes, and a lease ends."""
    taken = []
    with embedded() as server, Client(server.url) as client:
        for _ in range(RUNS):
            client.leases.grant(3000, keepalive=False)
            began = time.perf_counter()
            server.clock.advance(3600)
            taken.append(1000 * (time.perf_counter() - began))
    return taken


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.embedded", description=__doc__)
    parser.add_argument("--check", action="store_true", help="exit 1 if embedding saves too little")
    arguments = parser.parse_args(argv)
    rows = {"first `coordinator_server` in a process, including imports": first_ms()}
    idleness = Idleness()
    ready = rows["each subsequent `coordinator_server`"] = ready_ms(embedded)
    rows["`coordinator_cluster`"] = ready_ms(embedded_cluster)
    rows["`clock.advance(3600)`"] = hour_ms()
    others = idleness.others_percent(0)
    process = rows["`running()`, a separate process"] = ready_ms(running, 3)
    rows["`running_cluster()`"] = ready_ms(running_cluster, 3)
    machine = machine_facts(ROOT)
    facts = (
        f"Measured with {machine['cores']} cores of {machine['cpu']}, {machine['system']}, "
        f"{machine['python']}. Other programs used {others:.0f} % of one core."
    )
    table = [
        f"| {what} | {median(taken):,.0f} ms | {min(taken):,.0f} ms |"
        for what, taken in rows.items()
    ]
    head = ["| Step | Median | Fastest |", "| --- | --- | --- |"]
    lines = [BEGIN, "", facts, "", *head, *table, "", END]
    PAGE.write_text(replaced(PAGE.read_text(), "\n".join(lines)))
    print("\n".join(lines))
    return 1 if arguments.check and median(ready) > READY_SHARE_MAX * median(process) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
