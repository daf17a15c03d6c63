"""Four kinds of client share locks, with paused members and delayed duplicates of requests."""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import AsyncExitStack
from itertools import pairwise
from pathlib import Path
from typing import Any

import httpx

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.drill.languages import LOCKS, journal
from tests.drill.pauses import choose_victim, stand_still
from tests.drill.plain_clients import PROTOCOLS, PlainClient
from tests.support.processes import running
from tests.support.sdk_workers import LANGUAGES, worker

SECONDS = 120.0
SPANS = (1.0, 2.0, 5.0)
"""How long a member is paused; long enough for a plain client to try another."""
REST_SECONDS = 1.5
FINISH_SECONDS = 30.0


def check_history(journals: Sequence[Sequence[Sequence[Any]]]) -> list[str]:
    """Find holders that overlapped, and so counted the same value, and tokens that did not rise."""
    violations, rounds = [], []
    for events in journals:
        tokens = {}
        for event, name, value in events:
            if event == "granted":
                tokens[name] = value
            elif event == "counted":
                rounds.append((name, value, tokens[name]))
            else:
                violations.append(f"{name}: a client failed with {value}")
    for (name, value, token), (next_name, next_value, next_token) in pairwise(sorted(rounds)):
        if name == next_name and next_value != value + 1:
            violations.append(f"{name}: {next_value} was counted after {value}")
        if name == next_name and next_token <= token:
            violations.append(f"{name}: token {next_token} followed {token}")
    return violations


async def tickets(scratch: Path, seconds: float = SECONDS, seed: int = 0) -> dict[str, Any]:
    """Run a random history, and check that it leaves no lock held while all sessions are alive."""
    rng, stop = random.Random(seed), asyncio.Event()
    # No session expires, because that would free a lock that was left behind.
    ttl_ms = int((seconds + 10 * FINISH_SECONDS) * 1000)
    async with running(scratch / "cluster") as cluster, AsyncExitStack() as stack:
        enter, urls = stack.enter_async_context, cluster.urls
        http = await enter(httpx.AsyncClient(trust_env=False))
        workers = [await enter(worker(each, scratch, rng.sample(urls, 3))) for each in LANGUAGES]
        plain = [PlainClient(one, urls, http, random.Random(rng.random())) for one in PROTOCOLS * 2]
        await asyncio.gather(*(one.open_session(ttl_ms) for one in plain))
        for one in workers:
            for name in LOCKS:
                one.send("count", name, ttl_ms)
        async with asyncio.TaskGroup() as tasks:
            reading = [tasks.create_task(journal(one)) for one in workers]
            counting = [tasks.create_task(one.count(LOCKS, stop)) for one in plain]
            faults = Counter(paused=await _pause_members(cluster, rng, seconds))
            stop.set()
            for one in workers:
                one.send("stop")
            _, stuck = await asyncio.wait([*reading, *counting], timeout=FINISH_SECONDS)
            violations = await _check_end(urls, len(workers) + len(plain))
            for task in stuck:
                task.cancel()
    increments: Counter[str] = Counter()
    if stuck:
        violations.append(f"{len(stuck)} clients are still waiting")
    else:
        journals = [task.result() for task in reading] + [one.events for one in plain]
        violations += check_history(journals)
        for kind, events in zip((*LANGUAGES, *PROTOCOLS * 2), journals, strict=True):
            increments[kind] += sum(event == "counted" for event, *_ in events)
        violations += [f"{kind} has never counted" for kind, n in increments.items() if not n]
    return {
        "faults": dict(sum((one.faults for one in plain), faults)),
        "increments": dict(increments),
        "violations": violations,
        "passed": not violations,
    }


async def _pause_members(cluster: ClusterProcess, rng: random.Random, seconds: float) -> int:
    """Pause one member after another, and return how many."""
    count, end = 0, time.monotonic() + seconds
    spans = [each for each in SPANS if each <= max(seconds / 4, SPANS[0])]
    while time.monotonic() < end:
        await asyncio.sleep(REST_SECONDS)
        await stand_still((await choose_victim(cluster, rng)).pid, rng.choice(spans))
        count += 1
    return count


async def _check_end(urls: Sequence[str], clients: int) -> list[str]:
    violations = []
    async with Client(*urls, connect_timeout=60) as client:
        for name in LOCKS:
            holders = (await client.locks.get(name)).holders
            violations += [f"{name} is still held by ticket {each.ticket}" for each in holders]
        if (alive := len(await client.sessions.list())) != clients:
            violations.append(f"{alive} sessions are alive instead of {clients}")
    return violations
