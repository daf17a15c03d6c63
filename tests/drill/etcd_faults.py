"""An etcd of three members that is killed, stopped, cut off, compacted and filled."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

from tests.compat.etcd import EtcdServer, etcd_cluster, etcd_program
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.tcp_proxy import Proxy

REPOSITORY = Path(__file__).resolve().parents[2]


class TroubledEtcd:
    """An etcd whose clients come through proxies.

    Attributes:
        urls: Where clients reach its members.
        servers: The members.
        faults: How often each fault was caused.
    """

    def __init__(self, servers: list[EtcdServer], proxies: list[Proxy], seed: int) -> None:
        self.urls = tuple(proxy.url for proxy in proxies)
        self.servers = servers
        self.faults: Counter[str] = Counter()
        self._proxies = proxies
        self._chance = random.Random(seed)

    async def trouble(self, fault: str, meanwhile: Callable[[], Awaitable[None]]) -> None:
        """Cause a fault at one of the members, wait, and end it.

        Args:
            fault: ``kill``, ``pause``, ``cut``, ``compact``, ``defragment`` or ``fill``.
            meanwhile: Waits for what others are to achieve in spite of it. Nobody writes while an
                etcd is full: that lasts a moment instead.
        """
        self.faults[fault] += 1
        number = self._chance.randrange(len(self.servers))
        server, proxy = self.servers[number], self._proxies[number]
        if fault == "kill":
            await server.kill()
            await meanwhile()
            await server.start()
        elif fault == "pause":
            server.pause()
            await meanwhile()
            server.resume()
        elif fault == "cut":
            self._chance.choice((proxy.cut, proxy.freeze))()
            await meanwhile()
            proxy.thaw()
        elif fault == "compact":
            with suppress(Refused):  # Nothing was written since the last time.
                async with connected(server.port) as grpc:
                    header = (await grpc.call("/etcdserverpb.KV/Range", key=b"x")).header
                    await grpc.call("/etcdserverpb.KV/Compact", revision=header.revision)
        elif fault == "defragment":
            async with connected(server.port) as grpc:
                await grpc.call("/etcdserverpb.Maintenance/Defragment")
        else:
            alarm = {"memberID": 1, "alarm": "NOSPACE"}
            async with connected(server.port) as grpc:
                await grpc.call("/etcdserverpb.Maintenance/Alarm", action="ACTIVATE", **alarm)
                await asyncio.sleep(2 * self._chance.random())
                await grpc.call("/etcdserverpb.Maintenance/Alarm", action="DEACTIVATE", **alarm)


def in_turns(chance: random.Random, faults: Sequence[str]) -> Iterator[str]:
    """Give all faults again and again, each time in another order."""
    while True:
        yield from chance.sample(faults, len(faults))


@asynccontextmanager
async def troubled_etcd(scratch: Path, seed: int) -> AsyncIterator[TroubledEtcd]:
    """Run an etcd of three members behind proxies."""
    async with AsyncExitStack() as stack:
        servers = await stack.enter_async_context(etcd_cluster(etcd_program(REPOSITORY), scratch))
        proxies = [await stack.enter_async_context(Proxy(server.url)) for server in servers]
        yield TroubledEtcd(servers, proxies, seed)
