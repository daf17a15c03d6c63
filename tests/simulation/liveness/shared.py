"""Complete replicas of a shared log, which is a round trip away from each of them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import TypeVar
from unittest.mock import patch

from coordinator.config import Config
from coordinator.engines.postgres.connection import CALL_SECONDS
from coordinator.engines.shared import boot
from coordinator.engines.shared.core.batch import decode_batch
from coordinator.engines.shared.core.ports import Appended, LoggedBatch, LogUnreachable
from coordinator.engines.shared.engine import SharedEngine
from coordinator.node.engine import Engine
from coordinator.storage.identity import MemberIdentity
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.simulation.clock import VirtualLoop
from tests.simulation.cluster import Host
from tests.simulation.disk import DelayedStore, Directory
from tests.simulation.liveness.clusters import SLOW_BYTES_PER_SECOND, LivenessCluster
from tests.simulation.liveness.scenario import Scenario

Answer = TypeVar("Answer")


class SharedCluster(LivenessCluster):
    """Replicas whose messages are their calls to the log, and what they send through it.

    Attributes:
        dropped: What is lost, as pairs of a machine and "requests", "answers" or "batches".
    """

    def __init__(self, loop: VirtualLoop, rng: random.Random, scenario: Scenario) -> None:
        super().__init__(loop, rng, scenario)
        self.system = MemorySystem()
        self.dropped: set[tuple[str, str]] = set()

    def _config(self, name: str, url: str, initial: str, state: str) -> Config:
        return replace(super()._config(name, url, "", state), engine="memory")

    def engine_for(self, host: Host) -> Engine:
        """Return an engine with its own connection to the log."""
        return SharedEngine(DistantLog(self, host.name))

    @contextmanager
    def simulated_directories(self) -> Iterator[None]:
        """Keep the replicas' data directories on the simulated disks."""
        caches = {host.config.data_dir: CacheDirectory(host.disk) for host in self.hosts}
        with patch.multiple(
            boot,
            ReplicaDirectory=SimpleNamespace(open=caches.__getitem__),
            DiskDirectory=lambda cache, commit_times: cache,
        ):
            yield

    def cut(self, host: Host, *, inbound: bool = True, outbound: bool = True) -> None:
        """Drop a replica's traffic with the log in one or both directions."""
        if inbound:
            self.dropped |= {(host.name, "answers"), (host.name, "batches")}
        if outbound:
            self.dropped.add((host.name, "requests"))

    def cut_partially(self, host: Host, majority: list[Host]) -> None:
        """Break only the connection on which a replica follows the log."""
        self.dropped.add((host.name, "batches"))

    def heal(self) -> None:
        """Undo all cuts."""
        self.dropped.clear()


class CacheDirectory(Directory):
    """A replica's data directory on a simulated disk."""

    async def open_state(self) -> DelayedStore:
        """Open the state database, which a replica does before it has an identity."""
        return DelayedStore(self._disk)

    def require(self) -> MemberIdentity:
        """Return the identity, which must exist."""
        assert self.identity is not None
        return self.identity


class DistantLog(MemoryLog):
    """One replica's connections to the log, with the timeout of the PostgreSQL engine."""

    def __init__(self, cluster: SharedCluster, name: str) -> None:
        super().__init__(cluster.system)
        self._cluster = cluster
        self._name = name

    async def _travel(self, kind: str, extra_seconds: float = 0) -> None:
        if (self._name, kind) in self._cluster.dropped:
            await asyncio.sleep(CALL_SECONDS)
            raise LogUnreachable("the call timed out")
        await asyncio.sleep(self._cluster.one_way_seconds() + extra_seconds)

    async def _call(self, serve: Callable[[], Answer], seconds: float = 0) -> Answer:
        self._cluster.count_messages(1)
        await self._travel("requests", seconds)
        answer = serve()
        await self._travel("answers")
        return answer

    async def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Appended:
        """See `SharedLog.append`."""
        self._cluster.count_messages(len(decode_batch(data).messages))
        sync = self._cluster.rng.random() * self._cluster.scenario.sync
        return await self._call(partial(self.system.append, name, seen, data, timeline), sync)

    async def end(self) -> int:
        """See `SharedLog.end`."""
        return await self._call(lambda: self.system.end)

    async def follow(self, after: int) -> AsyncIterator[list[LoggedBatch]]:
        """See `SharedLog.follow`."""
        await self._travel("requests")
        async for batches in super().follow(after):
            is_slow = self._name in self._cluster.slow
            size = sum(len(batch.data) for batch in batches)
            await self._travel("batches", size / SLOW_BYTES_PER_SECOND if is_slow else 0)
            yield batches
