"""What there is more and more of, and what is asked of the member at each size.

A subject makes its things, and gives for each size what to call, how often, and among how many
things the cost of a call divides: to list all of them costs each of them its share.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from msgspec import Struct

from coordinator_sdk import Client, Consumer, ReceivedMessage
from coordinator_sdk.errors import SessionNotFound
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupSet,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.jobs import JobStart
from coordinator_sdk.protocol.kv import LeaseKeepAlive
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.limits import LimitTake
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.schedules import ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionGet, SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from tests.bench.growth.calls import NS, TTL_MS, Call, Sizes, do_all, open_client
from tests.bench.growth.etcd_subjects import keys, leases, listeners, watches
from tests.bench.growth.removals import removals

MESSAGES = 100
"""How many messages a member takes at once."""
EXPIRY_MS_PER_SESSION = 0.4
"""Time in which one more session can be opened before the first one has expired."""
RENEWED_TOGETHER = 10_000


async def sessions(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Open sessions."""
    async with open_client(port) as (client, ask):
        made = 0
        for size in sizes:
            await do_all(ask(SessionOpen(TTL_MS, 0, "app", "host", 1)) for _ in range(made, size))
            made = size

            async def once(number: int) -> None:
                await (await client.sessions.open(ttl=3600)).close()

            def every(number: int) -> Awaitable[object]:
                return client.sessions.list()

            async def end_together(number: int, size: int = size) -> None:
                ttl_ms = max(1000, round(size * EXPIRY_MS_PER_SESSION))
                opened: list[int] = []

                async def open_one() -> None:
                    opened.append((await ask(SessionOpen(ttl_ms))).session)

                await do_all(open_one() for _ in range(size))
                for start in range(0, size, RENEWED_TOGETHER):
                    await ask(LeaseKeepAlive(opened[start : start + RENEWED_TOGETHER]))
                with contextlib.suppress(SessionNotFound):
                    while await ask(SessionGet(opened[-1])):  # noqa: ASYNC110 - nobody tells
                        await asyncio.sleep(0.05)

            yield [
                Call("open and close a session", once),
                Call("list sessions, per session", every, 3, size),
                Call("mass expiry, per session", end_together, 1, size),
            ]


async def instances(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Instances of one service."""
    async with open_client(port) as (client, ask):
        session = (await ask(SessionOpen(TTL_MS))).session
        made = 0
        for size in sizes:
            await do_all(
                ask(ServiceRegister(NS, "web", session, f"i{number:06}", "10.0.0.5", 80))
                for number in range(made, size)
            )
            made = size

            async def once(number: int) -> None:
                await ask(ServiceRegister(NS, "web", session, "i000000", "10.0.0.6", 80))

            def every(number: int) -> Awaitable[object]:
                return client.services.discover("web")

            def filtered(number: int) -> Awaitable[object]:
                return client.services.discover("web", zone="nowhere")

            yield [
                Call("re-register an instance", once),
                Call("discover instances, per instance", every, 3, size),
                Call("filter instances, per instance", filtered, 3, size),
                Call(
                    "search names, per name", lambda number: client.cluster.search("none"), 3, size
                ),
            ]


async def topics(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Topics with a message each."""
    async with open_client(port) as (client, ask):
        made = 0
        for size in sizes:
            await do_all(ask(TopicPublish(NS, f"t{number}", b"x")) for number in range(made, size))
            made = size
            yield [
                Call(
                    "publish, by number of topics", lambda number: client.topics.publish("t0", b"x")
                ),
                Call("list topics, per topic", lambda number: client.topics.list(), 3, size),
            ]


async def subscriptions(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Subscriptions to other topics, a thousand on each connection."""
    async with contextlib.AsyncExitStack() as stack:
        client = await stack.enter_async_context(Client(f"http://127.0.0.1:{port}"))
        readers: list[Any] = []
        others: list[Client] = []
        for size in sizes:
            while len(readers) < size:
                if len(readers) % 1000 == 0:
                    url = f"http://127.0.0.1:{port}"
                    others.append(await stack.enter_async_context(Client(url)))
                reader = others[-1].topics.subscribe(f"s{len(readers)}")
                readers.append(await stack.enter_async_context(reader))

            def publish(number: int) -> Awaitable[object]:
                return client.topics.publish(f"n{number % 100}", b"x")

            yield [Call("publish, by number of subscriptions", publish)]


async def subscribers(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Subscriptions to one topic, a thousand on each connection."""
    url = f"http://127.0.0.1:{port}"
    async with contextlib.AsyncExitStack() as stack:
        client = await stack.enter_async_context(Client(url))
        readers: list[Any] = []
        for size in sizes:
            while len(readers) < size:
                if len(readers) % 1000 == 0:
                    other = await stack.enter_async_context(Client(url))
                reader = other.topics.subscribe("news")
                readers.append(await stack.enter_async_context(reader))

            async def notify_all(number: int) -> None:
                await client.topics.publish("news", b"x")
                for reader in readers:
                    await anext(reader)

            yield [Call("fan out a message, per subscriber", notify_all, 3, size)]


async def consumer_groups(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Consumer groups of one topic, each with a member that waits for messages."""
    async with open_client(port) as (client, ask), contextlib.AsyncExitStack() as stack:
        await ask(TopicPublish(NS, "news", b"x"))
        members: list[Consumer] = []
        handling: list[asyncio.Task[None]] = []
        stack.callback(lambda: [task.cancel() for task in handling])
        handled = asyncio.Semaphore(0)

        async def handle(message: ReceivedMessage) -> None:
            handled.release()

        for size in sizes:
            names = [f"g{number}" for number in range(len(members), size)]
            joined = [client.topics.consume("news", group=name, start="latest") for name in names]
            await do_all(member.open() for member in joined)
            members += joined
            handling += [asyncio.create_task(member.handle(handle)) for member in joined]

            async def notify_all(number: int, size: int = size) -> None:
                await ask(TopicPublish(NS, "news", b"x"))
                for _ in range(size):
                    await handled.acquire()

            yield [
                Call(
                    "publish, by number of groups",
                    lambda number: client.topics.publish("t", b"x"),
                ),
                Call("consume a message, per group", notify_all, 2, size),
                Call(
                    "list consumer groups, per group",
                    lambda number: client.consumers.list(),
                    2,
                    size,
                ),
            ]


async def backlog(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Messages that a consumer group has not had yet."""
    async with open_client(port) as (client, ask):
        session = (await ask(SessionOpen(TTL_MS))).session
        await client.topics.create("work", max_messages=0)
        await ask(ConsumerGroupSet(NS, "behind", "work"))
        made = 0
        for size in sizes:
            await do_all(ask(TopicPublish(NS, "work", b"x" * 100)) for _ in range(made, size))
            made = size

            async def take(number: int) -> None:
                taken = await ask(MessageTake(NS, "behind", session, MESSAGES, ["work"], MESSAGES))
                done = [delivery.number for delivery in taken.deliveries]
                if done:
                    await ask(MessageSettle(NS, "behind", session, taken.token, done=done))

            async def begin_late(number: int) -> None:
                await ask(ConsumerGroupSet(NS, f"late{number}", "work", "latest"))
                await ask(MessageTake(NS, f"late{number}", session, 1, ["work"]))
                await ask(ConsumerGroupRemove(NS, f"late{number}"))

            async def read_all(number: int, size: int = size) -> None:
                async with client.topics.subscribe("work", start="earliest") as messages:
                    for _ in range(size):
                        await anext(messages)

            yield [
                Call(
                    "publish, by backlog size", lambda number: client.topics.publish("work", b"x")
                ),
                Call("consume 100 backlog messages", take, 5),
                Call("create a group with a backlog", begin_late, 20),
                Call("read a backlog, per message", read_all, 1, size),
            ]


async def waiters(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Those who wait for one lock."""
    async with open_client(port) as (_, ask):
        session = (await ask(SessionOpen(TTL_MS))).session
        made = 0
        for size in sizes:
            await do_all(
                ask(LockAcquire(NS, "busy", session, f"o{number}", f"t{number}"))
                for number in range(made, size + 1)
            )
            made = size + 1

            async def wait_and_leave(number: int) -> None:
                ticket = f"late{number}"
                await ask(LockAcquire(NS, "busy", session, ticket, ticket, 0))

            yield [Call("try a lock, by number of waiters", wait_and_leave)]


async def toolbox(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Locks, semaphores, limits, groups, jobs, schedules and latches, so many of each."""
    async with open_client(port) as (client, ask):
        session = (await ask(SessionOpen(TTL_MS))).session

        def each(name: str) -> Iterable[Struct]:
            grant = NS, name, session, "owner"
            yield LockAcquire(*grant)
            yield SemaphoreAcquire(*grant, limit=3)
            yield LimitTake(*grant, rate=5, per_ms=1000, burst=5)
            yield GroupJoin(*grant)
            yield JobStart(*grant)
            yield ScheduleSet(NS, name, "24h")
            yield LatchArrive(NS, name, "party", 9)

        made = 0
        for size in sizes:
            names = (f"n{number}" for number in range(made, size))
            await do_all(ask(body) for name in names for body in each(name))
            made = size

            async def lock(number: int) -> None:
                async with client.locks.lock("mine"):
                    pass

            async def permit(number: int) -> None:
                async with client.locks.semaphore("mine", limit=2):
                    pass

            yield [
                Call("acquire and release a lock", lock),
                Call("acquire and release a permit", permit),
                Call("list locks, per lock", lambda number: client.locks.list(), 2, size),
                Call(
                    "list semaphores, per semaphore",
                    lambda number: client.semaphores.list(),
                    2,
                    size,
                ),
                Call("list jobs, per job", lambda number: client.jobs.list(), 2, size),
                Call(
                    "list schedules, per schedule", lambda number: client.schedules.list(), 2, size
                ),
            ]


DECADES = (10, 100, 1000, 10_000)
BESIDE_ETCD: dict[Callable[[int, tuple[int, ...]], Sizes], tuple[int, ...]] = {
    keys: (1000, 10_000, 100_000, 1_000_000),
    watches: DECADES,
    listeners: DECADES,
    leases: (100, 1000, 10_000, 50_000),
}
ALONE: dict[Callable[[int, tuple[int, ...]], Sizes], tuple[int, ...]] = {
    sessions: (100, 1000, 10_000, 50_000),
    instances: (100, 1000, 10_000, 100_000),
    topics: DECADES,
    subscriptions: DECADES,
    subscribers: DECADES,
    consumer_groups: DECADES,
    backlog: (1000, 10_000, 100_000, 1_000_000),
    waiters: DECADES,
    toolbox: DECADES,
    removals: (1000, 10_000, 100_000),
}
