"""Holds a grant around a step in ``asyncio.to_thread``, which lasts until its input is closed.

Arguments: the URL, the name of the grant, and the name of one of the functions below.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import time
from collections.abc import AsyncIterator

from coordinator_sdk import Client, sync
from coordinator_sdk.web import coordinated

TTL = 600
"""Longer than any test, so that only a release frees a grant."""


def say(event: str) -> None:
    os.write(1, f"{event} {time.monotonic()}\n".encode())


def step() -> None:
    say("step")
    os.read(0, 1)


@contextlib.asynccontextmanager
async def pausing(client: Client) -> AsyncIterator[None]:
    """After the body, let the test look at the cluster, which has seen any release by then."""
    try:
        yield
    finally:
        await client.kv.put("left", "")
        say("left")
        await asyncio.to_thread(os.read, 0, 1)


async def lead(_: object = None) -> None:
    await asyncio.to_thread(step)


async def hold(client: Client, name: str) -> None:
    async with pausing(client), client.locks.lock(name, ttl=TTL):
        await lead()


async def inner(url: str, name: str) -> None:
    async with Client(url) as client:
        await client.elections.run(name, lambda _: hold(client, name), ttl=TTL)


async def own_handler(url: str, name: str) -> None:
    async with Client(url) as client, pausing(client):
        task = asyncio.create_task(client.elections.run(name, lead, ttl=TTL))
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
        await asyncio.wait([task])


async def web(url: str, name: str) -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    app = coordinated(
        service=name, port=1, drain=0, leader_only={name: lead}, client=lambda: Client(url)
    )
    async with app():
        await stop.wait()
    say("left")


async def unclosed(url: str, name: str) -> None:
    async def hold_to_the_end() -> None:
        try:
            async with client.locks.lock(name, ttl=TTL):
                await lead()
        finally:
            say("left")

    client = Client(url)
    await asyncio.wait([asyncio.create_task(hold_to_the_end())])


async def idle_thread(url: str, name: str) -> None:
    async with Client(url) as client, client.locks.lock(name, ttl=TTL):
        await asyncio.to_thread(int)
        await client.kv.put(name, "")
        say("step")
        await asyncio.Event().wait()


async def instance(url: str, name: str) -> None:
    async def handle(message: object) -> None:
        pass

    async with Client(url) as client, client.locks.lock(name, ttl=TTL):
        client.topics.handler(name, group=name)(handle)
        await client.services.register(name, address="127.0.0.1", port=1, ttl=TTL)
        await lead()


async def blocked_loop(url: str, name: str) -> None:
    async def work(_: object) -> None:
        try:
            step()
            await asyncio.Event().wait()
        finally:
            await client.kv.put(name, "")
            say("cleaned")

    async with Client(url) as client:
        await client.elections.run(name, work, ttl=TTL)


async def timer(url: str, name: str) -> None:
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
    async with Client(url) as client:
        await client.elections.run(name, lead, ttl=TTL)


async def exiting_handler(url: str, name: str) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with sync.Client(url) as client, client.locks.lock(name, ttl=TTL):
        say("step")
        while True:
            time.sleep(0.01)  # noqa: ASYNC251


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job ignores it.
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(globals()[sys.argv[3]](*sys.argv[1:3]))
