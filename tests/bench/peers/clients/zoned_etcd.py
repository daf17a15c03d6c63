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

from tests.bench.key_exchange import grpc_hello
from tests.bench.meter import METER
from tests.bench.peers.clients.etcd import ServerLock
from tests.bench.peers.clients.running import run
from tests.bench.peers.clients.zoned import all_members, workloads


class ZonedClient(AsyncExitStack):
    """One lease for all locks and instances. Calls take turns among the given members."""

    def __init__(self, port: int) -> None:
        super().__init__()
        login = os.environ["COORDINATOR_USER"], os.environ["COORDINATOR_PASSWORD"]
        self._zone = list(METER.servers).index(port)
        options: dict[str, object] = {"grpc.use_local_subchannel_pool": 1}
        host = "127.0.0.1"
        if members := all_members():
            # As in etcd's Go client. aetcd appends the port to the host, which makes gRPC's list.
            options["grpc.lb_policy_name"] = "round_robin"
            options["grpc.ssl_target_name_override"] = "localhost"
            options["grpc.enable_http_proxy"] = 0
            host, _, last_port = f"ipv4:{','.join(members)}".rpartition(":")
            port = int(last_port)
        self._client = aetcd.Client(host, port, *login, options=options)

    async def __aenter__(self) -> ZonedClient:
        await self.enter_async_context(self._client)
        self._lease = await self._client.lease(60)
        self.push_async_callback(self._lease.revoke)
        while len({await self._next_member() for _ in all_members()}) < len(all_members()):
            pass  # A member gets its turns only once its connection is open.
        return self

    async def _next_member(self) -> int:
        """Use up one turn, and return the member that had it."""
        return int((await self._client.put(b"turn", b"")).header.member_id)

    async def _choose_stream_member(self) -> None:
        """Let the next turn be that of a member which depends on the zone, instead of on chance.

        Over the three zones, each member gets the stream once, and once it is the near one.
        """
        ids = {member.name: member.id async for member in self._client.members()}
        turns = [await self._next_member() for _ in ids]
        for _ in range(turns.index(ids[f"m{-self._zone % len(ids)}"])):
            await self._next_member()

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
        if all_members():
            await self._choose_stream_member()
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
    run(workloads(ZonedClient), sys.argv[1:], grpc_hello())
