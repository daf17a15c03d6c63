"""A leader or holder that works until its process ends, and prints the time of each step.

Arguments: the URL, the name of the election or lock, the client, and one of `WAYS`.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import multiprocessing
import os
import signal
import sys
import threading
import time
from typing import Any

from coordinator_sdk import Client, sync

LEADING_WAYS = ["thread", "pool", "stubborn"]
HOLDING_WAYS = ["block", "acquire"]
WAYS = [*LEADING_WAYS, *HOLDING_WAYS]
TTL = 600
"""Longer than any test, so that a successor proves a release."""
GRACE = 0.2
"""Ends the wait for a stubborn function."""


def say(event: str) -> None:
    os.write(1, f"{event} {time.monotonic()}\n".encode())


def step(_: object = None) -> None:
    say("step")
    time.sleep(0.001)


def step_forever() -> None:
    while True:
        step()


def step_in_pool() -> None:
    with multiprocessing.get_context("fork").Pool(2) as pool:
        pool.map(step, range(3))


async def run_async(url: str, name: str, way: str) -> None:
    async def lead() -> None:
        while True:
            if way == "thread":
                await asyncio.to_thread(step_forever)
            elif way == "pool":
                step_in_pool()
            step()
            with contextlib.suppress(*([BaseException] if way == "stubborn" else [])):
                await asyncio.sleep(0.001)

    async def hold() -> None:
        lock = client.locks.lock(name, ttl=TTL)
        async with contextlib.AsyncExitStack() as stack:
            await (stack.enter_async_context(lock) if way == "block" else lock.acquire())
            try:
                while True:
                    step()
                    await asyncio.sleep(0)
            finally:  # After Ctrl-C, this outlasts the client.
                for _ in range(50):
                    step()

    async def handle(message: Any) -> None:
        pass

    async with Client(url, grace=GRACE if way == "stubborn" else TTL, connect_timeout=60) as client:
        if way in ("stubborn", *HOLDING_WAYS):
            client.topics.handler(name, group=name)(handle)
        say("ready")
        if way in LEADING_WAYS:
            await client.elections.run(name, lead, ttl=TTL)
        else:
            await asyncio.wait([asyncio.create_task(hold())])


def run_sync(url: str, name: str, way: str) -> None:
    def lead(term: Any) -> None:
        if way == "thread":
            threading.Thread(target=step_forever).start()
        while way == "stubborn" or not term.lost.is_set():  # A greenlet is not interrupted.
            with contextlib.suppress(*([BaseException] if way == "stubborn" else [])):
                step_in_pool() if way == "pool" else step()

    def hold() -> None:
        lock = client.locks.lock(name, ttl=TTL)
        with contextlib.ExitStack() as stack:
            stack.enter_context(lock) if way == "block" else lock.acquire()
            step_forever()

    grace = GRACE if way == "stubborn" else 20
    with sync.Client(url, grace=grace, connect_timeout=60) as client:
        if way in ("stubborn", *HOLDING_WAYS):
            client.topics.handler(name, group=name)(lambda message: None)
        say("ready")
        if way in LEADING_WAYS:
            client.elections.run(name, lead, ttl=TTL)
        else:
            threading.Thread(target=hold, daemon=True).start()
            while True:
                time.sleep(0.05)


def main(url: str, name: str, client: str, way: str) -> None:
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job ignores it.
    with contextlib.suppress(KeyboardInterrupt):
        if client in ("async", "uvloop"):
            runtime = importlib.import_module("asyncio" if client == "async" else client)
            runtime.run(run_async(url, name, way))
        else:
            if client == "gevent":
                importlib.import_module("gevent.monkey").patch_all(ssl=False)
            run_sync(url, name, way)
    for _ in range(50):  # The holder's thread is still running.
        time.sleep(0.001)


if __name__ == "__main__":
    main(*sys.argv[1:])
