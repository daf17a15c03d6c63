"""The client that prepares and sends the loads."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Iterable
from typing import Any

from coordinator_sdk import Client
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.bench.growth.calls import TTL_MS

IN_FLIGHT = 256
IDLE_SECONDS = 12
"""Long enough for the member's periodic passes over its records."""

Loads = AsyncIterator[tuple[str, Awaitable[object]]]
"""Yields the title and the work of each load. What happens between two loads is not measured."""


class Driver:
    """Sends requests of the protocol; ``part`` divides the large sizes."""

    def __init__(self, client: Client, url: str, part: int) -> None:
        self.client = client
        self.url = url
        self._part = part

    def scaled(self, size: int) -> int:
        """Return the size to use for a limit."""
        return max(2, size // self._part)

    async def ask(self, request: Any) -> Any:
        """Send a request, and return its result."""
        return await self.client._connection.call(request)

    async def ask_all(self, requests: Iterable[Any], in_flight: int = IN_FLIGHT) -> None:
        """Send requests, several at a time."""
        pending = iter(requests)

        async def send() -> None:
            for request in pending:
                await self.ask(request)

        await asyncio.gather(*(send() for _ in range(in_flight)))

    async def session(self) -> int:
        """Open a session that outlives the run."""
        return int((await self.ask(SessionOpen(TTL_MS))).session)

    async def idle(self) -> None:
        """Leave the member to its background work."""
        await asyncio.sleep(IDLE_SECONDS / self._part)
