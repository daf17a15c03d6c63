"""What the benchmark needs of an interface, and how it times a piece of work."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, NamedTuple, TypeVar

from tests.bench.meter import cpu_seconds_of

T = TypeVar("T")

AT_ONCE = 20
SETTLE_SECONDS = 0.001
"""The clock of another process is exact only once that process sleeps."""


@dataclass
class Target:
    """A member under the production profile.

    Attributes:
        token: A token of the profile's user.
        routes: The HTTP route of each operation that has one, such as ``GET /v1/locks/{name}``.
    """

    url: str
    pid: int
    token: str
    routes: Mapping[str, str]


class Cost(NamedTuple):
    """CPU time in microseconds."""

    member: float
    client: float


def tag_of(request: Any) -> str:
    """Return the name of the operation of a request or a request type."""
    return str(request.__struct_config__.tag)


async def repeated(connect: Callable[[], Awaitable[T]], count: int) -> list[T]:
    """Open connections, several at a time, so that the client and the member work in parallel."""
    opened: list[T] = []
    while left := count - len(opened):
        opened += await asyncio.gather(*(connect() for _ in range(min(left, AT_ONCE))))
    return opened


class Interface:
    """Connections of one kind. Calls use the first one, and streams use all.

    Attributes:
        readers_max: The most connections that the benchmark can open.
    """

    name: ClassVar[str]
    readers_max: ClassVar[int] = 1_000_000

    def __init__(self, target: Target) -> None:
        self.target = target
        self.stack = contextlib.AsyncExitStack()

    async def connect(self, count: int) -> None:
        """Open connections, which end with `stack`."""
        raise NotImplementedError

    def obstacle(self, tag: str) -> str:
        """Return why an operation cannot be timed here; empty if it can."""
        return ""

    def encode(self, request: Any) -> Any:
        """Convert a request to what a program would pass to this interface; this is not timed."""
        return request

    def decode(self, request: Any, answer: Any) -> Any:
        """Convert the answer of `call` to the request's result; this is not timed."""
        return answer

    async def call(self, encoded: Any) -> Any:
        """Perform an operation."""
        raise NotImplementedError

    async def open(self, encoded: Any) -> None:
        """Open a stream on each connection."""
        raise NotImplementedError

    async def receive(self, marker: str) -> None:
        """Read each stream up to an item that contains a text."""
        raise NotImplementedError

    async def close_streams(self) -> None:
        """Close the streams."""
        raise NotImplementedError

    def client_seconds(self) -> float:
        """Return the CPU time that the client has used so far."""
        return time.process_time()

    async def timed(self, work: Callable[[], Awaitable[Any]]) -> tuple[Any, Cost]:
        """Return the result of some work, and its cost."""
        await asyncio.sleep(SETTLE_SECONDS)
        member, client = cpu_seconds_of(self.target.pid), self.client_seconds()
        result = await work()
        client = self.client_seconds() - client
        await asyncio.sleep(SETTLE_SECONDS)
        return result, Cost(1e6 * (cpu_seconds_of(self.target.pid) - member), 1e6 * client)
