"""The SDK in the workloads across zones. The CA and the login come from the environment."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from typing import Any
from unittest.mock import patch

from coordinator_sdk import TLS, Client
from coordinator_sdk._connection import standby
from tests.bench.key_exchange import python_hello
from tests.bench.peers.clients.running import run
from tests.bench.peers.clients.zoned import all_members, workloads

PAUSE_SECONDS = 0.02


class ZonedClient(AsyncExitStack):
    """A default client that is given all members, or one that stays with one member."""

    def __init__(self, port: int) -> None:
        super().__init__()
        if members := all_members():
            # The certificates do not name the addresses of the zones.
            tls = TLS(ca=os.environ["COORDINATOR_CACERT"], server_name="localhost")
            self._client = Client(*members, tls=tls)
        else:
            self._client = Client(f"https://127.0.0.1:{port}", spread="none")
        self.lock = self._client.locks.lock
        self.discover = self._client.services.discover

    async def __aenter__(self) -> ZonedClient:
        if not all_members():
            await self.enter_async_context(self._client)
            return self
        # A client normally runs for many seconds before it chooses its member and its standby.
        soon = PAUSE_SECONDS, PAUSE_SECONDS
        with patch.multiple(standby, FIRST_SECONDS=soon, NEXT_SECONDS=soon):
            await self.enter_async_context(self._client)
            while not self._has_settled():  # noqa: ASYNC110
                await asyncio.sleep(PAUSE_SECONDS)
        return self

    def _has_settled(self) -> bool:
        """Whether the client has a standby to which it is not moving, wherever it is."""
        spare = self._client._connection.standby
        return self._client.connected and spare.endpoint is not None and not spare.holds_calls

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
    run(workloads(ZonedClient), sys.argv[1:], python_hello())
