"""Clients that use one rate limit: they take batches, use some of each, and give up or die."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from coordinator.recipes.rate_limits.budgets import BUDGETS
from coordinator_sdk.protocol.limits import (
    LimitCancel,
    LimitCharge,
    LimitRemove,
    LimitResize,
    LimitSettle,
    LimitTake,
)
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from tests.simulation.checkers.limits import BURST, RATE
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import open_session, turns

if TYPE_CHECKING:
    from tests.simulation.workload import Workload

NAME = ("default", "api")
SPARE = ("default", "spare")
"""A limit that is only set and removed: a removal would refill the one that is checked."""
TTLS_MS = (600, 1500)


async def use_limits(work: Workload, client: Client) -> None:
    """Take one batch after the other, until the end."""
    while not work.is_ending:
        session = await open_session(work, client, TTLS_MS)
        if session is None:
            await work.pause()
            continue
        for _ in turns(work, session, 10):
            await _use(work, client, session)
        session.stop_renewing()


async def _use(work: Workload, client: Client, session: Session) -> None:
    from tests.simulation.workload import Records

    rng, units = client.rng, client.rng.choice((1, 5, 10, 20))
    ticket = f"{rng.getrandbits(60):x}"
    take = LimitTake(*NAME, session.id, ticket, RATE, 1000, BURST, units, ticket)
    if units == 5:
        take.try_once, take.timeout_ms = True, 500
    state = await _change(client, take)
    if state is None:
        await work.pause()
        return
    until = client.loop.now + rng.choice((0.3, 3.0))
    while state.state == QUEUED and client.loop.now < until and not session.is_lost:
        await work.pause()
        state = await client.read(lambda node: BUDGETS.ticket(Records(node), *NAME, ticket))
    if state.state == QUEUED:
        await _change(client, LimitCancel(*NAME, ticket))
    elif state.state == GRANTED:
        work.counts["batches"] += 1
        await asyncio.sleep(rng.random() * rng.choice((0.1, 0.1, 3.0)))
        if rng.random() < 0.8:
            used = rng.choice((units, rng.randrange(units + 1)))
            await _change(client, LimitSettle(*NAME, session.id, ticket, state.token, used))
            if used == units == 1:
                await _change(client, LimitCharge(*NAME, RATE, 1000, BURST, 3))
                await _change(client, LimitResize(*SPARE, RATE, 1000, BURST))
                await _change(client, LimitRemove(*SPARE))


async def _change(client: Client, body: Any) -> Any:
    try:
        return await client.change(body)
    except Refused:
        return None
