"""Real nodes in one process that share a log in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, TypeVar

from coordinator.all_domains import DOMAINS
from coordinator.engines.shared.cluster_view import SharedClusterView
from coordinator.engines.shared.core.ports import LoggedBatch, LogRewound, LogUnreachable
from coordinator.engines.shared.engine import SharedEngine
from coordinator.node.node import Node
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.kv import Put
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.node.running import config, value

Result = TypeVar("Result")


class CuttableLog(MemoryLog):
    """A way to the log that a test can cut, and that counts what is loaded.

    Attributes:
        is_cut: Whether nothing is answered.
        is_paused: Whether nothing new is read, though questions are answered.
        is_read_only: Whether appends fail, though everything else is answered.
        loaded: How many pieces of snapshots were read.
    """

    def __init__(self, system: MemorySystem) -> None:
        super().__init__(system)
        self.is_cut = self.is_paused = self.is_read_only = False
        self.loaded = 0

    def _answer(self, result: Result) -> Result:
        if self.is_cut:
            raise LogUnreachable("no answer")
        return result

    async def open(self) -> int:
        """Open it, unless it is cut."""
        return self._answer(await super().open())

    async def end(self) -> int:
        """Give the end, unless it is cut."""
        return self._answer(await super().end())

    async def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Any:
        """Append, unless it is cut, or has lost what the writer has read."""
        self._answer(None)
        if self.is_read_only:
            raise LogUnreachable("too many connections")
        if seen > self.system.end:
            raise LogRewound(f"the log ends at batch {self.system.end}, before {seen}")
        return await super().append(name, seen, data, timeline)

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """Count what is read."""
        self.loaded += 1
        return self._answer(await super().load_piece(snapshot, number))

    async def follow(self, after: int) -> AsyncIterator[list[LoggedBatch]]:
        """Follow it, unless it is cut or paused."""
        async for batches in super().follow(after):
            while self.is_paused:
                await asyncio.sleep(0.001)
                self._answer(None)
            yield self._answer(batches)


@asynccontextmanager
async def replica(path: Path, log: MemoryLog, **changes: Any) -> AsyncIterator[Node]:
    """Run a replica; stop it in good order at the end."""
    node = Node(config(path, engine="memory", **changes), DOMAINS, SharedEngine(log))
    try:
        await node.start()
        yield node
    finally:
        await node.stop()


def cluster_of(node: Node) -> SharedClusterView:
    """Give what a replica does together with the others."""
    assert isinstance(node.cluster, SharedClusterView)
    return node.cluster


async def put(node: Node, key: bytes, new: bytes) -> None:
    """Write a key at a replica."""
    await node.execute(Put(key, new))


async def get(node: Node, key: bytes) -> bytes | None:
    """Read a key at a replica, linearizably."""
    answer: asyncio.Future[CoordinatorError | None] = asyncio.get_running_loop().create_future()
    node.read(answer.set_result)
    error = await answer
    if error is not None:
        raise error
    return value(node, key)
