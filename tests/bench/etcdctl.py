"""``python -m tests.bench.etcdctl``: loads made for etcd, on members, into tests/bench/README.md.

`etcdctl check perf` writes for a minute at a rate that it wants to be kept, and judges. h2load
makes as many puts as it can. Both are the programs of the system: `make system-deps` gets them.
"""

from __future__ import annotations

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from coordinator.net.grpc.classes import METHODS
from tests.bench.__main__ import RESULTS
from tests.bench.measure import Idleness, machine_facts
from tests.bench.meter import children_seconds
from tests.bench.report import PAGE, number, replaced
from tests.bench.server import Cluster, Server

BEGIN = "<!-- etcdctl: written by `python -m tests.bench.etcdctl` -->"
END = "<!-- end of etcdctl -->"
CLIENTS = {"s": 50, "m": 200, "l": 500}
"""How many clients each load of `check perf` has."""
LOADS = {
    f"`etcdctl check perf --load={load}`, {clients} clients": load
    for load, clients in CLIENTS.items()
} | {"`h2load`, 100 concurrent puts over 10 connections": "h2load"}
SIZES = (1, 3)
PUT = "/etcdserverpb.KV/Put"
PUTS = 60_000
RUN_SECONDS_MAX = 300


def judged(printed: str) -> str:
    """Sum up what `check perf` says."""
    rate, slowest = re.search(r"(\d+) writes/s", printed), re.search(r"took.*?([\d.]+)s", printed)
    assert rate is not None, printed
    assert slowest is not None, printed
    verdict = "passes" if printed.split()[-1] == "PASS" else "fails"
    return f"{verdict}: {int(rate[1]):,} /s, slowest {float(slowest[1]):.2f} s"


def counted(printed: str) -> str:
    """Sum up what h2load says."""
    rate = re.search(r"finished in .*?, ([\d.]+) req/s", printed)
    succeeded = re.search(r"(\d+) succeeded", printed)
    assert rate is not None, printed
    assert succeeded is not None, printed
    return f"{number(float(rate[1]))} /s, {int(succeeded[1]):,} of {PUTS:,} applied"


def output_of(*command: str) -> str:
    """Run a program, which may well say that it failed."""
    ran = subprocess.run(
        command, capture_output=True, text=True, timeout=RUN_SECONDS_MAX, check=False
    )
    return ran.stdout + ran.stderr


def put_many(url: str, scratch: Path) -> str:
    """Have h2load make puts: a hundred at a time over ten connections."""
    data = METHODS[PUT].request(key=b"k" * 256, value=b"v" * 1024).SerializeToString()
    body = scratch / "put"
    body.write_bytes(b"\0" + len(data).to_bytes(4, "big") + data)
    head = ("-H", "content-type: application/grpc", "-H", "te: trailers")
    load = ("-t1", "-c10", "-m10", f"-n{PUTS}")
    return counted(output_of("h2load", *load, "-d", str(body), *head, f"{url}{PUT}"))


def measure(load: str, size: int, scratch: Path) -> tuple[str, float]:
    """Put a load on fresh members; gives the outcome, and others' share of a core."""
    folder = scratch / f"{load}-{size}"
    folder.mkdir()
    servers = Cluster(folder) if size > 1 else Server(folder / "data")
    try:
        servers.start()
        idleness, used = Idleness(), servers.cpu_seconds() + children_seconds()
        if load in CLIENTS:
            endpoints = ",".join(member.url for member in servers.members)
            output = output_of(
                "etcdctl", f"--endpoints={endpoints}", "check", "perf", f"--load={load}"
            )
            outcome = judged(output)
        else:
            outcome = put_many(servers.url, scratch)
        used = servers.cpu_seconds() + children_seconds() - used
        return outcome, idleness.others_percent(used)
    finally:
        servers.kill()


def part_of_page(outcomes: dict[str, list[str]], facts: str) -> str:
    """Give the generated part of the page."""
    lines = ["| Load | One member | Three members |", "| --- | --- | --- |"]
    lines += [f"| {title} | {' | '.join(outcomes[load])} |" for title, load in LOADS.items()]
    return "\n".join([BEGIN, "", *lines, "", facts, "", END])


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page unless only some loads were wanted."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.etcdctl", description=__doc__)
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=", ".join(LOADS.values()))
    arguments = parser.parse_args(argv)
    for program in ("etcdctl", "h2load"):
        if shutil.which(program) is None:
            print(f"{program} is missing: `make system-deps` gets it")
            return 1
    outcomes: dict[str, list[str]] = {}
    most = 0.0
    RESULTS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
        machine = machine_facts(Path(scratch))
        for load in arguments.loads or LOADS.values():
            for size in SIZES:
                outcome, others = measure(load, size, Path(scratch))
                most = max(most, others)
                outcomes.setdefault(load, []).append(outcome)
                print(f"{load}, members: {size}: {outcome}", flush=True)
    if not arguments.loads:
        facts = (
            f"Measured on {datetime.now(UTC):%Y-%m-%d} with {machine['cores']} cores of "
            f"{machine['cpu']}, {machine['python']}. "
            f"Other programs used at most {most:.0f} % of one core."
        )
        PAGE.write_text(replaced(PAGE.read_text(), part_of_page(outcomes, facts)))
        print(f"{PAGE} has these figures")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
