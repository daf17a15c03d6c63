"""What is asked of a member beside more and more of something, and what makes much of it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any

from coordinator_sdk import Client

NS = "default"
TTL_MS = 3_600_000
AT_ONCE = 500
"""How many things are made at the same time."""


@dataclass
class Call:
    """What is asked at one size.

    Attributes:
        name: What it does, for the picture.
        make: Does it once, given a number that nobody else gets.
        times: How often it is done.
        share: By what its cost divides.
    """

    name: str
    make: Callable[[int], Awaitable[object]]
    times: int = 200
    share: int = 1


Sizes = AsyncIterator[list[Call]]
"""Gives the calls of one size after the other, once there are so many things."""


async def do_all(work: Iterable[Awaitable[object]]) -> None:
    """Do everything, some of it at the same time."""
    pending: list[Awaitable[object]] = []
    for piece in work:
        pending.append(piece)
        if len(pending) == AT_ONCE:
            await asyncio.gather(*pending)
            pending.clear()
    await asyncio.gather(*pending)


@contextlib.asynccontextmanager
async def open_client(port: int) -> AsyncIterator[tuple[Client, Callable[[Any], Awaitable[Any]]]]:
    """Connect, and give what sends any request of the protocol."""
    async with Client(f"http://127.0.0.1:{port}") as client:
        yield client, client._connection.call
