"""Clients that acquire lock sets, and compete with clients that acquire single locks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator_sdk.errors import GuardFailed, NoSpace
from coordinator_sdk.protocol.kv import Guard, Put, Txn
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockRelease,
    LockShare,
    LockTxn,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import open_session, turns

if TYPE_CHECKING:
    from tests.simulation.workload import Workload

NAMES = ("red", "green", "amber")
TTLS_MS = (600, 1500, 4000)


async def take_together(work: Workload, client: Client) -> None:
    """Take some locks, alone or shared, write under their guards, and give them back, or die."""
    rng = client.rng
    while not work.is_ending:
        session = await open_session(work, client, TTLS_MS)
        if session is None:
            continue
        for _ in turns(work, session, 10):
            await _take(work, client, session)
        session.stop_renewing()
        if rng.random() < 0.5:
            session.is_closing = True
            await _quietly(client, SessionClose(session.id))


async def _take(work: Workload, client: Client, session: Session) -> None:
    rng = client.rng
    first, *also = rng.sample(NAMES, rng.choice((1, 2, 2, 3)))
    ticket = f"{rng.getrandbits(60):x}"
    if int(ticket, 16) % 8 == 0:
        await _write_at_once(client, (first, *also))
    acquire = LockAcquire("default", first, session.id, ticket, ticket, also=also)
    acquire.timeout_ms, acquire.shared = rng.choice((None, 0, 200, 2000)), rng.random() < 0.3
    try:
        state = await client.change(acquire)
    except Refused:
        await work.pause()
        return
    until = client.loop.now + rng.choice((0.1, 0.5, 3.0))
    while state.state == QUEUED and client.loop.now < until and not session.is_lost:
        await work.pause()
        state = await client.read(lambda node: work.ticket_state(node, first, ticket))
    name = rng.choice((first, *also))
    if state.state == QUEUED:
        await _quietly(client, LockCancel("default", name, ticket))
    if state.state != GRANTED:
        return
    work.counts["sets" if also else "grants"] += 1
    token = state.token
    for held in (first, *also):
        await _write(client, Guard("locks", "default", held, token, session.id, ticket))
    if rng.random() < 0.2:
        try:
            share = LockShare("default", name, session.id, ticket, token)
            token = (await client.change(share)).token
        except Refused:
            return
    if rng.random() < 0.1:
        await _quietly(client, LockForceRelease("default", name, "the seed says so", token))
    if rng.random() < 0.8:
        await _quietly(client, LockRelease("default", name, session.id, ticket, token))
        for held in (first, *also):  # Nothing may be written with any of them any more.
            await _write(client, Guard("locks", "default", held, token, session.id, ticket))


async def _write_at_once(client: Client, names: tuple[str, ...]) -> None:
    """Write under locks that nobody has, without taking them; else nothing is written."""
    puts: list[Any] = [Put(b"guarded/" + name.encode(), b"0") for name in names]
    await _quietly(client, LockTxn("default", names[0], Txn(success=puts), list(names[1:])))


async def _write(client: Client, guard: Guard) -> None:
    try:
        key = b"guarded/" + guard.name.encode()
        await client.change(Put(key, b"%d" % guard.token, guard=guard))
    except Refused as refused:
        if not isinstance(refused.error, (GuardFailed, NoSpace)):
            raise


async def _quietly(client: Client, body: object) -> None:
    try:
        await client.change(body)
    except Refused:
        return
