"""``python -m tests.bench.toolbox [--check] [names...]``: does cost grow faster than the number?

Queues for a semaphore, schedules and a group of three sizes, each on a fresh member: what one more
costs it, and how long a put of another client took at most meanwhile. The table goes into
tests/bench/RESULTS.md.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

import uvloop

from coordinator_sdk import Client
from tests.bench.report import PAGE, ROOT, number, replaced
from tests.bench.server import Server
from tests.bench.workloads import coming_at

BEGIN = "<!-- toolbox: written by `python -m tests.bench.toolbox` -->"
END = "<!-- end of toolbox -->"
RESULTS = ROOT / "bench-results"
GROWTH_MAX = 1.5
"""What each of the most may cost, as so many times what each of the fewest costs."""
CLIENTS = 10
LIMIT = 4
SCHEDULES_PER_SECOND = 400
"""How quickly schedules are defined at least: they come due when all of them are."""

Steps = AsyncIterator[str]
"""What a workload has just done, step by step."""
WAITED = ""
"""A step that nothing happened in."""


async def semaphore(url: str, waiters: int) -> Steps:
    """Owners wait for permits that others have, and get them one after the other."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(url)) for _ in range(CLIENTS)]

        async def wait(client: Client) -> None:
            async with client.locks.semaphore("bench", limit=LIMIT):
                pass

        async with clients[0].locks.semaphore("bench", limit=LIMIT, permits=LIMIT):
            waiting = [
                asyncio.create_task(wait(clients[number % CLIENTS])) for number in range(waiters)
            ]
            while (await clients[0].semaphores.list())[0].waiting < waiters:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            yield "queue for a semaphore"
        await asyncio.gather(*waiting)
        yield "acquire and release permits"


async def schedules(url: str, number: int) -> Steps:
    """Schedules are defined, and all of them come due in the same second."""
    client = Client(url)
    due_at = int(time.time()) + 5 + number // SCHEDULES_PER_SECOND
    ran = 0
    have_all_run = asyncio.Event()

    async def run() -> None:
        nonlocal ran
        ran += 1
        if ran == number:
            have_all_run.set()

    every = coming_at(due_at)
    for name in range(number):
        client.schedules.every(every, f"bench-{name}")(run)
    async with client:
        await client.schedules.ready()
        yield "define schedules, each with a worker"
        assert not ran, "the machine is too slow: they came due before all were defined"
        await asyncio.sleep(due_at - time.time())
        yield WAITED
        await have_all_run.wait()
        yield "run schedules that are due in the same second"


async def group(url: str, members: int) -> Steps:
    """Members join, wait for each other, go on when one of them was replaced, and leave."""
    step = asyncio.Barrier(members + 1)
    leaving = asyncio.Event()

    async def take_part(client: Client) -> None:
        async with client.groups.join("bench", size=members) as member:
            await step.wait()
            await member.barrier()
            await step.wait()
            await member.changed.wait()
            await member.regroup()
            await step.wait()
            await leaving.wait()

    async def begin(client: Client) -> None:
        async with client.groups.join("bench", size=members) as member:
            await step.wait()
            await member.barrier()
            await step.wait()
        async with client.groups.join("bench", size=members):
            await step.wait()
            await leaving.wait()

    async with contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(Client(url)) for _ in range(CLIENTS)]
        parts = [begin(clients[0])]
        parts += [take_part(clients[number % CLIENTS]) for number in range(1, members)]
        tasks = [asyncio.create_task(part) for part in parts]
        for done in (
            "join a group",
            "pass a barrier",
            "regroup after a participant is replaced",
        ):
            await step.wait()
            yield done
        leaving.set()
        await asyncio.gather(*tasks)
        yield "leave a group"


SIZES: dict[Callable[[str, int], Steps], tuple[int, ...]] = {
    semaphore: (2500, 5000, 10_000),
    schedules: (2500, 5000, 10_000),
    group: (250, 500, 1000),
}
WORKLOADS = {workload.__name__: workload for workload in SIZES}
ROUNDS = {"group": 5}
"""How often those are measured whose steps take less than a tenth of a second: once otherwise."""


@dataclass
class Step:
    """A step of a workload that was run once: see `Cost`."""

    cpu_ms: float
    began: float
    ended: float
    slowest_put_ms: float = 0.0

    def note_puts(self, puts: list[tuple[float, float]]) -> None:
        """Take in the puts that were made beside it: end and duration of each."""
        took = [seconds for at, seconds in puts if self.began < at <= self.ended]
        self.slowest_put_ms = 1000 * max(took, default=0.0)


@dataclass
class Cost:
    """What a step has cost at each size; the median, where it was measured several times.

    Attributes:
        cpu_ms: Of the member, for each waiter, schedule or group member.
        seconds: How long all of them took.
        slowest_put_ms: How long a put took at most that ended meanwhile.
    """

    cpu_ms: list[float] = field(default_factory=list)
    seconds: list[float] = field(default_factory=list)
    slowest_put_ms: list[float] = field(default_factory=list)

    @property
    def growth(self) -> float:
        """How many times more each of the most costs than each of the fewest."""
        return self.cpu_ms[-1] / self.cpu_ms[0]

    def add(self, rounds: list[Step]) -> None:
        """Take in what the step has cost at the next size."""
        self.cpu_ms.append(median(step.cpu_ms for step in rounds))
        self.seconds.append(median(step.ended - step.began for step in rounds))
        self.slowest_put_ms.append(median(step.slowest_put_ms for step in rounds))


@dataclass
class Measured:
    """One workload at all sizes."""

    sizes: tuple[int, ...]
    steps: dict[str, Cost] = field(default_factory=dict)


@contextlib.contextmanager
def writing_beside(url: str, steps: dict[str, Step]) -> Iterator[None]:
    """Have another process put a key all the time, and note how that went beside each step."""
    command = [sys.executable, "-m", "tests.bench.beside", url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == b"ready\n"
            yield
            puts = json.loads(process.communicate()[0])
            for step in steps.values():
                step.note_puts(puts)
        finally:
            process.kill()


async def measure_steps(workload: Steps, server: Server, each: int, steps: dict[str, Step]) -> None:
    """Note what each step takes of the member."""
    used, began = server.cpu_seconds(), time.monotonic()
    async for name in workload:
        if name != WAITED:
            cpu_ms = 1000 * (server.cpu_seconds() - used) / each
            steps[name] = Step(cpu_ms, began, time.monotonic())
        used, began = server.cpu_seconds(), time.monotonic()


def run_once(name: str, size: int, scratch: Path) -> dict[str, Step]:
    """Run a workload on a fresh member."""
    steps: dict[str, Step] = {}
    with tempfile.TemporaryDirectory(dir=scratch) as data_dir:
        server = Server(Path(data_dir))
        try:
            server.start()
            with writing_beside(server.url, steps):
                uvloop.run(measure_steps(WORKLOADS[name](server.url, size), server, size, steps))
        finally:
            server.kill()
    return steps


def measure(name: str, sizes: tuple[int, ...], scratch: Path) -> Measured:
    """Run a workload at each size."""
    measured = Measured(sizes)
    for size in sizes:
        rounds = [run_once(name, size, scratch) for _ in range(ROUNDS.get(name, 1))]
        for step in rounds[0]:
            measured.steps.setdefault(step, Cost()).add([steps[step] for steps in rounds])
        print(f"{name} of {size:,} measured", flush=True)
    return measured


def table(workloads: list[Measured]) -> list[str]:
    """Give the costs as a table."""
    lines = [
        "| Step | Items | Member CPU per item | Total time | Slowest concurrent put |",
        "| --- | --- | --- | --- | --- |",
    ]
    for measured in workloads:
        sizes = " · ".join(f"{size:,}" for size in measured.sizes)
        for step, cost in measured.steps.items():
            lines.append(
                f"| {step} | {sizes} | {_row(cost.cpu_ms)} ms | {_row(cost.seconds)} s "
                f"| {_row(cost.slowest_put_ms)} ms |"
            )
    return lines


def _row(values: list[float]) -> str:
    return " · ".join(map(number, values))


def bends(workloads: list[Measured]) -> list[str]:
    """Name the steps whose cost grows faster than the number."""
    return [
        f"{step}: each of {measured.sizes[-1]:,} costs {cost.growth:.1f} times what each of "
        f"{measured.sizes[0]:,} costs, the limit is {GROWTH_MAX}"
        for measured in workloads
        for step, cost in measured.steps.items()
        if cost.growth > GROWTH_MAX
    ]


def main(argv: list[str]) -> int:
    """Measure; rewrite the part of the page if all was measured."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.toolbox", description=__doc__)
    parser.add_argument("names", nargs="*", choices=[*WORKLOADS, []], metavar="NAME")
    parser.add_argument("--check", action="store_true", help="exit 1 if cost grows faster")
    parser.add_argument("--part", type=int, default=1, help="divide all sizes by this, for a look")
    arguments = parser.parse_args(argv)
    workloads = []
    RESULTS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS, prefix="run-") as scratch:
        for name in arguments.names or WORKLOADS:
            sizes = tuple(size // arguments.part for size in SIZES[WORKLOADS[name]])
            workloads.append(measure(name, sizes, Path(scratch)))
            print("\n".join(table(workloads[-1:])[2:]), flush=True)
    if not arguments.names and arguments.part == 1:
        part = "\n".join([BEGIN, "", *table(workloads), "", END])
        PAGE.write_text(replaced(PAGE.read_text(), part))
        print(f"{PAGE} has these figures")
    found = bends(workloads)
    for line in found:
        print(f"GROWS FASTER THAN THE NUMBER: {line}")
    return 1 if found and arguments.check else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
