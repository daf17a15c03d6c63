"""A process that only holds locks, and measures how long the members take to answer it.

It is nearly idle, so its figures show the members' delays without those of the load generator.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from typing import Any

from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.cluster import Ping
from tests.drill.fleet.commands import Share, serve
from tests.support import production

LOCKS = 10
PROBE_SECONDS = 0.5


class Holder(Share):
    """One client with default settings."""

    def __init__(self, index: int, processes: int, ports: list[int], ca: str) -> None:
        super().__init__(index, processes)
        urls = [f"https://127.0.0.1:{port}" for port in ports]
        login = Password(production.USER, production.PASSWORD)
        self._client = Client(*urls, tls=TLS(ca=ca), auth=login)
        self._locks: list[Any] = []
        self._slowest_s = 0.0

    async def add(self, number: int) -> None:
        await self._client.connect()
        self._locks = [await self._client.locks.lock(f"l{n}").acquire() for n in range(LOCKS)]
        self.spawn(self._probe())

    async def _probe(self) -> None:
        while True:
            began = time.monotonic()
            with contextlib.suppress(CoordinatorError):
                await self._client._connection.call(Ping())
            self._slowest_s = max(self._slowest_s, time.monotonic() - began)
            await asyncio.sleep(PROBE_SECONDS)

    async def longest_delay(self) -> float:
        """Return the slowest ping since the last call, including any reconnection."""
        slowest_s, self._slowest_s = self._slowest_s, 0.0
        return slowest_s

    async def status(self) -> Counter[str]:
        return Counter(lost=sum(lock.lost.is_set() for lock in self._locks))


if __name__ == "__main__":
    serve(Holder)
