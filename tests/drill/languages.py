"""Node and Python clients contend for the same locks, while members are killed and paused."""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.testing import ClusterProcess
from tests.drill.pauses import choose_victim, stand_still
from tests.support.processes import running, start
from tests.support.sdk_workers import LANGUAGES, Worker, worker

SECONDS = 300.0
LOCKS = ("counter-a", "counter-b")
WORKERS_PER_LANGUAGE = 2
TTL_MS = 10_000
SPANS = (0.5, 2.0, 5.0, 12.0)
"""How long a member is down or paused: from less than an election to more than a TTL."""
REST_SECONDS = 3.0
FINISH_SECONDS = 90.0


@dataclass(frozen=True)
class Grant:
    """A grant in the cluster's history.

    Attributes:
        ticket: The ticket that was granted.
        before: The queue one revision earlier.
        after: The queue at the grant's revision.
    """

    ticket: str
    before: Sequence[str]
    after: Sequence[str]


def check_counter(value: int, writes: int, counted: Sequence[int], interrupted: int) -> list[str]:
    """Compare a counter with the number of its writes, and with the acknowledged values."""
    violations = [f"{each} was counted twice" for each, n in Counter(counted).items() if n > 1]
    if value != writes:
        violations.append(f"{writes} writes have counted to {value}")
    if not len(counted) <= value <= len(counted) + interrupted:
        violations.append(f"{len(counted)} acknowledged increments have counted to {value}")
    return violations


def check_order(grants: Sequence[Grant], interrupted: int) -> list[str]:
    """Find waiters that were overtaken, or that lost their place without an error."""
    violations = []
    for grant in grants:
        place = grant.before.index(grant.ticket) if grant.ticket in grant.before else None
        ahead = [ticket for ticket in grant.before[:place] if ticket in grant.after]
        violations += [f"{grant.ticket} overtook {ticket}" for ticket in ahead]
    queued = {ticket for grant in grants for ticket in (*grant.before, *grant.after)}
    dropped = queued - {grant.ticket for grant in grants}
    if len(dropped) > interrupted:
        violations.append(f"{len(dropped)} waiters lost their place, with {interrupted} errors")
    return violations


async def languages(scratch: Path, seconds: float = SECONDS, seed: int = 0) -> dict[str, Any]:
    """Count under locks from both SDKs, and check the counters and the order of the grants."""
    async with running(scratch / "cluster") as cluster, AsyncExitStack() as stack:
        workers = []
        for number, language in enumerate(LANGUAGES * WORKERS_PER_LANGUAGE):
            first = number % len(cluster.urls)
            urls = cluster.urls[first:] + cluster.urls[:first]
            started = await stack.enter_async_context(worker(language, scratch, urls))
            workers.append((language, started))
        for _, started in workers:
            for name in LOCKS:
                started.send("count", name, TTL_MS)
        faults = await _trouble(cluster, [one for _, one in workers], random.Random(seed), seconds)
        for _, started in workers:
            started.send("stop")
        async with asyncio.timeout(FINISH_SECONDS):
            events = [(each, *event) for each, one in workers for event in await journal(one)]
        async with Client(*cluster.urls, connect_timeout=60) as client:
            names = sorted({name for _, _, name, _ in events})
            violations = [text for name in names for text in await _check(client, name, events)]
    increments = Counter(language for language, event, *_ in events if event == "counted")
    violations += [f"{each} has never counted" for each in LANGUAGES if not increments[each]]
    errors = Counter(f"{each}: {code}" for each, event, _, code in events if event == "interrupted")
    return {
        "faults": dict(faults),
        "increments": dict(increments),
        "interruptions": dict(errors),
        "violations": violations,
        "passed": not violations,
    }


async def _trouble(
    cluster: ClusterProcess, workers: Sequence[Worker], rng: random.Random, seconds: float
) -> Counter[str]:
    """Kill and pause members in turn, at least once each.

    The workers switch to new locks between faults, because the check reads each lock at past
    revisions, which takes time in proportion to that lock's history.
    """
    faults: Counter[str] = Counter()
    end = time.monotonic() + seconds
    while time.monotonic() < end or not faults["paused"]:
        member = await choose_victim(cluster, rng)
        span = rng.choice([each for each in SPANS if each <= max(seconds / 2, SPANS[0])])
        if faults["killed"] > faults["paused"]:
            faults["paused"] += 1
            await stand_still(member.pid, span)
        else:
            faults["killed"] += 1
            member.kill()
            await asyncio.sleep(span)
            await start(member)
        for one in workers:
            one.send("switch", f"-{faults.total()}")
        await asyncio.sleep(rng.random() * REST_SECONDS)
    return faults


async def journal(one: Worker) -> list[list[Any]]:
    """Collect the events of a worker's counting, up to its end."""
    events = []
    for _ in LOCKS:
        while (event := await one.next("count"))[0] != "done":
            assert event[0] != "failed", event
            events.append(event)
    return events


async def _check(client: Client, name: str, events: Sequence[tuple[Any, ...]]) -> list[str]:
    def values(wanted: str) -> list[Any]:
        return [value for _, event, lock, value in events if (event, lock) == (wanted, name)]

    stored = await client.kv.get(name)
    value, writes = (int(stored.value), stored.version) if stored else (0, 0)
    interrupted = len(values("interrupted"))
    grants = [await _grant(client, name, token) for token in values("granted")]
    violations = check_counter(value, writes, values("counted"), interrupted)
    return [f"{name}: {text}" for text in (*violations, *check_order(grants, interrupted))]


async def _grant(client: Client, name: str, token: int) -> Grant:
    before, after = await asyncio.gather(
        client.locks.get(name, revision=token - 1), client.locks.get(name, revision=token)
    )
    (holder,) = after.holders
    assert holder.token == token
    return Grant(holder.ticket, *([each.ticket for each in lock.queue] for lock in (before, after)))
