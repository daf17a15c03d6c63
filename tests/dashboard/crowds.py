"""Fills a cluster with many objects of one kind, for tests and benchmarks of large lists."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from coordinator_sdk import Client, Password
from coordinator_sdk.protocol import auth, consumers, elections, kv, latches, locks, semaphores
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish

NS = "default"
AT_ONCE = 100
DAY_MS = 86_400_000

Crowd = Callable[[Client, str, int], Awaitable[None]]
"""Takes a client, the name of the object under test, and how many others to create."""


def gather(urls: list[str], password: str, crowd: Crowd, name: str, count: int) -> None:
    """Create a crowd as root. It gets a thread, because Playwright has a loop in this one."""

    async def create() -> None:
        async with Client(*urls, auth=Password("root", password), connect_timeout=60) as client:
            await crowd(client, name, count)

    with ThreadPoolExecutor(1) as pool:
        pool.submit(asyncio.run, create()).result()


async def _send(client: Client, requests: Iterable[Any]) -> None:
    pending = list(requests)
    for start in range(0, len(pending), AT_ONCE):
        await asyncio.gather(*map(client._connection.call, pending[start : start + AT_ONCE]))


async def _session(client: Client) -> int:
    """Open a session that outlasts the client."""
    return (await client._connection.call(SessionOpen(DAY_MS, application="crowd"))).session


def _each(request: Callable[[str, str, int], Any]) -> Crowd:
    """Make a crowd whose names sort first; a request gets both names, and a session."""

    async def crowd(client: Client, name: str, count: int) -> None:
        session = await _session(client)
        await _send(client, (request(name, f"a{at:05}-{name}", session) for at in range(count)))

    return crowd


INSTANCES = _each(lambda of, it, session: ServiceRegister(NS, of, session, it, "10.0.0.2", 80))
SERVICES = _each(lambda _, it, session: ServiceRegister(NS, it, session, "one", "10.0.0.2", 80))
SESSIONS = _each(lambda _, it, __: SessionOpen(DAY_MS, application=it))
LOCKS = _each(lambda _, it, session: locks.LockAcquire(NS, it, session, it))
ELECTIONS = _each(lambda _, it, session: elections.ElectionCampaign(NS, it, session, it))
SEMAPHORES = _each(lambda _, it, session: semaphores.SemaphoreAcquire(NS, it, session, it, 2))
LATCHES = _each(lambda _, it, __: latches.LatchArrive(NS, it, "near", 2))
TOPICS = _each(lambda _, it, __: TopicPublish(NS, it, b"{}"))
GROUPS = _each(lambda _, it, __: consumers.ConsumerGroupSet(NS, it, it))
KEYS = _each(lambda _, it, __: kv.Put(it.encode(), b"{}"))
DOCUMENTS = _each(lambda _, it, __: kv.Put(f"config/{NS}/{it}".encode(), b"{}"))
ROLES = _each(lambda _, it, __: auth.RoleAdd(it))
USERS = _each(lambda _, it, __: auth.UserAdd(it, no_password=True))


async def dead_letters(client: Client, name: str, count: int) -> None:
    """Add dead letters to the group that is named after its topic."""
    call, session = client._connection.call, await _session(client)
    await call(consumers.ConsumerGroupSet(NS, name, name))
    for start in range(0, count, consumers.TAKE_MAX):
        size = min(consumers.TAKE_MAX, count - start)
        await call(TopicPublishMany(NS, [MessageDraft(name, b"dead")] * size))
        taken = await call(consumers.MessageTake(NS, name, session, size, begin=size))
        back = [consumers.GivenBack(each.number, "no", is_dead=True) for each in taken.deliveries]
        assert len(back) == size
        await call(consumers.MessageSettle(NS, name, session, taken.token, back=back))
