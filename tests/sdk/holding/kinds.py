"""What a program can hold: the rows of the table. A new kind is one entry of `KINDS`.

Both clients use the same functions, whose results are awaited if they are awaitable. ``name`` is
unique to a cell, and names its lock, election, service or topic.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from coordinator_sdk import AcquireTimeout, sync
from tests.sdk.holding.running import running


@dataclass(frozen=True)
class Kind:
    """One row.

    Attributes:
        make: Given a client and a name, returns a context manager that holds it.
        take: Given that object, holds it without a block.
        is_held: Given another process's client and the name, returns whether it is held.
        read: For a stream, which the cluster does not list, in place of `is_held`. Given the
            entered object, returns the message that the other process has published to the topic.
            A program keeps a stream's handle, since it could not read it otherwise.
        decorates: Whether the object is also a decorator.
        subscribe: For a stream that begins empty. Given it and the name, adds the topic.
        is_call: Whether a running call holds it, so that the client is still in use.
        calls_connect: Whether the program connects an asyncio client before its first call.
    """

    make: Callable[[Any, str], Any]
    take: Callable[[Any], Any]
    is_held: Callable[[sync.Client, str], bool] | None = None
    read: Callable[[Any], Any] | None = None
    decorates: bool = False
    subscribe: Callable[[Any, str], Any] | None = None
    is_call: bool = False
    calls_connect: bool = True


async def settled(result: Any) -> Any:
    """Return the result of a call of either client."""
    return await result if inspect.isawaitable(result) else result


def is_taken(grant: Any) -> bool:
    """Return whether a competitor fails to get a grant."""
    try:
        with grant:
            return False
    except AcquireTimeout as error:
        if "did not respond" in str(error):
            raise
        return True


def next_item(stream: Any) -> Any:
    """Read from an iterator of either client."""
    return anext(stream) if hasattr(stream, "__anext__") else next(stream)


async def receive_and_acknowledge(consumer: Any) -> Any:
    """Read from a consumer of either client."""
    message = await settled(consumer.receive(timeout=60))
    await settled(message.ack())
    return message


KINDS = {
    "lock": Kind(
        make=lambda client, name: client.locks.lock(name),
        take=lambda lock: lock.try_acquire(),
        is_held=lambda judge, name: is_taken(judge.locks.lock(name, timeout=0)),
        decorates=True,
    ),
    "permit": Kind(
        make=lambda client, name: client.locks.semaphore(name, limit=1),
        take=lambda permit: permit.acquire(),
        is_held=lambda judge, name: is_taken(judge.locks.semaphore(name, limit=1, timeout=0)),
        decorates=True,
    ),
    "leadership": Kind(
        make=lambda client, name: client.elections.lead(name),
        take=lambda term: term.campaign(),
        is_held=lambda judge, name: is_taken(judge.elections.lead(name, timeout=0)),
    ),
    "registration": Kind(
        make=lambda client, name: client.services.register(name, address="127.0.0.1", port=1),
        take=lambda registration: registration,
        is_held=lambda judge, name: bool(judge.services.discover(name)),
    ),
    "subscription": Kind(
        make=lambda client, name: client.topics.subscribe(name),
        take=lambda subscription: subscription.open(),
        read=next_item,
    ),
    "receive": Kind(
        make=lambda client, name: client.topics.subscribe(name),
        take=lambda subscription: subscription.open(),
        read=lambda subscription: subscription.receive(timeout=60),
    ),
    "consumer": Kind(
        make=lambda client, name: client.topics.consume(name, group=name),
        take=lambda consumer: consumer.open(),
        read=receive_and_acknowledge,
    ),
    "unconnected": Kind(
        make=lambda client, name: client.locks.lock(name),
        take=lambda lock: lock.acquire(),
        is_held=lambda judge, name: is_taken(judge.locks.lock(name, timeout=0)),
        decorates=True,
        calls_connect=False,
    ),
    "reader": Kind(
        make=lambda client, name: client.topics.reader(),
        take=lambda reader: reader.open(),
        subscribe=lambda reader, name: reader.add(name),
        read=next_item,
    ),
    "run": Kind(
        make=running,
        take=lambda run: run.start(),
        is_held=lambda judge, name: is_taken(judge.elections.lead(name, timeout=0)),
        is_call=True,
    ),
}
