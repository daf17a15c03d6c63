"""Background work with default settings, through deploys, a failing dependency and an outage.

Three workers are replaced one by one, by SIGTERM. During these restarts their dependency fails
once, and between two of them the whole cluster is killed and stays down. The verdict compares the
workers' journals with what the cluster recorded.
"""

from __future__ import annotations

import asyncio
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from coordinator_sdk import Client
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol.schedules import LOST
from coordinator_sdk.sessions import DEFAULT_TTL
from tests.chaos.load import RETRY, read_history
from tests.drill.consumers import check_order, effects
from tests.drill.deployed_worker import (
    BEGUN,
    CANCELLED,
    CUSTOMER,
    DONE,
    GROUP,
    JOB,
    MESSAGE,
    PREFIX,
    RUN,
    SCHEDULE,
)
from tests.drill.long_tasks import long_tasks
from tests.support.processes import outage, running

WORKERS = 3
CUSTOMERS = 10
TOPICS = ("orders.created", "orders.paid", "orders.cancelled")
"""Each customer publishes to these in turn. Their alphabetical order is a different one."""
RESTART_PAUSE_SECONDS = 3.0
HANG_SECONDS = 300.0
"""Only something that hangs takes this long."""


class Entry(NamedTuple):
    """A line of a worker's journal."""

    time: float
    event: str
    kind: str
    name: str


@dataclass
class WorkerProcess:
    """One process of a worker, from its start to its SIGTERM."""

    process: subprocess.Popen[bytes]
    journal: Path
    stopped_at: float = float("inf")

    def entries(self) -> list[Entry]:
        """Read the complete lines of its journal."""
        lines = [line.split() for line in self.journal.read_text().split("\n")[:-1]]
        return [Entry(float(moment), *rest) for moment, *rest in lines]

    async def wait_until_working(self) -> None:
        """Wait until it is in the middle of a piece of work."""
        async with asyncio.timeout(HANG_SECONDS):
            while not unfinished(self.entries()):
                assert self.process.poll() is None, "a worker has ended by itself"
                await asyncio.sleep(0.1)

    async def stop(self) -> None:
        """Send SIGTERM, and wait for the process to end by that signal."""
        assert self.process.poll() is None, "a worker has ended by itself"
        self.stopped_at = time.time()
        self.process.terminate()
        assert await asyncio.to_thread(self.process.wait, HANG_SECONDS) == -signal.SIGTERM


class Fleet:
    """The workers.

    Attributes:
        processes: All processes so far, oldest first; the last `WORKERS` are running.
        dependency_down: Their dependency is down while this file exists.
    """

    def __init__(self, scratch: Path, urls: Sequence[str]) -> None:
        self.processes: list[WorkerProcess] = []
        self.dependency_down = scratch / "dependency-down"
        self._scratch, self._urls = scratch, urls

    async def add(self) -> None:
        """Start another worker."""
        journal = self._scratch / f"worker-{len(self.processes)}.journal"
        journal.touch()
        arguments = [str(journal), str(self.dependency_down), *self._urls]
        command = [sys.executable, "-m", "tests.drill.deployed_worker", *arguments]
        with (self._scratch / "workers.log").open("ab") as log:
            process = await asyncio.to_thread(
                subprocess.Popen, command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self.processes.append(worker := WorkerProcess(process, journal))
        await worker.wait_until_working()

    async def restart(self, count: int, rng: random.Random) -> None:
        """Replace the oldest worker, ``count`` times."""
        for _ in range(count):
            await asyncio.sleep(rng.random() * 2 * RESTART_PAUSE_SECONDS)
            await self.processes[-WORKERS].wait_until_working()
            await self.processes[-WORKERS].stop()
            await self.add()

    async def fail_dependency(self, seconds: float) -> None:
        """Make all work fail for some time."""
        self.dependency_down.touch()
        await asyncio.sleep(seconds)
        self.dependency_down.unlink()

    def kill(self) -> None:
        """End all processes that still run."""
        for worker in self.processes:
            worker.process.kill()
            worker.process.wait()


class Observer:
    """Publishes the customers' messages, and collects the runs of the schedule.

    Attributes:
        published: The number of messages of each customer.
        runs: The latest known state of each run, by its planned time.
    """

    def __init__(self, client: Client) -> None:
        self.published: Counter[str] = Counter()
        self.runs: dict[int, str] = {}
        self._client = client
        self._is_publishing = True
        self._publishers = [
            asyncio.create_task(self._publish(f"customer-{number}")) for number in range(CUSTOMERS)
        ]
        self._collector = asyncio.create_task(self._collect_runs())

    async def _publish(self, customer: str) -> None:
        while self._is_publishing:
            number = self.published[customer] + 1
            topic = TOPICS[number % len(TOPICS)]
            await self._client.topics.publish(topic, str(number), headers={CUSTOMER: customer})
            self.published[customer] = number
            await asyncio.sleep(random.random() * 2)

    async def _collect_runs(self) -> None:
        while True:  # By default a schedule keeps only its last 20 runs.
            with suppress(NotFound):
                schedule = await self._client.schedules.get(SCHEDULE)
                self.runs |= {run.planned_ms: run.state for run in schedule.runs}
            await asyncio.sleep(1)

    async def wait_until_settled(self) -> None:
        """Wait until no message is waiting or in flight."""
        async with asyncio.timeout(HANG_SECONDS):
            while True:
                positions = await self._client.consumers.positions(GROUP)
                group = await self._client.consumers.get(GROUP)
                if not group.under_way + group.waiting + sum(each.behind for each in positions):
                    return
                await asyncio.sleep(0.2)

    async def finish(self) -> None:
        """Stop publishing, and wait for the workers to catch up."""
        self._is_publishing = False
        await asyncio.gather(*self._publishers)
        await self.wait_until_settled()
        if self._collector.done():
            self._collector.result()

    async def close(self) -> None:
        """Cancel its tasks."""
        tasks = [*self._publishers, self._collector]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def workers(scratch: Path, seed: int = 0) -> dict[str, Any]:
    """Run the restarts and, on a cluster of their own, the long tasks."""
    report, long = await asyncio.gather(worker_restarts(scratch, seed), long_tasks(scratch))
    violations = report["violations"] + long.pop("violations")
    return report | {"long_tasks": long, "violations": violations, "passed": not violations}


async def worker_restarts(
    scratch: Path,
    seed: int = 0,
    restarts: int = 30,
    dependency_seconds: float = 60.0,
    outage_seconds: float = 3 * DEFAULT_TTL,
) -> dict[str, Any]:
    """Run the scenario, and report what was lost, cancelled or reordered."""
    rng = random.Random(seed)
    async with AsyncExitStack() as stack:
        cluster = await stack.enter_async_context(running(scratch / "cluster"))
        client = await stack.enter_async_context(Client(*cluster.urls, retry=RETRY, timeout=None))
        first = (await client.kv.put(PREFIX + "begin", b"")).revision
        observer = Observer(client)
        stack.push_async_callback(observer.close)
        fleet = Fleet(scratch, cluster.urls)
        stack.callback(fleet.kill)
        for _ in range(WORKERS):
            await fleet.add()
        third = restarts // 3
        await fleet.restart(third, rng)
        await asyncio.gather(fleet.restart(third, rng), fleet.fail_dependency(dependency_seconds))
        await outage(cluster, outage_seconds)
        await fleet.restart(restarts - 2 * third, rng)
        await observer.finish()
        await asyncio.gather(*(worker.stop() for worker in fleet.processes[-WORKERS:]))
        dead = await client.consumers.dead_letters(GROUP)
        last = (await client.kv.put(PREFIX + "end", b"")).revision
        history = await read_history(client, first, last, PREFIX.encode())
    journals = [(worker.stopped_at, worker.entries()) for worker in fleet.processes]
    entries = [entry for _, journal in journals for entry in journal]
    events = Counter((entry.event, entry.kind) for entry in entries)
    violations = [f"{letter.topic} {letter.sequence} is a dead letter" for letter in dead]
    for stopped_at, journal in journals:
        violations += check_stop(stopped_at, journal)
    violations += check_runs(observer.runs, entries)
    violations += check_order("effects", observer.published, effects(history))
    violations += [f"no {kind} was done" for kind in (MESSAGE, RUN, JOB) if not events[DONE, kind]]
    return {
        "restarts": len(fleet.processes) - WORKERS,
        "dependency_down_seconds": dependency_seconds,
        "cluster_down_seconds": outage_seconds,
        "messages": observer.published.total(),
        "work": {f"{kind} {event}": count for (event, kind), count in sorted(events.items())},
        "ended_after_sigterm": sum(
            entry.event != BEGUN and entry.time > stopped_at
            for stopped_at, journal in journals
            for entry in journal
        ),
        "runs": dict(Counter(observer.runs.values())),
        "violations": violations,
        "passed": not violations,
    }


def unfinished(journal: Iterable[Entry]) -> list[str]:
    """Return the work that has begun and not ended."""
    balance: Counter[str] = Counter()
    for entry in journal:
        balance[f"{entry.kind} {entry.name}"] += 1 if entry.event == BEGUN else -1
    return list(+balance)


def check_stop(stopped_at: float, journal: Sequence[Entry]) -> list[str]:
    """Check that a process ended all work that it began, and cancelled none after its SIGTERM."""
    violations = [
        f"{entry.kind} {entry.name} was cancelled by a restart"
        for entry in journal
        if entry.event == CANCELLED and entry.time >= stopped_at
    ]
    return violations + [f"{work} was cut off by a restart" for work in unfinished(journal)]


def check_runs(runs: dict[int, str], entries: Iterable[Entry]) -> list[str]:
    """Check that no run began twice, and that none is lost without having begun."""
    begun = Counter(int(e.name) for e in entries if (e.event, e.kind) == (BEGUN, RUN))
    violations = [f"run {planned} began {n} times" for planned, n in begun.items() if n > 1]
    return violations + [
        f"run {planned} is lost without having begun"
        for planned, state in runs.items()
        if state == LOST and not begun[planned]
    ]
