"""For each primitive of the SDK, a cycle that uses it under a new name and gives it up again.

Each cycle serves both clients. With the synchronous one, nothing in it ever suspends.
"""

from __future__ import annotations

import asyncio
import inspect
import queue
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any, Final

import msgspec
import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import AcquireTimeout, NotServed

NOT_REPEATED: Final = dict.fromkeys(
    ("auth", "cluster", "discovery", "latches", "namespaces", "quotas", "semaphores"),
    "It keeps nothing between calls, and its requests take the same path as those of `kv`.",
)
"""The parts of a client that have no cycle, each with the reason."""


async def done(result: Any) -> Any:
    """Return the result of a call to either client."""
    return await result if inspect.isawaitable(result) else result


@asynccontextmanager
async def using(manager: Any) -> AsyncIterator[Any]:
    """Enter a context manager of either client."""
    if hasattr(manager, "__aenter__"):
        async with manager as entered:
            yield entered
    else:
        with manager as entered:
            yield entered


async def first(items: Any) -> Any:
    """Return the next item from an iterator of either client."""
    return await anext(aiter(items)) if hasattr(items, "__aiter__") else next(iter(items))


def function_for(client: Any, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function in the form in which a client wants its callbacks."""

    async def asynchronous(*arguments: Any) -> Any:
        return function(*arguments)

    return asynchronous if isinstance(client, Client) else function


async def services(client: Any, name: str) -> None:
    async with (
        using(client.services.register(name, address="127.0.0.1", port=1)) as registration,
        using(client.services.watch(name)) as watch,
    ):
        await first(watch)
        await done(registration.update(tags=[name]))
        await done(client.services.discover(name))


async def locks(client: Any, name: str) -> None:
    async with using(client.locks.lock(name)) as lock:
        await done(client.kv.put("guarded", name, guard=lock))
        assert not await done(client.locks.lock(name, owner="other").try_acquire())
        with pytest.raises(AcquireTimeout):
            await done(client.locks.lock(name, owner="other").acquire(0.01))
    async with using(client.locks.all(name, f"{name}-too")):
        pass
    async with using(client.locks.semaphore(name, limit=1)):
        pass


async def elections(client: Any, name: str) -> None:
    async with (
        using(client.elections.lead(name)) as leadership,
        using(client.elections.observe(name)) as watch,
    ):
        await done(leadership.proclaim(name))
        await first(watch)


async def topics(client: Any, name: str) -> None:
    async with using(client.topics.subscribe(name)) as subscription:
        await done(client.topics.publish(name, name))
        await first(subscription)
    await done(client.topics.delete(name))


async def signals(client: Any, name: str) -> None:
    async with using(client.topics.listen(name)) as listener:
        await done(client.topics.signal(name, name))
        await first(listener)
    async with using(client.topics.serve(name)):
        pass
    with pytest.raises(NotServed):
        await done(client.topics.request(name, name))


async def consumers(client: Any, name: str) -> None:
    await done(client.topics.publish(name, name))
    async with (
        using(client.topics.consume(name, group=name)) as consumer,
        using(await first(consumer)),
    ):
        pass
    await done(client.consumers.remove(name))
    await done(client.topics.delete(name))


async def limits(client: Any, name: str) -> None:
    budget = client.limits.rate(name, 1000)
    async with using(budget):
        pass


async def groups(client: Any, name: str) -> None:
    async with using(client.groups.join(name, size=1)) as participant:
        await done(participant.barrier(name))
    async with using(client.groups.share(name, 1)) as share:
        await first(share)
    latch = client.groups.latch(name, 1)
    await done(latch.arrive(name))
    await done(latch.wait())
    await done(client.latches.reset(name))


async def jobs(client: Any, name: str) -> None:
    await done(client.jobs.once(name, function_for(client, lambda *_: name)))
    await done(client.jobs.forget(name))


class Settings(msgspec.Struct):
    """A configuration."""

    name: str = ""


async def config(client: Any, name: str) -> None:
    await done(client.config.put(name, {"name": name}))
    async with using(client.config.follow(name, Settings)):
        pass
    await done(client.config.delete(name))


async def kv(client: Any, name: str) -> None:
    async with using(client.kv.watch(name)) as watch:
        await done(client.kv.put(name, name))
        await first(watch)
    async with using(client.cache(name)) as cache:
        assert await done(cache.get(name))
    await done(client.kv.delete(name))


async def leases(client: Any, name: str) -> None:
    async with using(await done(client.leases.grant(60))) as lease:
        await done(client.kv.put(name, name, lease=lease))


async def sessions(client: Any, name: str) -> None:
    async with using(await done(client.sessions.open(60))) as session:
        await done(client.locks.lock(name, session=session).acquire())


Cycle = Callable[[Any, str], Awaitable[None]]
CYCLES: Final[tuple[Cycle, ...]] = (
    *(services, locks, elections, topics, signals, consumers, limits, groups, jobs),
    *(config, kv, leases, sessions),
)
"""The cycles; each is named after the part of a client that it covers."""


# A program also keeps one object open for months, while ever new names pass through it.

Step = Callable[[str], Awaitable[None]]


@asynccontextmanager
async def service_watch_and_picker(client: Any) -> AsyncIterator[Step]:
    async def step(name: str) -> None:
        address = {"address": "127.0.0.1", "port": 1}
        async with using(client.services.register("kept", instance=name, **address)):
            await first(watch)
            await done(cache.reached(client.revision))
            picker.pick().end()
        await first(watch)

    async with (
        using(client.services.watch("kept")) as watch,
        using(client.cache(services=["kept"])) as cache,
    ):
        picker = cache.picker("kept")
        await first(watch)
        yield step


@asynccontextmanager
async def key_watch_and_cache(client: Any) -> AsyncIterator[Step]:
    async def step(name: str) -> None:
        await done(client.kv.put(f"kept/{name}", name))
        await done(client.kv.delete(f"kept/{name}"))
        await first(watch)
        await first(watch)

    async with using(client.kv.watch(prefix="kept/")) as watch, using(client.cache("kept/")):
        yield step


@asynccontextmanager
async def consumer_with_a_wildcard(client: Any) -> AsyncIterator[Step]:
    async def step(name: str) -> None:
        await done(client.topics.publish(f"kept.{name}", name))
        await done((await first(consumer)).ack())
        await done(client.topics.delete(f"kept.{name}"))

    async with using(client.topics.consume("kept.>", group="kept")) as consumer:
        yield step


@asynccontextmanager
async def request_server(client: Any) -> AsyncIterator[Step]:
    async def step(name: str) -> None:
        await done(client.topics.request(f"kept.{name}", name))

    async with using(client.topics.serve("kept.>")) as questions:
        answer = function_for(client, lambda question: question.payload)
        if isinstance(client, Client):
            serving = asyncio.ensure_future(questions.handle(answer))
        else:
            serving = asyncio.get_running_loop().run_in_executor(None, questions.handle, answer)
        yield step
    await serving


@asynccontextmanager
async def schedules(client: Any) -> AsyncIterator[Step]:
    async def step(name: str) -> None:
        await done(client.schedules.run("kept"))
        await done(runs.get())

    runs: Any = asyncio.Queue() if isinstance(client, Client) else queue.Queue()
    work = function_for(client, lambda *_: runs.put_nowait(None))
    client.schedules.every("366d", "kept", overlap="wait")(work)
    await done(client.schedules.ready())
    yield step
    await done(client.schedules.remove("kept"))


@asynccontextmanager
async def lock_and_budget(client: Any) -> AsyncIterator[Step]:
    async def step(name: str) -> None:
        async with using(lock), using(budget):
            pass

    lock, budget = client.locks.lock("kept"), client.limits.rate("kept", 1000)
    yield step


KEPT_OPEN: Final = (
    *(service_watch_and_picker, key_watch_and_cache, consumer_with_a_wildcard, request_server),
    *(schedules, lock_and_budget),
)
