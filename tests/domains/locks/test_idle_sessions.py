"""Shared sessions that nothing uses are closed; all others stay."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.sessions import IDLE_SESSIONS_MAX

pytestmark = pytest.mark.medium


async def test_only_unused_sessions_are_closed(client: Client) -> None:
    kept = {(await client.sessions.shared(50)).id}
    async with client.locks.lock("a", ttl=51) as lock:
        assert lock.session is not None
        kept.add(lock.session.id)
    async with client.locks.lock("a", ttl=52) as lock:
        kept.add(lock.guard().session)
        await client.kv.put("key", "x", lease=lock.guard().session)
    used = set()
    async with (
        client.locks.lock("held", ttl=53) as held,
        client.services.register("web", ttl=54) as registration,
    ):
        for count in range(3 * IDLE_SESSIONS_MAX):
            async with client.locks.lock("a", ttl=60 + count) as lock:
                used.add(lock.guard().session)
        async with asyncio.timeout(10):
            while True:
                live = {each.session for each in await client.sessions.list()}
                if len(live & used) <= IDLE_SESSIONS_MAX + 1:
                    break
        assert kept <= live
        assert held.held
        assert registration.registrations == 1


async def test_a_session_is_not_closed_under_a_request(client: Client) -> None:
    async def work(number: int) -> None:
        for turn in range(3):
            ttl = 60 + 3 * number + turn
            async with client.locks.lock(f"l{number}", ttl=ttl):
                pass
            async with client.services.register("web", ttl=ttl + 0.5) as registration:
                await client.services.discover("web")
                assert registration.registrations == 1

    await asyncio.gather(*map(work, range(3 * IDLE_SESSIONS_MAX)))


async def test_a_session_stays_while_it_holds_something_by_its_id(client: Client) -> None:
    """Another program may have got the id from a guard, and attached a lock over HTTP."""
    used = []
    for count in range(2 * IDLE_SESSIONS_MAX):
        async with client.locks.lock("a", ttl=60 + count) as lock:
            used.append(lock.guard().session)
        if not count:
            await client._connection.call(
                LockAcquire("default", "lent", used[0], "other", "ticket")
            )
    async with asyncio.timeout(10):
        while used[1] in (live := {each.session for each in await client.sessions.list()}):
            pass
    assert used[0] in live
