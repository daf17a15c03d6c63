"""``python -m tests.bench.low_rates``: what a cluster costs while it has little to do.

The figures go into docs/operating/sizing.md.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import psutil

from coordinator_sdk import Client
from tests.bench.measure import machine_facts
from tests.bench.report import ROOT, replaced
from tests.bench.server import Cluster

PAGE = ROOT / "docs/operating/sizing.md"
BEGIN = "<!-- low rates: written by `python -m tests.bench.low_rates` -->"
END = "<!-- end of low rates -->"
RATES = (0, 1, 100)
WARM_UP_SECONDS = 15
SECONDS = 60
KEYS = 100
VALUE = bytes(100)
DAY_SECONDS = 86_400


@dataclass
class Row:
    """The cost of one rate of writes; each figure is that of the member with the highest."""

    rate: int
    core_share: float
    megabytes: float
    gigabytes_a_day: float


async def write(client: Client, rate: int, seconds: int) -> None:
    """Write at a steady rate."""
    began = time.monotonic()
    for number in range(rate * seconds):
        await asyncio.sleep(began + number / rate - time.monotonic())
        await client.kv.put(f"key/{number % KEYS}", VALUE)
    await asyncio.sleep(began + seconds - time.monotonic())


def counters(cluster: Cluster) -> list[tuple[float, int]]:
    """Return the CPU seconds and the written bytes of each member."""
    return [
        (member.cpu_seconds(), psutil.Process(member.pid).io_counters().write_bytes)
        for member in cluster.members
    ]


async def measure(cluster: Cluster, rate: int) -> Row:
    async with Client(cluster.url) as client:
        await write(client, rate, WARM_UP_SECONDS)
        before, began = counters(cluster), time.monotonic()
        await write(client, rate, SECONDS)
        pairs, seconds = list(zip(before, counters(cluster), strict=True)), time.monotonic() - began
    return Row(
        rate,
        max(last[0] - first[0] for first, last in pairs) / seconds,
        max(member.memory_mb() for member in cluster.members),
        max(last[1] - first[1] for first, last in pairs) / seconds * DAY_SECONDS / 1e9,
    )


def section(rows: list[Row]) -> str:
    machine = machine_facts(ROOT)
    table = [
        "| Writes/s | CPU (one core) | Memory | Written to disk a day |",
        "| --- | --- | --- | --- |",
        *(
            f"| {row.rate} | {row.core_share:.1%} | {row.megabytes:.0f} MB "
            f"| {row.gigabytes_a_day:.1f} GB |"
            for row in rows
        ),
    ]
    method = (
        f"Each figure is the highest of three members, over {SECONDS} s in which one client wrote "
        f"values of {len(VALUE)} bytes without TLS. Measured on {time.strftime('%Y-%m-%d')}, with "
        f"all processes sharing {machine['cores']} cores of {machine['cpu']} ({machine['python']})."
    )
    return "\n".join([BEGIN, "", *table, "", method, "", END])


def main() -> None:
    """Measure, and rewrite the part of the page."""
    with tempfile.TemporaryDirectory() as scratch:
        cluster = Cluster(Path(scratch))
        try:
            cluster.start()
            part = section([asyncio.run(measure(cluster, rate)) for rate in RATES])
        finally:
            cluster.kill()
    PAGE.write_text(replaced(PAGE.read_text(), part))
    print(part)


if __name__ == "__main__":
    main()
