"""Measures rows in rounds. The systems take turns, and every round has new processes."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Iterable
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from statistics import fmean

from tests.bench.measure import Figures, Idleness
from tests.bench.meter import children_seconds
from tests.bench.peers.clients.zoned import ENDPOINTS
from tests.bench.peers.limit import measure_limit
from tests.bench.peers.plan import COMPARED, LIMIT, NEAR_MS, Compared
from tests.bench.peers.servers import OURS, PEERS, SLOW_TO_START, Ours, PeerProcesses, Pool
from tests.bench.peers.zones import COORDINATOR, Zones
from tests.bench.report import ROOT
from tests.bench.server import ServerBroken
from tests.support import production
from tests.support.zones import HOSTS, in_zone, zones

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
    start = partial(Zones, program, delay, in_zones=compared.has_default_clients)
    members = pool.running(system, f"{delay} ms", start)
    if placement.at_leader is not None:
        members.place_client(at_leader=placement.at_leader)
    return members


def measure_once(
    contestant: str, compared: Compared, pool: Pool, arguments: argparse.Namespace
) -> Figures:
    """Return the figures of one client process, or their mean over one process in each zone.

    Raises:
        RuntimeError: The client failed.
    """
    if compared.placement and contestant == LIMIT:
        return measure_limit(compared.placement, pool.scratch)
    members = members_for(contestant.partition("/")[0], compared, pool)
    run = partial(_run_client, contestant, compared, members, arguments.folder)
    if not compared.has_default_clients:
        return run(members.port, arguments.seconds, {})
    endpoints = ",".join(f"{host}:{port}" for host, port in zip(HOSTS, members.pids, strict=True))
    by_zone = []
    for zone, port in enumerate(members.pids):
        with in_zone(zone):
            by_zone.append(run(port, arguments.seconds / len(HOSTS), {ENDPOINTS: endpoints}))
    means = {key: fmean(one[key] for one in by_zone) for key in by_zone[0]}
    return {key: mean for key, mean in means.items() if key not in ("p50_ms", "p99_ms")}


def _run_client(
    contestant: str,
    compared: Compared,
    members: PeerProcesses | Ours,
    folder: Path,
    first_port: int,
    seconds: float,
    variables: dict[str, str],
) -> Figures:
    access = production.environment() | variables if compared.placement else {}
    if compared.client == "failover":
        access = {"COORDINATOR_CACERT": production.certificate("ca")}
    module, workload = compared.program(contestant)
    python = sys.executable if module in OWN_CLIENTS else folder / "clients/bin/python"
    command = [str(python), "-m", f"tests.bench.peers.clients.{module}", workload]
    command += [str(first_port), str(seconds)]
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
        grouped.setdefault((shared, row.has_default_clients), []).append(name)
    return list(grouped.values())


def measure(
    batch: list[str], pool: Pool, arguments: argparse.Namespace
) -> dict[str, dict[str, list[Figures]]]:
    """Return the figures of each round, by row and contestant; one that fails is left out."""
    with zones(NEAR_MS) if COMPARED[batch[0]].has_default_clients else nullcontext():
        return _measure_rounds(batch, pool, arguments)


def _measure_rounds(
    batch: list[str], pool: Pool, arguments: argparse.Namespace
) -> dict[str, dict[str, list[Figures]]]:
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
