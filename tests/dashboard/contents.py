"""What the tests find on the pages."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from threading import Thread
from unittest import mock

from coordinator_sdk.sync import Client, Lock

HOSTILE = "<img src=x onerror=alert(1)>"


@dataclass
class Contents:
    """The data that the fixture created.

    Attributes:
        lock: Held by ``deployer``; ``second`` waits for it.
        revision: The revision after all of it was there.
    """

    lock: Lock
    revision: int


def _fail() -> None:
    raise ValueError(HOSTILE)


@contextmanager
def application(name: str) -> Iterator[None]:
    """Give an application name to the sessions that are opened within the block."""
    with mock.patch.dict(os.environ, COORDINATOR_APPLICATION=name):
        yield


def wait_in_line(client: Client, name: str, owner: str | None, *also: str) -> Thread:
    """Let somebody wait for a lock, or several, until it is granted, then release it."""
    before = client.locks.get(name).waiting

    def wait() -> None:
        with client.locks.all(name, *also, owner=owner):
            pass

    thread = Thread(target=wait, daemon=True)
    thread.start()
    with client.kv.watch(prefix=b"", system=True) as changes:
        while client.locks.get(name).waiting <= before:
            next(changes)
    return thread


def is_at_rest(client: Client, name: str) -> bool:
    """Whether a schedule has run, and writes nothing before its next planned time."""
    schedule = client.schedules.get(name)
    return bool(schedule.next_ms and schedule.ready and schedule.runs and schedule.runs[0].ended_ms)


@contextmanager
def filled(client: Client) -> Iterator[Contents]:
    """Put something of everything into a cluster, until the end of the block."""
    with ExitStack() as stack:
        for value in (b'{"limit": 100}', b'{"limit": 200}', b'{"limit": 300}'):
            client.kv.put("config/billing", value)
        client.kv.put("config/search/size", b"10")
        client.kv.put("config/search/old", b"gone soon")
        client.kv.delete("config/search/old")
        client.config.put("checkout", {"title": HOSTILE})
        client.config.put("checkout", {"title": "new"}, share=10, reason=HOSTILE)
        client.kv.put("raw", bytes(range(16)))
        for number in range(4):
            stack.enter_context(
                client.services.register(
                    "orders",
                    instance=f"orders-{number}",
                    address=f"10.0.0.{number}",
                    port=8080,
                    zone=f"zone-{number % 2}",
                    version="1.2.3",
                    tags=["http"],
                )
            )
        stack.enter_context(client.services.register(HOSTILE, zone=HOSTILE, tags=[HOSTILE]))
        lock = client.locks.lock("nightly", owner="deployer", reason="release")
        lock.acquire()
        waiting = wait_in_line(client, "nightly", "second")
        stack.enter_context(client.locks.lock(HOSTILE, owner=HOSTILE, reason=HOSTILE))
        stack.enter_context(client.locks.semaphore("gpu", limit=4, permits=3, owner="trainer"))
        stack.enter_context(client.locks.semaphore(HOSTILE, limit=1, owner=HOSTILE, reason=HOSTILE))
        stack.enter_context(client.elections.lead("scheduler", value=b"host-1"))
        client.groups.latch("warm", ["cache", "web"]).arrive("web")
        client.groups.latch(HOSTILE, [HOSTILE, "web"]).arrive("web")
        stack.enter_context(client.groups.join("training", owner="gpu-1"))
        stack.enter_context(client.groups.join(HOSTILE, owner=HOSTILE, reason=HOSTILE))
        client.jobs.once("schema-7", lambda: {"tables": 12})
        stack.enter_context(client.elections.lead(HOSTILE, value=HOSTILE.encode()))
        for number in range(5):
            client.topics.publish("orders.created", f'{{"id": {number}}}'.encode())
        client.topics.publish("orders.created", HOSTILE.encode(), id=HOSTILE, delay=86_400)
        client.schedules.every("0 3 * * *", "reports", zone="Europe/Berlin")(print)
        client.schedules.every("0 4 * * *", HOSTILE)(_fail)
        client.schedules.ready()
        with client.kv.watch(prefix=b"", system=True) as changes:
            for name in ("reports", HOSTILE):
                client.schedules.run(name)
            while not all(is_at_rest(client, name) for name in ("reports", HOSTILE)):
                next(changes)
        client.quotas.set(namespace=HOSTILE, max_bytes=1000)
        client.leases.grant(600)
        yield Contents(lock, client.kv.range("raw").revision)
        lock.release()
        waiting.join(10)
