"""``python -m tests.bench.peers [--details | NAME...]``: compare with other systems, in one run.

By default, it measures the rows of the performance page. It records each row as soon as it is
measured, and rewrites the pages. A verdict needs two runs. A run with named rows, or with another
length, is a trial and is not recorded.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

import coordinator
from tests.bench.measure import disk_sync, machine_facts
from tests.bench.peers import report
from tests.bench.peers.history import RECORDED, History
from tests.bench.peers.plan import COMPARED, DEFAULT_CLIENTS, PUBLISHED, TABLES, ZONES
from tests.bench.peers.results import Run, read_goals
from tests.bench.peers.rounds import batches, measure
from tests.bench.peers.servers import FOLDER, OURS, PEERS, Pool
from tests.bench.report import ROOT, tested_commit
from tests.support import zones

RESULTS = ROOT / "bench-results"
ROUNDS = 3
SECONDS = 2.0


def measurable(names: list[str]) -> list[str]:
    """Return the rows that this machine can measure, and report the others once."""
    if (skipped := [name for name in names if name in DEFAULT_CLIENTS]) and not zones.is_possible():
        print(f"{zones.NEEDS}; skipping {', '.join(skipped)}")
        names = [name for name in names if name not in skipped]
    skipped = [name for name in names if COMPARED[name].client == "native"]
    if not skipped or shutil.which("h2load"):
        return names
    print(f"h2load is missing (`make system-deps` installs it); skipping {', '.join(skipped)}")
    return [name for name in names if name not in skipped]


def measure_all(arguments: argparse.Namespace, scratch: Path) -> Run:
    """Measure the selected rows, and save the run after each batch."""
    programs = {peer: find(arguments.folder) for peer, (find, _) in PEERS.items()}
    versions = {peer: one.version() for peer, one in programs.items() if not one.missing}
    for peer, program in programs.items():
        print(f"{peer:24} {program.missing or versions[peer]}", flush=True)
    run = Run(
        taken_at=time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
        commit=tested_commit(),
        machine=machine_facts(scratch),
        versions={OURS: coordinator.__version__, **versions},
        rounds=arguments.rounds,
        seconds=arguments.seconds,
    )
    earlier = History.load(RECORDED) if arguments.record else History()
    # The oldest results are replaced first, so a run continues where an interrupted one ended.
    names = sorted(measurable(arguments.names), key=lambda name: max(earlier.of(name), default=0))
    pool = Pool(programs, scratch)
    try:
        for batch in batches(names):
            began = time.monotonic()
            run.sync_ms.append(round(disk_sync(scratch)["p50_ms"], 3))
            run.rows |= measure(batch, pool, arguments)
            history = earlier.including(run)
            history.save(RECORDED if arguments.record else arguments.json)
            if arguments.record:
                report.write_pages(history)
            for name in batch:
                shown = "  ".join(f"{one} {run.median(name, one):,.2f}" for one in run.rows[name])
                print(f"{name:24} {shown} {COMPARED[name].unit}")
            print(f"{'':24} ({time.monotonic() - began:.0f} s)", flush=True)
    finally:
        pool.stop(OURS, *PEERS)
    return run


def parse(argv: list[str]) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.peers", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(COMPARED))
    parser.add_argument("--details", action="store_true", help="select the rows not on that page")
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=[], help="of that page")
    parser.add_argument("--zones", action="store_true", help="name the rows at one member")
    parser.add_argument("--record", action="store_true", help="record what would be a trial")
    parser.add_argument("--check", action="store_true", help="exit 1 if a row misses its goal")
    parser.add_argument("--json", type=Path, default=RESULTS / "peers.json", help="for a trial")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--seconds", type=float, default=SECONDS, help="of each rate")
    parser.add_argument("--folder", type=Path, default=FOLDER, help="what bench_peers.sh made")
    arguments = parser.parse_args(argv)
    names = [*arguments.names, *(ZONES if arguments.zones else ())]
    if unknown := [name for name in names if name not in COMPARED]:
        parser.error(f"no such workload: {', '.join(unknown)}; there are {', '.join(COMPARED)}")
    arguments.record |= not names and (arguments.rounds, arguments.seconds) == (ROUNDS, SECONDS)
    names += [name for table in arguments.tables for name in TABLES[table]]
    if arguments.details:
        names += [name for name in COMPARED if name not in PUBLISHED]
    arguments.names = names or PUBLISHED
    return arguments


def main(argv: list[str]) -> int:
    """Measure, and compare with the goals."""
    arguments = parse(argv)
    # Exiting normally also stops the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    arguments.json.parent.mkdir(parents=True, exist_ok=True)
    RESULTS.mkdir(exist_ok=True)
    began = time.monotonic()
    with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
        run = measure_all(arguments, Path(scratch))
    saved = RECORDED if arguments.record else arguments.json
    print(f"written to {saved} after {time.monotonic() - began:.0f} s")
    unmet = run.unmet({name: goals for name, goals in read_goals().items() if name in run.rows})
    for line in unmet:
        print(line)
    return 1 if unmet and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
