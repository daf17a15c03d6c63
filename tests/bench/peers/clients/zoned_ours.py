"""The SDK in the workloads across zones. The CA and the login come from the environment."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from typing import Any

from coordinator_sdk import Client
from tests.bench.peers.clients.running import run
from tests.bench.peers.clients.zoned import workloads


class ZonedClient(AsyncExitStack):
    """A client that stays with one member."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self._client = Client(f"https://127.0.0.1:{port}", spread="none")
        self.lock = self._client.locks.lock
        self.discover = self._client.services.discover

    async def __aenter__(self) -> ZonedClient:
        await self.enter_async_context(self._client)
        return self

    async def register(self, service: str, number: int) -> None:
        await self._client.services.register(service, address="127.0.0.1", port=1024 + number)

    async def watch(self, service: str, seen: Callable[[], None]) -> None:
        lists = await self.enter_async_context(self._client.services.watch(service))
        await anext(lists)
        self._follow(lists, seen)

    async def publish(self, topic: str, payload: bytes) -> None:
        await self._client.topics.publish(topic, payload)

    async def subscribe(self, topic: str, seen: Callable[[], None]) -> None:
        await self._client.topics.create(topic)
        self._follow(await self.enter_async_context(self._client.topics.subscribe(topic)), seen)

    def _follow(self, events: AsyncIterator[Any], seen: Callable[[], None]) -> None:
        async def read() -> None:
            async for _ in events:
                seen()

        self.callback(asyncio.create_task(read()).cancel)


if __name__ == "__main__":
    run(workloads(ZonedClient), sys.argv[1:])
