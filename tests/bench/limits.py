"""``python -m tests.bench.limits``: what a workload spends its time on, for tests/bench/RESULTS.md.

Of each second: for how long the thread of the member that serves works, in its own code and in
system calls, for how long the log is synced, and for how long all others work meanwhile.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import sys
import tempfile
import time
import urllib.request
from datetime import UTC, datetime
from pathlib import Path

import psutil
import uvloop
from msgspec import Struct

from tests.bench.__main__ import ON_THREE, RESULTS, WORKLOAD_SECONDS_MAX
from tests.bench.measure import Idleness, machine_facts
from tests.bench.report import PAGE, ROWS, replaced
from tests.bench.server import Cluster, Server
from tests.bench.workloads import WORKLOADS

BEGIN = "<!-- limits: written by `python -m tests.bench.limits` -->"
END = "<!-- end of limits -->"
NAMES = (
    *("put_c1", "put_c64", "lock_uncontended", "lock_handover", "pubsub"),
    *("fanout", "list_1000", "put_c1_on_three", "put_c64_on_three"),
)
SYNCS = re.compile(r"^etcd_disk_wal_fsync_duration_seconds_sum (\S+)$", re.MULTILINE)
ALONE = ("put_c1", "lock_uncontended", "lock_handover", "put_c1_on_three")
"""Where one call follows the other."""


class Spent(Struct):
    """CPU time, or for syncs time on the clock, in seconds.

    Attributes:
        code: The serving thread, outside of system calls.
        system: The same thread in system calls.
        syncs: Writing and syncing the log, whichever thread does it.
        others: The member's other threads, and the other members.
        client: The process that asks.
    """

    code: float
    system: float
    syncs: float
    others: float
    client: float


def spent_by(serving: Server, members: list[Server]) -> Spent:
    """Read what has been spent since the processes were started."""
    threads = {thread.id: thread for thread in psutil.Process(serving.pid).threads()}
    own = threads[serving.pid]
    with urllib.request.urlopen(f"{serving.url}/metrics", timeout=30) as answer:
        syncs = SYNCS.search(answer.read().decode())
    assert syncs is not None, "the metric has another name"
    used = sum(member.cpu_seconds() for member in members)
    times = os.times()
    code, system = own.user_time, own.system_time
    return Spent(code, system, float(syncs[1]), used - code - system, times.user + times.system)


def measure(name: str, scratch: Path) -> tuple[Spent, float, float]:
    """Run a workload on fresh members.

    Returns:
        The share of the time for each, the median milliseconds of a call, and others' CPU.
    """
    workload, _ = ON_THREE.get(name, (name, "url"))
    folder = scratch / name
    folder.mkdir()
    servers = Cluster(folder) if name in ON_THREE else Server(folder / "data")
    try:
        servers.start()
        serving = next(member for member in servers.members if member.url == servers.url)
        spent_by(serving, servers.members)  # The first look at the metrics counts what there is.
        before, idleness, began = spent_by(serving, servers.members), Idleness(), time.monotonic()
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            work = WORKLOADS[workload](servers.url)
            figures = runner.run(asyncio.wait_for(work, WORKLOAD_SECONDS_MAX))
        elapsed, after = time.monotonic() - began, spent_by(serving, servers.members)
    finally:
        servers.kill()
    shares = [
        (getattr(after, field) - getattr(before, field)) / elapsed
        for field in Spent.__struct_fields__
    ]
    spent = Spent(*shares)
    used = (spent.code + spent.system + spent.others) * elapsed
    return spent, figures["p50_ms"], idleness.others_percent(used)


def table(measured: dict[str, tuple[Spent, float]]) -> list[str]:
    """Give the shares as a table, and what a call would take without the member's own code."""
    heads = "Member code | System calls | Log syncs | Other threads and members | Client"
    lines = [
        f"| Workload | {heads} | Latency; without member code |",
        "| --- |" + " --- |" * (len(Spent.__struct_fields__) + 1),
    ]
    for name, (spent, call_ms) in measured.items():
        shares = [f"{getattr(spent, field):.0%}" for field in Spent.__struct_fields__]
        rest_ms = call_ms * (1 - spent.code)
        call = f"{call_ms:.2f}; {rest_ms:.2f} ms" if name in ALONE else "–"
        lines.append(f"| {ROWS[name][0]} | {' | '.join(shares)} | {call} |")
    return lines


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page unless only some were measured."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.limits", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(NAMES))
    arguments = parser.parse_args(argv)
    names = arguments.names or NAMES
    measured: dict[str, tuple[Spent, float]] = {}
    others = 0.0
    RESULTS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
        machine = machine_facts(Path(scratch))
        for name in names:
            spent, call_ms, percent = measure(name, Path(scratch))
            measured[name] = spent, call_ms
            others = max(others, percent)
    lines = table(measured)
    print("\n".join(lines))
    if not arguments.names:
        facts = (
            f"Measured on {datetime.now(UTC):%Y-%m-%d} with {machine['cores']} cores of "
            f"{machine['cpu']}, {machine['python']}. "
            f"Other programs used at most {others:.0f} % of one core."
        )
        part = "\n".join([BEGIN, "", *lines, "", facts, "", END])
        PAGE.write_text(replaced(PAGE.read_text(), part))
        print(f"{PAGE} has these figures")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
