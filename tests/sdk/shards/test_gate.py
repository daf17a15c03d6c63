"""A part is kept until everything that its requests have started has ended."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import threading
from contextvars import Context
from functools import partial
from typing import Any

import pytest

from coordinator_sdk import Misdirected, NotHeld, Part, sync
from coordinator_sdk._grants.serving import Gate
from coordinator_sdk.testing import CoordinatorProcess
from tests.sdk.shards.world import World
from tests.support.waiting import block_until, poll, until

pytestmark = pytest.mark.medium


async def is_kept(world: World, token: int) -> bool:
    for _ in range(5):  # More round trips than a release would take.
        await world.client.kv.put(world.name, "")
    locks = await world.client.locks.list(f"{world.name}/")
    return [each.holder.token for each in locks] == [token]


async def released(world: World, token: int) -> None:
    async def is_released() -> bool:
        return not await is_kept(world, token)

    await poll(is_released, interval=0.01)


async def test_a_function_that_fails_beside_serve_releases_after_the_requests(world: World) -> None:
    serves, must_fail = asyncio.Event(), asyncio.Event()

    async def fail() -> None:
        serves.set()
        await must_fail.wait()
        raise RuntimeError("the queue is broken")

    async def own(part: Part) -> None:
        await asyncio.gather(part.serve(), fail())  # A failure does not cancel `serve`.

    owner = await world.owner(1, own)
    await serves.wait()
    with contextlib.suppress(NotHeld):
        async with owner.client.groups.part(world.name, "key") as part:
            token = part.token
            must_fail.set()
            try:
                await asyncio.Event().wait()
            finally:
                assert await is_kept(world, token)
    await released(world, token)


@pytest.mark.parametrize("is_in_block", [True, False])
async def test_a_part_waits_for_the_threads_of_its_blocks(world: World, is_in_block: bool) -> None:
    runs, may_end = threading.Event(), threading.Event()

    async def abandon_thread() -> None:
        call = asyncio.create_task(asyncio.to_thread(lambda: runs.set() or may_end.wait()))
        await until(runs.is_set)
        call.cancel()  # As a timeout does.

    owner = await world.owner(1)
    world.stack.callback(may_end.set)
    await until(lambda: owner.parts)
    async with owner.client.groups.part(world.name, "key") as part:
        token = part.token
        if is_in_block:
            await abandon_thread()
    if not is_in_block:
        await abandon_thread()
    await owner.registration.drain()
    await until(lambda: not owner.parts)
    assert await is_kept(world, token) is is_in_block
    may_end.set()
    await released(world, token)


@pytest.mark.parametrize("call", ["to_thread", "run_in_executor"])
async def test_the_thread_of_an_overdue_request_keeps_its_part(world: World, call: str) -> None:
    owner = await world.owner(1, grace=0)
    runs, may_end = threading.Event(), threading.Event()
    world.stack.callback(may_end.set)
    await until(lambda: owner.parts)
    token = owner.parts[0].token

    def step() -> None:
        runs.set()
        may_end.wait()

    async def request() -> None:
        async with owner.client.groups.part(world.name, "key"):
            in_executor = partial(asyncio.get_running_loop().run_in_executor, None)
            await (asyncio.to_thread if call == "to_thread" else in_executor)(step)

    running = asyncio.create_task(request())
    await until(runs.is_set)
    await owner.registration.drain()
    with pytest.raises(NotHeld, match="grace period"):
        await running
    assert await is_kept(world, token)
    assert owner.parts, "the function must outlive the thread"
    may_end.set()
    await released(world, token)


@pytest.mark.parametrize("grace", [0.1, 600])
async def test_a_shutdown_cancels_an_endless_request(world: World, grace: float) -> None:
    """A web server waits for its requests, so after the drain nothing else would end it."""
    owner = await world.owner(1, grace=grace)
    await until(lambda: owner.parts)
    token, has_begun = owner.parts[0].token, asyncio.Event()

    async def request() -> None:
        async with owner.client.groups.part(world.name, "key"):
            has_begun.set()
            await asyncio.Event().wait()

    running = asyncio.create_task(request())
    await has_begun.wait()
    workers = owner.client._connection.workers
    beginning = asyncio.create_task(workers.drain(600))  # As SIGTERM does.
    await until(lambda: len(workers.slots) == 2)  # The request's slot has joined the worker's.
    await asyncio.gather(beginning, workers.drain(0.2))
    with pytest.raises(NotHeld, match="grace period"):
        await running
    await released(world, token)


async def test_a_term_that_ends_normally_waits_for_the_thread_of_a_request(world: World) -> None:
    runs, may_end = threading.Event(), threading.Event()
    world.stack.callback(may_end.set)
    client = await world.connect()
    async with client.elections.lead(world.name) as term:
        # The task would otherwise keep the mark of the block alive.
        serving = asyncio.create_task(term.serve(), context=Context())
        await until(lambda: term._gate)
        async with client.elections.term(world.name):
            call = asyncio.create_task(asyncio.to_thread(lambda: runs.set() or may_end.wait()))
            await until(runs.is_set)
            call.cancel()
        term.asked_to_leave.take("deploy")
        await serving
    await client.kv.put(world.name, "")
    assert (await client.elections.get(world.name)).leader is not None


def test_an_interrupted_thread_does_not_keep_its_part(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A timeout of gevent, or of a signal, can interrupt a request while it is being admitted."""
    admit, is_interrupted, has_ended = Gate.admit, threading.Event(), threading.Event()

    def admit_and_interrupt(*arguments: Any) -> Gate:
        gate = admit(*arguments)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        is_interrupted.wait()
        return gate

    def own(part: sync.Part) -> None:
        try:
            part.serve()
        finally:
            has_ended.set()

    def request() -> None:
        with contextlib.suppress(Misdirected), client.groups.part("interrupted", "key"):
            pytest.fail("it was not interrupted")

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # It may be ignored.
    monkeypatch.setattr(Gate, "admit", admit_and_interrupt)
    with sync.Client(server.url, grace=1) as client, client.services.register("a") as instance:
        client.groups.shards("interrupted", 1)(own)
        with pytest.raises(KeyboardInterrupt):
            block_until("the interruption", request)
        is_interrupted.set()
        signal.signal(signal.SIGINT, previous)
        instance.drain()
        block_until("the end of the function", has_ended.is_set)
