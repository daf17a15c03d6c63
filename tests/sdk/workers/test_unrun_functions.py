"""No kind of worker reports work as done whose function has not run."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable, Iterator
from itertools import count
from typing import Any

import pytest

from coordinator_sdk import Client, CoordinatorError, InvalidRequest, sync
from coordinator_sdk._base.work import Work
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.support.waiting import poll

pytestmark = pytest.mark.medium
_numbers = count()


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


async def coroutine(item: object) -> None:
    pass


def generator(item: object) -> Iterator[None]:
    yield


async def async_generator(item: object) -> Any:
    yield


def hidden(function: Callable[[object], object], is_async: bool) -> Any:
    """Apply a decorator that only passes on what the function returns."""

    async def async_wrapper(item: object) -> object:
        return function(item)

    return functools.wraps(function)(async_wrapper if is_async else lambda item: function(item))


async def call(method: Callable[..., Any], *args: Any, **options: Any) -> Any:
    """Call a method of either client."""
    if isinstance(method.__self__, sync.SyncWrapper):  # type: ignore[attr-defined]
        return await asyncio.to_thread(method, *args, **options)
    return await method(*args, **options)


async def handler(client: Any, other: Client, name: str, function: Any) -> bool:
    client.topics.handler(name, group=name, tries=1)(function)
    await other.consumers.set(name, name, tries=1)
    await other.topics.publish(name, "")

    async def is_settled() -> bool:
        [position] = await other.consumers.positions(name)
        return not (position.behind or (await other.consumers.get(name)).under_way)

    await poll(is_settled)
    return not await other.consumers.dead_letters(name)


async def job(client: Any, other: Client, name: str, function: Any) -> bool:
    try:
        await call(client.jobs.once, name, function)
    except CoordinatorError:
        return False
    return True


async def schedule(client: Any, other: Client, name: str, function: Any) -> bool:
    client.schedules.every("0 0 29 2 *", name)(function)

    async def is_served() -> bool:
        return any(each.name == name for each in await other.schedules.list())

    async def has_ended() -> bool:
        return any(run.ended_ms for run in (await other.schedules.get(name)).runs)

    await poll(is_served)
    await other.schedules.run(name)
    await poll(has_ended)
    return (await other.schedules.get(name)).runs[0].state == "done"


async def request_server(client: Any, other: Client, name: str, function: Any) -> bool:
    questions = client.topics.serve(name)
    await call(questions.open)
    serving = asyncio.create_task(call(questions.handle, function))
    try:
        await other.topics.request(name, "")
    except CoordinatorError:
        return False
    finally:
        await call(questions.close)
        await serving
    return True


Kind = Callable[[Any, Client, str, Any], Awaitable[bool]]
"""Gives a worker one item, and returns whether that was recorded as done."""


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "sync"])
@pytest.mark.parametrize("kind", [handler, job, schedule, request_server])
async def test_only_work_that_has_run_is_done(
    server: EmbeddedCoordinator, kind: Kind, is_async: bool
) -> None:
    expected = {coroutine: False, generator: False, async_generator: False, lambda item: None: True}
    async with Client(server.url) as other:
        client = other if is_async else sync.Client(server.url)
        if not is_async:
            await asyncio.to_thread(client.connect)
        try:
            for function, is_done in expected.items():
                name = f"work{next(_numbers)}"
                assert await kind(client, other, name, hidden(function, is_async)) == is_done
        finally:
            if not is_async:
                await asyncio.to_thread(client.close)


@pytest.mark.parametrize("function", [generator, async_generator, functools.partial(generator)])
def test_a_generator_function_is_refused_at_once(
    server: EmbeddedCoordinator, function: Any
) -> None:
    with sync.Client(server.url) as client:
        for declare in (
            client.topics.handler("a", group="a"),
            client.schedules.every(60, "a"),
            functools.partial(client.jobs.once, "a"),
            functools.partial(client.elections.run, "a"),
        ):
            with pytest.raises(InvalidRequest, match="generator"):
                declare(function)


@pytest.mark.parametrize("function", [coroutine, generator, async_generator])
async def test_a_term_fails_unless_its_function_has_run(function: Any) -> None:
    with pytest.raises(InvalidRequest):
        Work(hidden(function, False), is_async=False, leads=True).call(None)
    with pytest.raises(InvalidRequest):
        await Work(hidden(function, True), is_async=True, leads=True).start(None)


def test_a_function_that_has_run_may_return_a_generator() -> None:
    assert list(Work(lambda: (each for each in "a"), is_async=False).call(None)) == ["a"]
    assert list(Work(lambda: generator(0), is_async=False, leads=True).call(None)) == [None]


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "sync"])
def test_a_group_and_pattern_have_one_function_in_a_client(is_async: bool) -> None:
    client = Client() if is_async else sync.Client()
    first, second = (hidden(lambda item: None, is_async) for _ in range(2))
    for _ in range(2):
        client.topics.handler("orders", group="shop")(first)
    client.topics.handler("refunds", group="shop")(second)
    client.topics.handler("orders", group="audit")(second)
    with pytest.raises(InvalidRequest, match="separate group"):
        client.topics.handler("orders", group="shop")(second)
    if not is_async:
        client.close()
