"""Runs one cluster per system and distance side by side, each through all faults in turn."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psutil

from tests.drill.availability.cluster import Cluster, etcd_version
from tests.drill.availability.results import (
    FAULT_SECONDS,
    FAULTS,
    ROUND_TRIPS_MS,
    SYSTEMS,
    Row,
    title_of,
    verdict,
)
from tests.drill.availability.trial import trial
from tests.drill.fleet.commands import note


async def availability(
    scratch: Path,
    seconds: float = FAULT_SECONDS,
    round_trips: Sequence[int] = ROUND_TRIPS_MS,
    faults: Sequence[str] = FAULTS,
    systems: Sequence[str] = SYSTEMS,
) -> dict[str, Any]:
    """Measure lost locks and gaps in service. This must run in a `FirewalledLoop`."""
    version = etcd_version() if "etcd" in systems else None
    clusters = [Cluster(system, distance) for distance in round_trips for system in systems]
    started = {cluster: asyncio.Event() for cluster in clusters}
    measurements: list[Row] = []
    errors: list[str] = []

    async def measure(cluster: Cluster) -> None:
        name = f"{cluster.system}-{cluster.round_trip_ms}ms"
        try:
            async with cluster.running(scratch / name):
                started[cluster].set()
                for event in started.values():  # Members that are starting keep all cores busy.
                    await event.wait()
                for fault in faults:
                    for row in await trial(cluster, fault, seconds):
                        measurements.append(row)
                        outcome = f"gap {row['gap_s']} s, {row['lost_locks']} locks lost"
                        note(f"{cluster.system}, {title_of(row)}: {outcome}")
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
        **verdict(measurements, errors),
    }
