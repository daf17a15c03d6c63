"""``python -m tests.bench.peers [--check] [names...]``: compare with other systems, in one run.

For each workload the systems take turns, round after round. Nothing is measured again because of
its result, and nothing is kept from an earlier run. A complete run rewrites the pages.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import coordinator
from tests.bench.measure import Figures, Idleness, disk_sync, machine_facts
from tests.bench.meter import children_seconds
from tests.bench.peers import report
from tests.bench.peers.limit import measure_limit
from tests.bench.peers.plan import COMPARED, LIMIT, ZONES, Compared
from tests.bench.peers.results import Run, read_goals
from tests.bench.peers.servers import OURS, PEERS, SLOW_TO_START, Ours, PeerProcesses, Pool, Program
from tests.bench.peers.zones import COORDINATOR, Zones
from tests.bench.report import ROOT
from tests.bench.server import ServerBroken
from tests.support import production

RESULTS = ROOT / "bench-results"
FOLDER = ROOT / ".data" / "bench-peers"
ROUNDS = 3
SECONDS = 1.0
CLIENT_SECONDS_MAX = 90
OWN_CLIENTS = (OURS, "zoned_ours", "native", "failover")
"""Run in the project's environment; the others in the one that tools/bench_peers.sh makes."""


def members_for(system: str, compared: Compared, pool: Pool) -> PeerProcesses | Ours:
    """Return the running members for a row; their `port` is the one for its clients."""
    placement = compared.placement
    if not placement:
        return pool.members(system, compared.members)
    program = COORDINATOR if system == OURS else pool.programs[system]
    delay = placement.round_trip_ms
    zones = pool.running(system, f"{delay} ms", partial(Zones, program, delay))
    zones.place_client(at_leader=placement.at_leader)
    return zones


def measure_once(
    contestant: str, compared: Compared, pool: Pool, arguments: argparse.Namespace
) -> Figures:
    """Run one client process, and return its figures.

    Raises:
        RuntimeError: The client failed.
    """
    if compared.placement and contestant == LIMIT:
        return measure_limit(compared.placement, pool.scratch)
    members = members_for(contestant.partition("/")[0], compared, pool)
    login = production.environment() if compared.placement else {}
    module, workload = compared.program(contestant)
    python = sys.executable if module in OWN_CLIENTS else arguments.folder / "clients/bin/python"
    command = [str(python), "-m", f"tests.bench.peers.clients.{module}", workload]
    command += [str(members.port), str(arguments.seconds)]
    command += [f"{port}:{pid}" for port, pid in members.pids.items()]
    idleness, before = Idleness(), members.cpu_seconds() + children_seconds()
    ran = subprocess.run(
        command,
        cwd=ROOT,
        env={**os.environ, **login, "PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "sdk")])},
        capture_output=True,
        text=True,
        timeout=CLIENT_SECONDS_MAX,
        check=False,
    )
    if ran.returncode:
        raise RuntimeError(ran.stderr[-2000:])
    used = members.cpu_seconds() + children_seconds() - before
    figures: Figures = json.loads(ran.stdout.splitlines()[-1])
    return figures | {"other_cpu_percent": idleness.others_percent(used)}


def measure(
    compared: Compared, programs: dict[str, Program], pool: Pool, arguments: argparse.Namespace
) -> dict[str, list[Figures]]:
    """Return the figures of each contestant in each round; one that fails is left out."""
    missing = {system for system, program in programs.items() if program.missing}
    present = [one for one in compared.against if one.partition("/")[0] not in missing]
    runs: dict[str, list[Figures]] = {one: [] for one in (OURS, *present)}
    for _ in range(arguments.rounds):
        for contestant in list(runs):
            system = contestant.partition("/")[0]
            try:
                runs[contestant].append(measure_once(contestant, compared, pool, arguments))
            except (RuntimeError, OSError, ServerBroken, subprocess.TimeoutExpired) as error:
                print(f"FAILED: {compared.workload}, {contestant}: {error}", flush=True)
                del runs[contestant]
                pool.stop(system)
            # Redis starts at once, and would otherwise rewrite its log during a later round.
            if compared.is_fresh or system.startswith("redis"):
                pool.stop(system)
    if not compared.placement:
        pool.stop(*{OURS, *PEERS} - {SLOW_TO_START})
    return runs


def measure_all(arguments: argparse.Namespace, scratch: Path) -> Run:
    """Measure the rows that were asked for, and save the run after each."""
    programs = {peer: find(arguments.folder) for peer, (find, _) in PEERS.items()}
    versions = {peer: one.version() for peer, one in programs.items() if not one.missing}
    for peer, program in programs.items():
        print(f"{peer:24} {program.missing or versions[peer]}", flush=True)
    run = Run(
        taken_at=time.strftime("%Y-%m-%d", time.gmtime()),
        machine=machine_facts(scratch),
        versions={OURS: coordinator.__version__, **versions},
        rounds=arguments.rounds,
        seconds=arguments.seconds,
    )
    pool = Pool(programs, scratch)
    measured: dict[Compared, dict[str, Any]] = {}
    try:
        for name in arguments.names or COMPARED:
            began, compared = time.monotonic(), COMPARED[name]
            work = replace(compared, title="", figure="", unit="")
            if work not in measured:
                if compared.client:
                    pool.stop(SLOW_TO_START)
                run.sync_ms.append(disk_sync(scratch)["p50_ms"])
                measured[work] = measure(compared, programs, pool, arguments)
            run.rows[name] = measured[work]
            run.save(arguments.json)
            shown = "  ".join(f"{one} {run.median(name, one):,.2f}" for one in run.rows[name])
            took = time.monotonic() - began
            print(f"{name:24} {shown} {compared.unit} ({took:.0f} s)", flush=True)
    finally:
        pool.stop(OURS, *PEERS)
    return run


def parse(argv: list[str]) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.peers", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(COMPARED))
    parser.add_argument("--zones", action="store_true", help="select all rows across zones")
    parser.add_argument("--check", action="store_true", help="exit 1 unless every goal is met")
    parser.add_argument("--json", type=Path, metavar="FILE", help="where to save the run")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--seconds", type=float, default=SECONDS, help="of each rate")
    parser.add_argument("--folder", type=Path, default=FOLDER, help="what bench_peers.sh made")
    arguments = parser.parse_args(argv)
    if arguments.zones:
        arguments.names = [*arguments.names, *ZONES]
    unknown = [name for name in arguments.names if name not in COMPARED]
    if unknown:
        parser.error(f"no such workload: {', '.join(unknown)}; there are {', '.join(COMPARED)}")
    arguments.json = arguments.json or (
        RESULTS / "peers-part.json" if arguments.names else report.SAVED
    )
    return arguments


def main(argv: list[str]) -> int:
    """Measure, compare with the goals, and rewrite the pages after a complete run."""
    arguments = parse(argv)
    # Told to end, it ends its servers too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    arguments.json.parent.mkdir(parents=True, exist_ok=True)
    RESULTS.mkdir(exist_ok=True)
    began = time.monotonic()
    with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
        run = measure_all(arguments, Path(scratch))
    print(f"written to {arguments.json} after {time.monotonic() - began:.0f} s")
    if not arguments.names:
        report.main([str(arguments.json)])
    elif ZONES.keys() & run.rows.keys():
        print(report.zones(run))
    unmet = run.unmet(read_goals())
    for line in unmet:
        print(line)
    return 1 if unmet and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
