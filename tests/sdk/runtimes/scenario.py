"""A program that registers, subscribes and counts under a lock: ``python -m scenario RUNTIME``."""

import asyncio
import importlib
import os
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from coordinator_sdk import Client, sync

TTL = 600
"""Longer than the test, so that only a clean exit ends a session."""
sync_client = sync.Client()


def visit():
    client = sync_client
    # Only the exit removes it.
    client.services.register("visitors", address="127.0.0.1", port=8000, ttl=TTL)
    with client.topics.subscribe("visits") as messages:
        with client.locks.lock("counter", ttl=TTL) as lock:
            last = client.kv.get("count")
            count = str(int(last.value) + 1 if last else 1).encode()
            client.kv.put("count", count, guard=lock)
        client.topics.publish("visits", count)
        assert any(message.payload == count for message in messages)


async def visit_asynchronously(client):
    async with (
        client.services.register("visitors", address="127.0.0.1", port=8000, ttl=TTL),
        client.topics.subscribe("visits") as messages,
    ):
        async with client.locks.lock("counter", ttl=TTL) as lock:
            last = await client.kv.get("count")
            count = str(int(last.value) + 1 if last else 1).encode()
            await client.kv.put("count", count, guard=lock)
        await client.topics.publish("visits", count)
        while (await anext(messages)).payload != count:
            pass


def in_threads():
    threads = [threading.Thread(target=visit) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def in_greenlets():
    importlib.import_module("gevent.monkey").patch_all()
    in_threads()


async def in_tasks():
    async with Client() as client:
        await asyncio.gather(visit_asynchronously(client), visit_asynchronously(client))


def in_a_loop_per_call():
    client = Client()
    asyncio.run(client.connect())
    asyncio.run(visit_asynchronously(client))
    asyncio.run(visit_asynchronously(client))
    asyncio.run(client.close())


def in_seeded_replicas():
    child = os.fork()
    random.seed(42)
    visit()
    assert random.random() == random.Random(42).random()
    assert not child or os.waitpid(child, 0)[1] == 0


async def with_a_saturated_executor():
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))
    finished = threading.Event()
    loop.run_in_executor(None, finished.wait)
    try:
        await in_tasks()
    finally:
        finished.set()


def create_application():
    """Return a WSGI application whose client has connected before the server forks."""
    sync_client.kv.get("count")

    def application(environment, start_response):
        visit()
        start_response("200 OK", [])
        return []

    return application


if __name__ == "__main__":
    outcome = globals()[sys.argv[1]]()
    if asyncio.iscoroutine(outcome):
        asyncio.run(outcome)
