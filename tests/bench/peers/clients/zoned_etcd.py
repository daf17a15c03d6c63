"""aetcd in the workloads across zones, with the same CA and login as the SDK."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import aetcd
import grpc

from tests.bench.peers.clients.etcd import ServerLock
from tests.bench.peers.clients.running import run
from tests.bench.peers.clients.zoned import workloads


class ZonedClient(AsyncExitStack):
    """One connection, and one lease for all locks and instances."""

    def __init__(self, port: int) -> None:
        super().__init__()
        login = os.environ["COORDINATOR_USER"], os.environ["COORDINATOR_PASSWORD"]
        own_connection = {"grpc.use_local_subchannel_pool": 1}
        self._client = aetcd.Client("127.0.0.1", port, *login, options=own_connection)

    async def __aenter__(self) -> ZonedClient:
        await self.enter_async_context(self._client)
        self._lease = await self._client.lease(60)
        self.push_async_callback(self._lease.revoke)
        return self

    def lock(self, name: str) -> ServerLock:
        return ServerLock(self._client.channel, self._lease.id, name, self._client.metadata)

    async def register(self, service: str, number: int) -> None:
        instance = json.dumps({"address": "127.0.0.1", "port": 1024 + number})
        await self._client.put(f"{service}/{number}".encode(), instance.encode(), lease=self._lease)

    async def discover(self, service: str) -> list[dict[str, object]]:
        return [json.loads(kv.value) for kv in await self._client.get_prefix(service.encode())]

    async def publish(self, topic: str, payload: bytes) -> None:
        await self._client.put(topic.encode(), payload)

    async def watch(self, prefix: str, seen: Callable[[], None]) -> None:
        events = await self._client.watch_prefix(prefix.encode())

        async def read() -> None:
            async for _ in events:
                seen()

        self.callback(asyncio.create_task(read()).cancel)

    subscribe = watch


if __name__ == "__main__":
    # aetcd has no option for TLS.
    trust = grpc.ssl_channel_credentials(Path(os.environ["COORDINATOR_CACERT"]).read_bytes())
    aetcd.rpc.insecure_channel = partial(grpc.aio.secure_channel, credentials=trust)
    run(workloads(ZonedClient), sys.argv[1:])
