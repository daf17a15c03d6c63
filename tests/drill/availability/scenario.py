"""Runs one cluster per system and distance side by side, each through all faults in turn."""

from __future__ import annotations

import asyncio
import json
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psutil

from tests.drill.availability.cluster import Cluster, fetch_etcd
from tests.drill.availability.results import (
    COMPARED_FAULTS,
    FAULT_SECONDS,
    FAULTS,
    ROUND_TRIPS_MS,
    SILENT_NAME_SERVER,
    SYSTEMS,
    Row,
    title_of,
    verdict,
)
from tests.drill.availability.trial import OBSERVED, trial
from tests.drill.fleet.commands import note

RAW_RESULTS = "availability-trials.json"
"""Is rewritten beside the report after each trial, so that an interrupted run loses little."""
SETUP_SECONDS = 45.0
"""The time per trial for preparing its clients, most of which passes until they have standbys."""
SPARE_SECONDS = 80.0
"""The time for starting the clusters, and for preparing a trial again."""


def _name_of(cluster: Cluster) -> str:
    return f"{cluster.system}-{cluster.round_trip_ms}ms"


async def availability(
    scratch: Path,
    seconds: float = FAULT_SECONDS,
    round_trips: Sequence[int] = ROUND_TRIPS_MS,
    faults: Sequence[str] = FAULTS,
    systems: Sequence[str] = SYSTEMS,
) -> dict[str, Any]:
    """Measure lost locks and gaps in service. This must run in a `FirewalledLoop`."""
    version = fetch_etcd() if "etcd" in systems else None
    clusters = [Cluster(system, distance) for distance in round_trips for system in systems]
    started = {cluster: asyncio.Event() for cluster in clusters}
    measurements: list[Row] = []
    errors: list[str] = []
    skipped: set[str] = set()
    now = asyncio.get_running_loop().time
    trial_seconds = SETUP_SECONDS + OBSERVED * seconds
    deadline = now() + len(faults) * trial_seconds + SPARE_SECONDS

    async def record(cluster: Cluster, fault: str) -> None:
        try:
            async with asyncio.timeout_at(min(deadline, now() + trial_seconds + SPARE_SECONDS)):
                rows = await trial(cluster, fault, seconds)
        except Exception as error:  # The cluster's other trials are still worth running.
            traceback.print_exc()
            errors.append(f"{cluster.system}, {cluster.round_trip_ms} ms, {fault}: {error!r}")
            for log in sorted((scratch / _name_of(cluster)).glob("*.log")):
                note(f"{log} ends with:\n{log.read_text()[-2000:]}")
            return
        measurements.extend(rows)
        (scratch.parent / RAW_RESULTS).write_text(json.dumps(measurements, indent=2))
        for row in rows:
            outcome = f"gap {row['gap_s']} s, {row['lost_locks']} locks lost"
            note(f"{cluster.system}, {title_of(row)}: {outcome}")

    async def measure(cluster: Cluster) -> None:
        name = _name_of(cluster)
        try:
            async with cluster.running(scratch / name):
                started[cluster].set()
                for event in started.values():  # Members that are starting keep all cores busy.
                    await event.wait()
                for fault in faults:
                    if cluster.system == "etcd" and fault not in COMPARED_FAULTS:
                        continue
                    if fault == SILENT_NAME_SERVER and not cluster.has_name_servers:
                        skipped.add(f"{fault}: it needs root and mount namespaces")
                    else:
                        await record(cluster, fault)
        except Exception as error:  # The other clusters' results are still worth having.
            traceback.print_exc()
            errors.append(f"{name}: {error!r}")
            started[cluster].set()

    psutil.cpu_percent()
    await asyncio.gather(*map(measure, clusters))
    return {
        "fault_seconds": seconds,
        "etcd_version": version,
        "cpu_busy_percent": psutil.cpu_percent(),
        "skipped": sorted(skipped),
        **verdict(measurements, errors),
    }
