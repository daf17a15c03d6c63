"""Clients that work in a group: they join, wait at barriers, and leave or die."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from coordinator.recipes.groups import model
from coordinator_sdk.protocol.groups import RESERVE, GroupArrive, GroupJoin, GroupLeave
from coordinator_sdk.protocol.kv import Guard, Put
from tests.simulation.checkers.groups import WRITTEN
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import open_session, turns

if TYPE_CHECKING:
    from coordinator_sdk.protocol.groups import GroupState
    from tests.simulation.workload import Workload

GROUPS = {"crew": 2, "crowd": 0}
"""The groups, and for how many members each is."""
TTLS_MS = (600, 1500)


async def work_in_groups(work: Workload, client: Client) -> None:
    """Be a member of a group, one after the other."""
    while not work.is_ending:
        session = await open_session(work, client, TTLS_MS)
        if session is None:
            continue
        for _ in turns(work, session, 6):
            await _take_part(work, client, session)
        session.stop_renewing()


async def _take_part(work: Workload, client: Client, session: Session) -> None:
    rng, name = client.rng, client.rng.choice(list(GROUPS))
    ticket = f"{rng.getrandbits(60):x}"
    join = GroupJoin("default", name, session.id, ticket, GROUPS[name], ticket)
    try:
        token = (await client.change(join)).token
    except Refused:
        await work.pause()
        return
    for _ in range(rng.randrange(1, 5)):
        state = await _whole(work, client, session, name, ticket)
        if state is None:
            break
        token = state.token
        await _meet(work, client, session, name, ticket, state)
    if rng.random() < 0.7:
        await _change(client, GroupLeave("default", name, session.id, ticket, token))


async def _whole(
    work: Workload, client: Client, session: Session, name: str, ticket: str
) -> GroupState | None:
    """Wait until the group is whole, but not for ever; gives how it stands then."""
    until = client.loop.now + client.rng.choice((0.3, 2.0))
    while client.loop.now < until and not session.is_lost and not work.is_ending:
        state = await _state(client, name, ticket)
        if state is None:
            return None
        if state.generation and state.rank != RESERVE:
            return state
        await work.pause()
    return None


async def _meet(
    work: Workload,
    client: Client,
    session: Session,
    name: str,
    ticket: str,
    state: GroupState,
) -> None:
    """Write as the member with this rank, and wait at barriers, until the members change."""
    generation, rng = state.generation, client.rng
    guard = Guard("groups", "default", name, state.token, session.id, ticket)
    number = state.passed + 1 if state.passed_generation == generation else 1
    while not session.is_lost and not work.is_ending:
        place = f"{name}/{state.rank}".encode()
        await _write(work, client, place, ticket, guard)
        arrive = GroupArrive("default", name, session.id, ticket, generation, number, str(number))
        now: GroupState | None = await _change(client, arrive)
        while now is not None and now.generation == generation and now.passed < number:
            if session.is_lost or work.is_ending or rng.random() < 0.02:
                return
            await work.pause()
            now = await _state(client, name, ticket)
        if now is None or now.generation != generation:
            # The rank may be somebody else's by now.
            await _write(work, client, place, ticket, guard)
            return
        work.counts["barriers"] += 1
        number += 1
        if rng.random() < 0.1:
            # The process stands still; the others must not wait for it for ever.
            session.stop_renewing()
            await asyncio.sleep(session.ttl_ms / 1000 * (0.5 + rng.random() * 2))


async def _write(work: Workload, client: Client, place: bytes, ticket: str, guard: Guard) -> None:
    value = ticket.encode() + b" " + work.fresh_value()
    await _change(client, Put(WRITTEN + place, value, guard=guard))


async def _state(client: Client, name: str, ticket: str) -> GroupState | None:
    from tests.simulation.workload import Records

    state: GroupState | None = await client.read(
        lambda node: model.state(Records(node), "default", name, ticket)
    )
    return state


async def _change(client: Client, body: Any) -> Any:
    """Make a change; gives its result, None if it was refused."""
    try:
        return await client.change(body)
    except Refused:
        return None
