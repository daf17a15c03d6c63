"""Clients that arrive at latches, wait for the others, and close them again."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.recipes.latches import model
from coordinator_sdk.protocol.latches import LatchArrive, LatchReset
from tests.simulation.checkers.latches import LatchWait
from tests.simulation.client import Client, Refused

if TYPE_CHECKING:
    from coordinator_sdk.protocol.latches import LatchState
    from tests.simulation.workload import Workload

LATCHES = {"near": 1, "far": 3}
"""The latches, and for how many each is."""
PARTIES = "abcd"


async def use_latches(work: Workload, client: Client) -> None:
    """Arrive at latches, wait for them, and reset them."""
    rng = client.rng
    while not work.is_ending:
        name = rng.choice(list(LATCHES))
        try:
            if rng.random() < 0.15:
                await client.change(LatchReset("default", name))
            else:
                party = rng.choice(PARTIES)
                await client.change(LatchArrive("default", name, party, LATCHES[name]))
        except Refused:
            work.counts["refusals"] += 1
        if rng.random() < 0.5:
            await _wait(work, client, name)
        await work.pause()


async def _wait(work: Workload, client: Client, name: str) -> None:
    revision, first = await _state(client, name)
    if first.is_open:
        return
    wait = LatchWait(name, revision, revision)
    until = client.loop.now + client.rng.choice((0.1, 1.0))
    while client.loop.now < until and not work.is_ending and not wait.has_passed:
        await work.pause()
        wait.last, state = await _state(client, name)
        wait.has_passed = state.is_open or state.opened > first.opened
    work.record.latch_waits.append(wait)
    work.counts["latches passed"] += wait.has_passed


async def _state(client: Client, name: str) -> tuple[int, LatchState]:
    from tests.simulation.workload import Records

    state: tuple[int, LatchState] = await client.read(
        lambda node: (
            node.keyspace.revision,
            model.state(Records(node), "default", name, LATCHES[name], []),
        )
    )
    return state
