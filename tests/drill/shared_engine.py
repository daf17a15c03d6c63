"""Replicas on a log that another system keeps, among faults of that system and of their own."""

from __future__ import annotations

import asyncio
import random
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import httpx

from coordinator_sdk import Client
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.testing import CoordinatorProcess
from tests.chaos.load import RETRY, Load
from tests.drill.etcd_faults import in_turns
from tests.drill.pauses import Keepers
from tests.linearizability.clients import Registers
from tests.support.processes import START_SECONDS, start

REPLICAS, KEEPERS = 3, 6
TTL = 10.0
PACE_SECONDS = 0.1
"""Between two changes of a client: ten minutes of history have to fit into memory."""
PAUSE_SECONDS = 3.0
"""How long a replica stands still, at most."""

HARMS = ("kill a replica", "wipe a replica", "pause a replica")

Trouble = Callable[[str, Callable[[], Awaitable[None]]], Awaitable[None]]
"""Causes a fault of the system that keeps the log, and ends it after others have got on."""


@asynccontextmanager
async def replicas(
    scratch: Path, options: Sequence[str], environment: dict[str, str] | None = None
) -> AsyncIterator[list[CoordinatorProcess]]:
    """Run replicas of one cluster; ``{name}`` in an option stands for the replica's name."""
    processes = [
        CoordinatorProcess(
            scratch / f"r{number}",
            options=[
                option.replace("{name}", f"r{number}")
                for option in ("--name", "{name}", "--log-level", "info", *options)
            ],
            environment=environment,
        )
        for number in range(REPLICAS)
    ]
    try:
        await asyncio.gather(*map(start, processes))
        yield processes
    except BaseException as error:
        for process in processes:
            error.add_note(f"{process.log.name}: {process.log.read_text()[-3000:]}")
        raise
    finally:
        for process in processes:
            if process.is_running:
                process.resume()
                process.kill()


async def engine_drill(
    processes: list[CoordinatorProcess],
    trouble: Trouble,
    faults: Sequence[str],
    stopping: Sequence[str],
    seconds: float,
    seed: int,
    ttl: float = TTL,
) -> dict[str, Any]:
    """Use replicas in every way while one fault comes after the other, and judge.

    Args:
        processes: The replicas.
        trouble: Causes the faults of the system below.
        faults: Those during which writes go on.
        stopping: Those during which none is taken.
        seconds: How long; each fault comes once at least.
        seed: Chooses the faults.
        ttl: How long sessions live without a sign.
    """
    chance, caused = random.Random(seed), list[str]()
    urls = [process.url for process in processes]
    keepers = Keepers(urls, ttl=ttl)
    await keepers.start(KEEPERS)
    async with Load(",".join(urls), ttl=ttl, pace=PACE_SECONDS) as load:
        for fault in _in_time(chance, (*faults, *HARMS), seconds / 2):
            caused.append(f"{time.monotonic() - keepers.began:.1f} s: {fault}")
            await load.until_acknowledged(20)
            if fault in faults:
                await trouble(fault, lambda: load.until_acknowledged(20))
            else:
                await _harm(fault, chance.choice(processes), chance, load)
        violations = await load.finish()
        notes = load.notes
    async with Registers(urls, seed, with_swaps=True) as registers:
        for fault in _in_time(chance, (*stopping, *faults), seconds / 2):
            caused.append(f"{time.monotonic() - keepers.began:.1f} s: {fault}")
            await registers.until_done(200)
            await trouble(fault, lambda: registers.until_done(100))
        # A lock can't be given back while there is no space.
        await write(urls[0], "room")
        await keepers.finish()
        stale = await registers.finish()
    report: dict[str, Any] = {
        "faults": caused,
        "acknowledged_changes": notes.acknowledged,
        "guarded_writes": notes.guarded,
        "tokens_granted": len(notes.grants),
        "locks_kept": KEEPERS,
        "locks_lost": keepers.lost,
        "sessions_lost": notes.sessions_lost,
        "operations_on_registers": len(registers.history),
        "violations": [*violations, *map(str, stale)],
    }
    report["passed"] = not (report["violations"] or keepers.lost or notes.sessions_lost)
    return report


def _in_time(chance: random.Random, faults: Sequence[str], seconds: float) -> Iterator[str]:
    """Give faults in turns for some time, and each of them once at least."""
    until = time.monotonic() + seconds
    for number, fault in enumerate(in_turns(chance, faults)):
        if number >= len(faults) and time.monotonic() >= until:
            return
        yield fault


async def how_they_ended(processes: Sequence[CoordinatorProcess]) -> str:
    """Wait until replicas have stopped whose log was put back, and tell whether they say why."""
    async with asyncio.timeout(START_SECONDS):
        while any(process.is_running for process in processes):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    texts = [process.log.read_text() for process in processes]
    return (
        "all stopped" if all("rolled back to an" in text for text in texts) else "no reason given"
    )


async def write(url: str, key: str) -> None:
    """Write a key, as soon as writes are taken again."""
    async with Client(url, retry=RETRY, timeout=None, connect_timeout=60) as client:
        while True:
            try:
                await client.kv.put(key, b"")
            except NoSpace:
                await asyncio.sleep(0.1)
            else:
                return


async def write_to_all(processes: Sequence[CoordinatorProcess], key: str) -> None:
    """Write a key, and wait until every replica has read it from the log."""
    await write(processes[0].url, key)
    # An SDK client would leave a lagging replica for another one.
    http = httpx.AsyncClient(trust_env=False, timeout=START_SECONDS)
    async with http, asyncio.timeout(START_SECONDS):
        for process in processes:
            while (await http.get(f"{process.url}/v1/kv/{key}")).is_error:  # noqa: ASYNC110
                await asyncio.sleep(0.1)


async def _harm(fault: str, process: CoordinatorProcess, chance: random.Random, load: Load) -> None:
    """Do something to a replica, and let it come back."""
    if fault == "pause a replica":
        process.pause()
        await asyncio.sleep(PAUSE_SECONDS * chance.random())
        process.resume()
        return
    process.kill()
    if fault == "wipe a replica":
        await asyncio.to_thread(shutil.rmtree, process.data_dir)
    await load.until_acknowledged(20)
    await asyncio.to_thread(process.start, START_SECONDS)
