"""``python -m tests.drill.toolbox_worker URLS``: run schedules, take permits and meet at barriers.

A process to be killed and stopped. It never ends by itself, and says nothing: all that it does is
in the keyspace under ``toolbox/``, written under the guard of what it has, except how barriers
ended, for which there is no guard.
"""

from __future__ import annotations

import asyncio
import os
import random
import sys

from coordinator_sdk import Client, ops
from coordinator_sdk.errors import (
    AcquireTimeout,
    GenerationChanged,
    GuardFailed,
    SessionLost,
)
from coordinator_sdk.groups import GroupMember
from coordinator_sdk.schedules import ScheduledRun
from tests.chaos.load import RETRY

TTL = 5.0
EVERY_SECONDS = 1
LIMIT = 4
"""Permits of the semaphore."""
MEMBERS = 8
"""Members of the group, and owners that want permits."""
PROCESSES = 4
"""How many of these processes there are: each has its part of both."""
WORK_SECONDS = 0.2
"""How long an owner keeps its permits and a run goes on, at most."""
HUNG_SECONDS = 60.0
"""After which a barrier counts as hanging."""


async def run_once(client: Client, run: ScheduledRun) -> None:
    """Write down the planned time, whoever else has."""
    await client.kv.put(planned_key(run), str(run.token), guard=run)
    await asyncio.sleep(random.random() * WORK_SECONDS)


async def run_surely(client: Client, run: ScheduledRun) -> None:
    """Write down the planned time unless a try before this one has, then go on for a while."""
    await asyncio.sleep(random.random() * WORK_SECONDS)
    key = planned_key(run)
    await client.kv.txn([ops.version(key) == 0], [ops.put(key, str(run.token))], guard=run)
    await asyncio.sleep(random.random() * WORK_SECONDS)


def planned_key(run: ScheduledRun) -> str:
    """Give the key of a planned time."""
    return f"toolbox/{run.name}/{round(run.planned.timestamp() * 1000)}"


async def take_permits(client: Client, owner: str) -> None:
    """Take one or two permits again and again, and write under their guard at begin and end."""
    key = f"toolbox/permits/{owner}"
    while True:
        permits = random.randint(1, 2)
        semaphore = client.locks.semaphore("toolbox", limit=LIMIT, permits=permits, ttl=TTL)
        try:
            async with semaphore as held:
                note = f"{held.token} {permits}"
                await client.kv.put(key, note, guard=held)
                await asyncio.sleep(random.random() * WORK_SECONDS)
                await client.kv.put(key, note, guard=held)
        except (SessionLost, GuardFailed):
            pass  # The process stood still, or was cut off: it asks again.


async def meet(client: Client, owner: str) -> None:
    """Go from barrier to barrier, and note how each of them ended."""
    while True:
        try:
            async with client.groups.join("toolbox", size=MEMBERS, ttl=TTL) as member:
                while True:
                    await pass_barriers(client, member, owner)
                    await member.regroup()
        except SessionLost:
            pass


async def pass_barriers(client: Client, member: GroupMember, owner: str) -> None:
    """Pass the barriers of one generation until somebody is lost."""
    number = 0
    ending = "passed"
    while ending == "passed":
        number += 1
        try:
            await member.barrier(f"step-{number}", timeout=HUNG_SECONDS)
        except GenerationChanged:
            ending = "raised"
        except AcquireTimeout:
            ending = "hung"
        note = f"{member.generation} {number} {ending}"
        await client.kv.put(f"toolbox/barriers/{owner}", note)
        await asyncio.sleep(random.random() * WORK_SECONDS)


async def main(urls: list[str]) -> None:
    """Do all of it, over one client."""
    client = Client(*urls, retry=RETRY, timeout=None, connect_timeout=60)
    every = client.schedules.every

    @every(EVERY_SECONDS, "once", overlap="wait", tries=1, keep=100, ttl=TTL)
    async def once(run: ScheduledRun) -> None:
        await run_once(client, run)

    @every(EVERY_SECONDS, "surely", overlap="wait", tries=100, keep=100, ttl=TTL)
    async def surely(run: ScheduledRun) -> None:
        await run_surely(client, run)

    owners = [f"{os.getpid()}-{number}" for number in range(MEMBERS // PROCESSES)]
    async with client:
        await asyncio.gather(
            *(work(client, owner) for work in (take_permits, meet) for owner in owners)
        )


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
