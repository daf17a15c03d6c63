"""A part is kept until everything that its requests have started has ended."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import threading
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
