"""Clients that acquire nested locks in random order and without a timeout, to cause deadlocks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator_sdk.errors import WouldDeadlock
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import open_session, turns

if TYPE_CHECKING:
    from tests.simulation.workload import Workload

NAMES = ("left", "middle", "right")
TTLS_MS = (1500, 4000)


async def nest(work: Workload, client: Client) -> None:
    """Take some locks, each while holding those before it; then give all of them back."""
    rng = client.rng
    while not work.is_ending:
        session = await open_session(work, client, TTLS_MS)
        if session is None:
            continue
        for _ in turns(work, session, 8):
            await _take_some(work, client, session)
        session.stop_renewing()
        if rng.random() < 0.5:
            session.is_closing = True
            await _quietly(client, SessionClose(session.id))


async def _take_some(work: Workload, client: Client, session: Session) -> None:
    rng = client.rng
    holds: list[Guard] = []
    for name in rng.sample(NAMES, rng.choice((1, 2, 2, 3))):
        guard = await _take(work, client, session, name, holds)
        if guard is None:
            break
        holds = [*holds, guard]
        await work.pause()
    for guard in holds:
        await _quietly(client, LockRelease(*_place(guard), guard.token))


def _place(guard: Guard) -> tuple[str, str, int, str]:
    """Return what names a lock and its owner."""
    return guard.namespace, guard.name, guard.session, guard.owner


async def _take(
    work: Workload, client: Client, session: Session, name: str, holds: list[Guard]
) -> Guard | None:
    """Take a lock; None if it was refused, or the session is lost."""
    ticket = f"{client.rng.getrandbits(60):x}"
    acquire = LockAcquire("default", name, session.id, ticket, ticket, holds=holds)
    work.record.nested[ticket] = acquire
    try:
        state = await client.change(acquire)
    except Refused as refused:
        if isinstance(refused.error, WouldDeadlock):
            work.counts["circles"] += 1
            work.record.circles.append((refused.revision, acquire))
        return None
    while state.state == QUEUED and not session.is_lost:
        await work.pause()
        state = await client.read(lambda node: work.ticket_state(node, name, ticket))
    if state.state != GRANTED:
        return None
    return Guard("locks", "default", name, state.token, session.id, ticket)


async def _quietly(client: Client, body: object) -> None:
    try:
        await client.change(body)
    except Refused:
        return
