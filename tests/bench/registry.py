"""``python -m tests.bench.registry [--check]``: what one change costs in ever larger registries.

The figures go into tests/bench/RESULTS.md.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx
import psutil

from coordinator_sdk import Client
from coordinator_sdk._by_name.loans import LookupTimeouts
from tests.bench.measure import machine_facts
from tests.bench.meter import cpu_seconds_of
from tests.bench.report import PAGE, ROOT, replaced
from tests.bench.server import serving
from tests.compat.consul.servers import running_agent

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

BEGIN = "<!-- registry: written by `python -m tests.bench.registry` -->"
END = "<!-- end of registry -->"
SIZES = (500, 5_000, 50_000)
DISK_SIZE = 5_000
"""The size at which the writes to disk are measured."""
CHANGES = 300
ROUNDS = 3
DISK_SECONDS = 180
GROWTH_MAX = 2
GIGABYTES_MAX = 1
SERVICE = "service"


@dataclass
class Row:
    """Milliseconds of CPU time for one change, and gigabytes a day where they were measured."""

    size: int
    agent_ms: float
    copy_ms: float
    agent_gigabytes: float | None = None
    copy_gigabytes: float | None = None


async def grow(client: Client, first: int, size: int) -> None:
    """Register instances of one service, which is the worst case for a local copy."""
    for start in range(first, size, 250):
        numbers = range(start, min(start + 250, size))
        await asyncio.gather(*(register(client, SERVICE, number) for number in numbers))


async def register(client: Client, service: str, number: int, weight: int = 1) -> int:
    address = f"10.0.{number >> 8}.{number & 255}"
    result = await client.services.register_permanent(
        service, instance=f"instance-{number}", address=address, port=80, weight=weight
    )
    return result.revision


async def cpu_ms(
    client: Client, clock: Callable[[], float], reached: Callable[[int], Awaitable[object]]
) -> float:
    """Return the least CPU time per change among several rounds."""
    rounds = []
    for weight in range(2, 2 + ROUNDS):
        before = clock()
        for number in range(CHANGES):
            revision = await register(client, SERVICE, number, weight)
        await reached(revision)
        rounds.append((clock() - before) / CHANGES * 1000)
    return min(rounds)


async def gigabytes_a_day(client: Client, *processes: psutil.Process) -> list[float]:
    """Make a change every second, and extrapolate what each process sends to its disk."""
    before = [process.io_counters().write_bytes for process in processes]
    for number in range(DISK_SECONDS):
        await register(client, SERVICE, number, 9)
        await asyncio.sleep(1)
    after = [process.io_counters().write_bytes for process in processes]
    return [(b - a) / DISK_SECONDS * 86_400 / 1e9 for a, b in zip(before, after, strict=True)]


async def measure(client: Client, url: str, size: int, folder: Path) -> Row:
    """Follow the registry with an agent, and with a transport that saves its copy."""
    with running_agent(folder, url) as (address, agent):
        async with (
            httpx.AsyncClient(base_url=f"http://{address}", trust_env=False, timeout=60) as http,
            Client(url) as caller,
        ):

            async def agent_reached(revision: int = 0) -> None:
                while not (await http.get("/v1/catalog/service/none?consistent")).is_success:
                    pass

            await agent_reached()
            agent_ms = await cpu_ms(client, lambda: cpu_seconds_of(agent.pid), agent_reached)
            transport: Any = caller.services.transport(disk=folder / "copies")
            async with transport:
                await transport._picker_of(SERVICE, LookupTimeouts(None))
                copy = transport._loans[SERVICE].cache
                row = Row(size, agent_ms, await cpu_ms(client, time.process_time, copy.reached))
                if size == DISK_SIZE:
                    processes = psutil.Process(agent.pid), psutil.Process()
                    written = await gigabytes_a_day(client, *processes)
                    row.agent_gigabytes, row.copy_gigabytes = written
    return row


async def measure_all(scratch: Path) -> list[Row]:
    rows = []
    with serving(scratch / "member") as member:
        async with Client(member.url) as client:
            for first, size in zip((0, *SIZES), SIZES, strict=False):
                await grow(client, first, size)
                (folder := scratch / str(size)).mkdir()
                rows.append(await measure(client, member.url, size, folder))
    return rows


def section(rows: list[Row]) -> str:
    def shown(gigabytes: float | None) -> str:
        return "–" if gigabytes is None else f"{gigabytes:.2f} GB"

    machine = machine_facts(ROOT)
    method = (
        f"All instances belong to one service. CPU time is the lowest of {ROUNDS} rounds of "
        f"{CHANGES} changes; that of the local copy includes making the change. Disk writes are "
        f"extrapolated from {DISK_SECONDS} s with one change a second. Measured with "
        f"{machine['cores']} cores of {machine['cpu']}, {machine['python']}."
    )
    table = [
        "| Instances | Agent CPU | Agent writes a day | Local copy CPU | Local copy writes a day |",
        "| --- | --- | --- | --- | --- |",
        *(
            f"| {row.size:,} | {row.agent_ms:.2f} ms | {shown(row.agent_gigabytes)} "
            f"| {row.copy_ms:.2f} ms | {shown(row.copy_gigabytes)} |"
            for row in rows
        ),
    ]
    return "\n".join([BEGIN, "", method, "", *table, "", END])


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.registry", description=__doc__)
    parser.add_argument("--check", action="store_true", help="exit 1 if a cost grows with the size")
    arguments = parser.parse_args(argv)
    with tempfile.TemporaryDirectory() as scratch:
        rows = asyncio.run(measure_all(Path(scratch)))
    part = section(rows)
    PAGE.write_text(replaced(PAGE.read_text(), part))
    print(part)
    is_within = all(
        row.agent_ms <= GROWTH_MAX * rows[0].agent_ms
        and row.copy_ms <= GROWTH_MAX * rows[0].copy_ms
        and max(row.agent_gigabytes or 0, row.copy_gigabytes or 0) < GIGABYTES_MAX
        for row in rows
    )
    return 1 if arguments.check and not is_within else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
