"""What one acquire and release costs the SDK, counted in requests and frames."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from coordinator.all_domains import apis
from coordinator_sdk import Client
from tests.support.call_counts import counted_calls
from tests.support.member import running
from tests.support.waiting import until

TTL = 600
"""So long that no renewal is counted."""


async def test_a_grant_takes_two_requests_with_or_without_waiting(tmp_path: Path) -> None:
    """A waiter sends nothing while it waits, and answers cause no work for an empty frame."""
    async with running(tmp_path, domains=apis()) as member:
        async with Client(f"http://127.0.0.1:{member.port}") as client:
            locks = client.locks
            for holder, waiter in (
                [locks.lock("a", ttl=TTL) for _ in range(2)],
                [locks.semaphore("a", limit=1, ttl=TTL) for _ in range(2)],
            ):
                await (await holder.acquire()).release()  # The first one opens the session.
                with counted_calls() as calls:
                    await holder.acquire()
                    waiting = asyncio.ensure_future(waiter.acquire())
                    await until(partial(getattr, waiter, "position"))
                    await holder.release()
                    await (await waiting).release()
                costs = {
                    "requests": calls.count("Ticket._make_release")
                    + calls.count("TicketStream.request"),
                    "batches": calls.count("ProtocolState.take"),
                    "frames": calls.count("WebSocket.send"),
                }
                assert costs == dict.fromkeys(costs, 4), "two for each of two grants"


async def test_a_new_client_has_its_first_lock_after_three_round_trips(tmp_path: Path) -> None:
    """The greeting with any login, the session and the lock each take one frame."""
    async with running(tmp_path, domains=apis()) as member, AsyncExitStack() as stack:
        with counted_calls() as calls:
            client = await stack.enter_async_context(Client(member.url))
            await stack.enter_async_context(client.locks.lock("a", ttl=TTL))
        assert calls.count("WebSocket.send") == 3
