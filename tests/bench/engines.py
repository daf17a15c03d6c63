"""``python -m tests.bench.engines``: compare built-in Raft, etcd and PostgreSQL as the log.

All run at once on this machine, and are loaded in turns, so that the others' share is the same for
each. The table goes into tests/bench/RESULTS.md.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import signal
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from statistics import median

import uvloop

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.bench.measure import disk_sync, machine_facts
from tests.bench.report import PAGE, ROOT, number, replaced
from tests.bench.workloads import (
    get_c1,
    get_c64,
    lock_handover,
    lock_uncontended,
    put_c1,
    put_c64,
)
from tests.compat.etcd import etcd_cluster, etcd_program
from tests.engines.postgres.servers import open_folder, programs
from tools.postgres import LocalPostgres, release

BEGIN = "<!-- engines: written by `python -m tests.bench.engines` -->"
END = "<!-- end of engines -->"
RESULTS = ROOT / "bench-results"
START_SECONDS = 60.0
SIZE = 3
KILLS = 3
AFTER_KILL_SECONDS = 3.0
"""In which a writer has to go on."""

WORKLOADS = {
    "put, one caller": (put_c1, "p50_ms", "ms p50"),
    "put, 64 callers": (put_c64, "puts_per_s", "/s"),
    "linearizable get, one caller": (get_c1, "p50_ms", "ms p50"),
    "linearizable get, 64 callers": (get_c64, "gets_per_s", "/s"),
    "lock acquire and release, one caller": (lock_uncontended, "p50_ms", "ms p50"),
    "lock hand-over to the next of 10 waiters": (lock_handover, "p50_ms", "ms p50"),
}
KILLED = "longest write pause after `kill -9` of the writer's member, median"

Members = list[CoordinatorProcess]


async def started(members: Members) -> Members:
    """Start members together, and wait until all serve."""
    for member in members:
        member.spawn()
    for member in members:
        await asyncio.to_thread(member.wait_until_ready, START_SECONDS)
    return members


def replicas(folder: Path, *options: str) -> Members:
    """Make replicas on a shared log."""
    return [CoordinatorProcess(folder / f"replica-{n}", options=options) for n in range(SIZE)]


@asynccontextmanager
async def running(scratch: Path) -> AsyncIterator[dict[str, Members]]:
    """Run three members on each engine, and what their logs lie in."""
    async with AsyncExitStack() as stack:
        cluster = ClusterProcess(scratch / "raft", SIZE)
        etcd = await stack.enter_async_context(
            etcd_cluster(etcd_program(ROOT), scratch)  # Synced, as all others are.
        )
        # On the disk, unlike those of the tests.
        place = stack.enter_context(open_folder("/tmp"))
        postgres = LocalPostgres(place, programs()[-1])
        postgres.make()
        postgres.start()
        stack.callback(postgres.stop, signal.SIGQUIT)
        endpoints = ",".join(server.url for server in etcd)
        engines = {
            f"Built-in Raft, {SIZE} members": cluster.members,
            f"{SIZE} replicas on etcd, {len(etcd)} members": replicas(
                scratch / "etcd",
                "--engine=etcd",
                f"--etcd-endpoints={endpoints}",
            ),
            f"{SIZE} replicas on PostgreSQL {release(postgres.programs)}, one server": replicas(
                scratch / "postgres", "--engine=postgres", f"--postgres-url={postgres.url}"
            ),
        }
        for members in engines.values():
            for member in members:
                stack.callback(member.kill)
            await started(members)
        yield engines


async def leader_first(members: Members) -> Members:
    """Put the member first that leads; on a shared log, that is the first one."""
    leader = (await asyncio.to_thread(members[0].status, 5.0))["leader"]
    for member in members:
        if (await asyncio.to_thread(member.status, 5.0))["member"] == leader:
            return [member, *(other for other in members if other is not member)]
    return members


async def longest_silence(members: Members) -> float:
    """Kill the member that serves a writer, and give the longest time without an answer in ms."""
    moments: list[float] = []

    async def write(client: Client) -> None:
        while True:
            await client.kv.put("bench/killed", b"v")
            moments.append(time.perf_counter())

    serving, *others = await leader_first(members)
    async with Client(serving.url, *(member.url for member in others), timeout=None) as client:
        writing = asyncio.create_task(write(client))
        await asyncio.sleep(0.5)
        killed = time.perf_counter()
        serving.kill()
        await asyncio.sleep(AFTER_KILL_SECONDS)
        writing.cancel()
    await asyncio.to_thread(serving.start, START_SECONDS)
    after = [killed, *(moment for moment in moments if moment > killed)]
    return 1000 * max(later - sooner for sooner, later in zip(after, after[1:], strict=False))


async def measure(scratch: Path, rounds: int) -> dict[str, dict[str, float]]:
    """Give the median of each figure, by what was measured and by engine."""
    figures: dict[str, dict[str, list[float]]] = {}
    async with running(scratch) as engines:
        for _ in range(rounds):
            for name, (workload, figure, _) in WORKLOADS.items():
                for engine, members in engines.items():
                    urls = ",".join(member.url for member in await leader_first(members))
                    taken = await workload(urls)
                    figures.setdefault(name, {}).setdefault(engine, []).append(taken[figure])
                    print(f"{name}, {engine}: {number(taken[figure])}", flush=True)
        for engine, members in engines.items():
            silences = [await longest_silence(members) for _ in range(KILLS)]
            figures.setdefault(KILLED, {})[engine] = silences
    return {
        name: {engine: median(values) for engine, values in by_engine.items()}
        for name, by_engine in figures.items()
    }


def table(figures: dict[str, dict[str, float]]) -> list[str]:
    """Give the figures as a table."""
    engines = list(next(iter(figures.values())))
    lines = [f"| Workload | {' | '.join(engines)} |", "| --- |" + " --- |" * len(engines)]
    for name, by_engine in figures.items():
        unit = WORKLOADS[name][2] if name in WORKLOADS else "ms"
        cells = (f"{number(by_engine[engine])} {unit}" for engine in engines)
        lines.append(f"| {name} | {' | '.join(cells)} |")
    return lines


def main(argv: list[str]) -> int:
    """Measure, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.engines", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="how often; medians are shown")
    parser.add_argument("--look", action="store_true", help="leave the page as it is")
    arguments = parser.parse_args(argv)
    RESULTS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
        facts = {"machine": machine_facts(Path(scratch)), "disk": disk_sync(Path(scratch))}
        figures = uvloop.run(measure(Path(scratch), arguments.rounds))
    lines = table(figures)
    print("\n".join(lines))
    (RESULTS / "engines.json").write_text(json.dumps({**facts, "figures": figures}, indent=2))
    if not arguments.look:
        taken = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        machine = facts["machine"]
        intro = (
            f"Measured at {taken} with {machine['cores']} cores of {machine['cpu']}, at an initial "
            f"load average of {machine['load_before']:.1f}. "
            f"Figures are medians of {arguments.rounds} runs. A write of "
            f"2.3 kB with fdatasync took {facts['disk']['p50_ms']:.2f} ms (p50)."
        )
        part = "\n".join([BEGIN, "", intro, "", *lines, "", END])
        PAGE.write_text(replaced(PAGE.read_text(), part))
        print(f"{PAGE} has these figures")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
