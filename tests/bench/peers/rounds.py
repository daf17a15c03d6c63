"""Measures rows in rounds. The systems take turns, and every round has new processes."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Iterable
from functools import partial

from tests.bench.measure import Figures, Idleness
from tests.bench.meter import children_seconds
from tests.bench.peers.limit import measure_limit
from tests.bench.peers.plan import COMPARED, LIMIT, Compared
from tests.bench.peers.servers import OURS, PEERS, SLOW_TO_START, Ours, PeerProcesses, Pool
from tests.bench.peers.zones import COORDINATOR, Zones
from tests.bench.report import ROOT
from tests.bench.server import ServerBroken
from tests.support import production

CLIENT_SECONDS_MAX = 90
OWN_CLIENTS = (OURS, "zoned_ours", "native", "failover")
"""Run in the project's environment; the others in the one that tools/bench_peers.sh makes."""


def members_for(system: str, compared: Compared, pool: Pool) -> PeerProcesses | Ours:
    """Return the running members for a row; their `port` is the one for its clients."""
    placement = compared.placement
    program = COORDINATOR if system == OURS else pool.programs[system]
    if compared.client == "failover":
        # A relay would accept connections for a killed member, whose host refuses them.
        return pool.running(system, "failover", partial(Zones, program, 0, login=False))
    if not placement:
        return pool.members(system, compared.members)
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
    access = production.environment() if compared.placement else {}
    if compared.client == "failover":
        access = {"COORDINATOR_CACERT": production.certificate("ca")}
    module, workload = compared.program(contestant)
    python = sys.executable if module in OWN_CLIENTS else arguments.folder / "clients/bin/python"
    command = [str(python), "-m", f"tests.bench.peers.clients.{module}", workload]
    command += [str(members.port), str(arguments.seconds)]
    command += [f"{port}:{pid}" for port, pid in members.pids.items()]
    idleness, before = Idleness(), members.cpu_seconds() + children_seconds()
    ran = subprocess.run(
        command,
        cwd=ROOT,
        env={**os.environ, **access, "PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "sdk")])},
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


def batches(names: Iterable[str]) -> list[list[str]]:
    """Group the rows that share their servers: those of one workload, or of one delay."""
    grouped: dict[object, list[str]] = {}
    for name in names:
        row = COMPARED[name]
        shared = row.placement.round_trip_ms if row.placement else row.work
        grouped.setdefault(shared, []).append(name)
    return list(grouped.values())


def measure(
    batch: list[str], pool: Pool, arguments: argparse.Namespace
) -> dict[str, dict[str, list[Figures]]]:
    """Return the figures of each round, by row and contestant; one that fails is left out."""
    missing = {system for system, program in pool.programs.items() if program.missing}
    measured: dict[Compared, dict[str, list[Figures]]] = {
        row.work: {one: [] for one in (OURS, *row.against) if one.partition("/")[0] not in missing}
        for row in (COMPARED[name] for name in batch)
    }
    if any(work.client or work.placement for work in measured):
        pool.stop(SLOW_TO_START)
    for _ in range(arguments.rounds):
        for work, rounds in measured.items():
            for contestant in list(rounds):
                system = contestant.partition("/")[0]
                try:
                    figures = measure_once(contestant, work, pool, arguments)
                    rounds[contestant].append({key: round(at, 3) for key, at in figures.items()})
                except (RuntimeError, OSError, ServerBroken, subprocess.TimeoutExpired) as error:
                    print(f"FAILED: {work.workload}, {contestant}: {error}", flush=True)
                    del rounds[contestant]
                    pool.stop(system)
                if not work.placement and system != SLOW_TO_START:
                    pool.stop(system)
        pool.stop(*{OURS, *PEERS} - {SLOW_TO_START})
    return {name: measured[COMPARED[name].work] for name in batch}
