"""What calls and hand-overs cost with 10,000 parts and 100 callers; ``-s`` prints the figures."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from statistics import median

import httpx
import pytest

from coordinator_sdk import Client, to_owner
from coordinator_sdk.protocol.groups import PARTS_MAX
from coordinator_sdk.testing import free_port
from tests.sdk.shards.world import World
from tests.shape.source import ROOT
from tests.support.waiting import poll

pytestmark = [pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(900)]

CALLERS = 100
ROUNDS = 20
CALLS = 2


def start(world: World) -> None:
    command = [sys.executable, "-m", "uvicorn", "tests.sdk.shards.many_parts:app"]
    command += ["--port", str(free_port()), "--log-level", "warning", "--timeout-keep-alive", "600"]
    variables = os.environ | {"COORDINATOR_ENDPOINTS": world.url}
    process = subprocess.Popen(command, cwd=ROOT, env=variables)
    world.stack.callback(process.wait)
    world.stack.callback(process.kill)


async def tokens_once_served(client: Client, instances: int) -> dict[str, int]:
    """Wait until that many instances announce even shares, and return the token of each part."""

    async def is_even() -> bool:
        shares = [
            sum(int(entry.partition(":")[2], 16).bit_count() for entry in each.metadata.values())
            for each in await client.services.discover("many")
        ]
        is_complete = (len(shares), sum(shares)) == (instances, PARTS_MAX)
        return is_complete and max(shares) - min(shares) <= 1

    await poll(is_even, interval=0.25, deadline=600)
    return {lock.name: lock.holder.token for lock in await client.locks.list("many/")}


async def cpu_seconds(callers: list[httpx.AsyncClient], round: int, is_addressed: bool) -> float:
    began = time.process_time()
    for number, http in enumerate(callers * CALLS):
        key = f"{round}-{number}"
        headers = to_owner("many", key) if is_addressed else None
        (await http.post(f"http://many/{key}", headers=headers)).raise_for_status()
    return time.process_time() - began


async def test_calls_cost_little_more_and_a_hand_over_costs_by_the_parts_that_move(
    world: World,
) -> None:
    for _ in range(3):
        start(world)
    before = await tokens_once_served(world.client, 3)
    callers = []
    for _ in range(CALLERS):
        transport = (await world.connect()).services.transport()
        http = httpx.AsyncClient(transport=transport, timeout=60)
        callers.append(await world.stack.enter_async_context(http))

    for round in range(-4, 0):  # These open the connections.
        await cpu_seconds(callers, round, is_addressed=False)
    ratios = []
    for round in range(ROUNDS):
        order = (False, True) if round % 2 else (True, False)
        seconds = {each: await cpu_seconds(callers, round, each) for each in order}
        ratios.append(seconds[True] / seconds[False])
    print(f"an addressed call takes {median(ratios):.3f} times the CPU time")  # noqa: T201

    first = (await world.client.kv.put("mark", "")).revision
    start(world)
    after = await tokens_once_served(world.client, 4)
    revisions = (await world.client.kv.put("mark", "")).revision - first
    moved = sum(before[name] != token for name, token in after.items())
    print(f"{moved} parts moved in {revisions} revisions")  # noqa: T201
    assert median(ratios) <= 1.1
    assert moved == PARTS_MAX // 4
    assert revisions <= 3 * moved  # Each is requested and released, and some are announced.
