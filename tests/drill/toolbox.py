"""Schedules, a semaphore and a group while members and workers are killed, stopped and cut off.

What holds is read from the history of the keys that workers write under the guard of what they
have, revision by revision: no clock of theirs counts.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.protocol.schedules import DONE, MISSED, ScheduledRunInfo
from coordinator_sdk.testing import ClusterProcess
from tests.chaos.load import RETRY, Change, read_history
from tests.drill.pauses import choose_victim, stand_still
from tests.drill.processes import REST_SECONDS, SPANS, Workers
from tests.drill.toolbox_worker import LIMIT, MEMBERS, PROCESSES, TTL
from tests.support.processes import START_SECONDS, cuttable, start
from tests.support.proxy import Network

SECONDS = 600.0
RUNS = 200
"""Planned times of each schedule that have to come in ten minutes."""
PREFIX = "toolbox/"
SETTLE_SECONDS = 120.0
"""After the last fault, within which everything has to go on. Only what hangs takes so long."""
RUNS_PER_LOOK = 25


async def trouble_members(
    cluster: ClusterProcess, network: Network, rng: random.Random, end: float
) -> Counter[str]:
    """Kill, stop or cut off one member at a time, mostly the leader, again and again."""
    faults: Counter[str] = Counter()
    while time.monotonic() < end:
        member = await choose_victim(cluster, rng)
        fault = rng.choice(("killed", "stopped", "cut off"))
        faults[f"members {fault}"] += 1
        span = rng.choice(SPANS)
        if fault == "killed":
            member.kill()
            await asyncio.sleep(span)
            await start(member)
        elif fault == "stopped":
            await stand_still(member.pid, span)
        else:
            network.isolate(member.name)
            await asyncio.sleep(span)
            network.heal()
        await asyncio.sleep(rng.random() * REST_SECONDS)
    return faults


async def toolbox(scratch: Path, seconds: float = SECONDS, seed: int = 0) -> dict[str, Any]:
    """Trouble everybody at random, then let everything go on, and judge by the history."""
    rng = random.Random(seed)
    async with AsyncExitStack() as stack:
        cluster, network = await stack.enter_async_context(cuttable(scratch / "cluster"))
        client = Client(*cluster.urls, retry=RETRY, timeout=None, connect_timeout=60)
        await stack.enter_async_context(client)
        first = (await client.kv.put(PREFIX + "begin", b"")).revision
        arguments = [cluster.urls] * PROCESSES
        workers = stack.enter_context(
            Workers("tests.drill.toolbox_worker", arguments, scratch / "workers.log", TTL)
        )
        await until_all_went_on(client, workers, first)
        end = time.monotonic() + seconds
        troubled = await asyncio.gather(
            trouble_members(cluster, network, rng, end), workers.trouble(rng, end)
        )
        for member in cluster.members:
            await asyncio.to_thread(member.wait_until_ready, START_SECONDS)
        calm = (await client.kv.put(PREFIX + "calm", b"")).revision
        await until_all_went_on(client, workers, calm)
        last = (await client.kv.put(PREFIX + "end", b"")).revision
        history = await read_history(client, first, last, PREFIX.encode())
        runs = {name: await read_runs(client, name, history) for name in ("once", "surely")}
    violations = check_permits(history) + check_barriers(history)
    for name, planned in runs.items():
        violations += check_runs(name, planned, history)
    barriers = Counter(ending for *_, ending in endings(history))
    ran = {name: sum(run.state == DONE for run in planned) for name, planned in runs.items()}
    return {
        "faults": dict(sorted((troubled[0] + troubled[1]).items())),
        "planned_runs": {
            name: dict(Counter(run.state for run in planned)) for name, planned in runs.items()
        },
        "runs_begun_again": sum(run.tries > 1 for run in runs["surely"]),
        "guarded_writes_of_permits": len(written(history, "permits")),
        "barriers": dict(barriers),
        "violations": violations,
        "passed": not violations and (seconds < SECONDS or min(ran.values()) >= RUNS),
    }


async def until_all_went_on(client: Client, workers: Workers, revision: int) -> None:
    """Wait until everybody has passed a barrier and had permits, and both schedules have run.

    Raises:
        TimeoutError: Something hangs.
    """
    missing = Counter({"barriers": MEMBERS, "permits": MEMBERS, "once": 1, "surely": 1})
    seen: set[bytes] = set()
    async with asyncio.timeout(SETTLE_SECONDS):
        async with client.kv.watch(prefix=PREFIX, start_revision=revision + 1) as watch:
            async for event in watch:
                what = event.kv.key.split(b"/")[1].decode()
                is_use = what != "barriers" or event.kv.value.endswith(b"passed")
                if is_use and event.kv.key not in seen:
                    seen.add(event.kv.key)
                    missing[what] -= 1
                    workers.check()
                if not +missing:
                    return


async def read_runs(client: Client, name: str, history: list[Change]) -> list[ScheduledRunInfo]:
    """Give what became of each planned time: the cluster shows 100, as of any revision."""
    revisions = [revision for revision, _, _ in written(history, name)]
    looks = [*revisions[RUNS_PER_LOOK::RUNS_PER_LOOK], history[-1][0]]
    runs: dict[int, ScheduledRunInfo] = {}
    for revision in looks:
        schedule = await client.schedules.get(name, revision=revision)
        runs |= {run.planned_ms: run for run in schedule.runs}
    return [run for _, run in sorted(runs.items())]


# ------------------------------------------------------------------------- the verdict


def written(history: list[Change], what: str) -> list[tuple[int, str, str]]:
    """Give revision, rest of the key and value of what workers wrote of one kind."""
    start = f"{PREFIX}{what}/".encode()
    return [
        (revision, key.removeprefix(start).decode(), (value or b"").decode())
        for revision, key, value in history
        if key.startswith(start)
    ]


def check_permits(history: list[Change]) -> list[str]:
    """Who has written under the guard of permits had them from the first such write to the last."""
    spans: dict[tuple[str, str], list[int]] = {}
    for revision, owner, note in written(history, "permits"):
        spans.setdefault((owner, note), []).append(revision)
    changes = []
    for (_, note), revisions in spans.items():
        permits = int(note.split()[1])
        changes += [(revisions[0], 0, permits), (revisions[-1], 1, -permits)]
    taken = 0
    for revision, _, change in sorted(changes):
        taken += change
        if taken > LIMIT:
            return [f"{taken} permits of {LIMIT} were taken at revision {revision}"]
    return []


def endings(history: list[Change]) -> list[tuple[str, int, int, str]]:
    """Give how each member's barriers ended: member, generation, number, ending."""
    notes = [(owner, note.split()) for _, owner, note in written(history, "barriers")]
    return [
        (owner, int(generation), int(number), how) for owner, (generation, number, how) in notes
    ]


def check_barriers(history: list[Change]) -> list[str]:
    """Every barrier opened for all or raised in all, and none kept anybody for ever."""
    found: dict[tuple[int, int], set[str]] = {}
    for _, generation, number, how in endings(history):
        found.setdefault((generation, number), set()).add(how)
    return [
        f"barrier {number} of generation {generation} {' and '.join(sorted(how))}"
        for (generation, number), how in found.items()
        if len(how) > 1 or "hung" in how
    ]


def check_runs(name: str, planned: Iterable[ScheduledRunInfo], history: list[Change]) -> list[str]:
    """Each planned time was written down once if its run is done, and never twice.

    With one try a run may be lost with its worker; with many it may not.
    """
    writes = Counter(int(planned_ms) for _, planned_ms, _ in written(history, name))
    found = [f"{name}: {at} ran {count} times" for at, count in writes.items() if count > 1]
    ended = [run for run in planned if run.ended_ms]
    found += [
        f"{name}: {run.planned_ms} is done and was not run"
        for run in ended
        if run.state == DONE and run.planned_ms not in writes
    ]
    if name == "surely":
        found += [
            f"{name}: {run.planned_ms} is {run.state}: {run.text}"
            for run in ended
            if run.state not in (DONE, MISSED)
        ]
    return found
