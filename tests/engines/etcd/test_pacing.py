"""Snapshots into etcd are paced by their size, because etcd keeps them until it is compacted."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.shared import snapshots
from coordinator.engines.shared.core.ports import SnapshotManifest
from coordinator.engines.shared.engine import SharedEngine
from coordinator.node.node import Node
from tests.engines.shared.replicas import cluster_of, put
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.node.running import config
from tests.support.waiting import until

pytestmark = pytest.mark.medium

VALUE = bytes(500_000)


@pytest.fixture(autouse=True)
def only_size_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the pauses that do not depend on size, and make the remaining one outlast a test."""
    monkeypatch.setattr(snapshots, "PAUSE_MS", 0)
    monkeypatch.setattr(snapshots, "PAUSE_FACTOR", 0)
    monkeypatch.setattr(snapshots, "CONFIRM_SECONDS", 0.0)
    monkeypatch.setattr(snapshots, "BYTES", len(VALUE))
    monkeypatch.setattr(snapshots, "ETCD_BYTES_PER_HOUR", len(VALUE))


@asynccontextmanager
async def replica(path: Path, system: MemorySystem, engine: str = "etcd") -> AsyncIterator[Node]:
    """Run a replica that takes a log in memory for that of an engine."""
    node = Node(config(path, engine=engine), DOMAINS, SharedEngine(MemoryLog(system)))
    try:
        await node.start()
        await until(lambda: node.replica.is_leader, interval=0.001)
        yield node
    finally:
        await node.stop()


async def grow(node: Node, system: MemorySystem) -> SnapshotManifest | None:
    """Make a snapshot due, let the replica act on that, and return the current one."""
    writer = cluster_of(node).snapshots
    await put(node, b"key", VALUE)
    writer.tick()
    await until(lambda: writer._task is None, interval=0.001)
    return system.snapshot


@pytest.mark.parametrize(("engine", "is_paced"), [("etcd", True), ("postgres", False)])
async def test_a_large_snapshot_delays_the_next(
    tmp_path: Path, engine: str, is_paced: bool
) -> None:
    """On etcd alone, the next snapshot waits in proportion to the size of the last."""
    system = MemorySystem()
    async with replica(tmp_path, system, engine) as node:
        first = await grow(node, system)
        assert first is not None
        assert (await grow(node, system) is first) == is_paced


async def test_the_next_replica_on_duty_continues_the_pause(tmp_path: Path) -> None:
    """Replacing the replica on duty adds no snapshot."""
    system = MemorySystem()
    async with replica(tmp_path / "a", system) as node:
        first = await grow(node, system)
    assert first is not None
    async with replica(tmp_path / "b", system) as node:
        assert await grow(node, system) is first


async def test_urgent_snapshots_write_no_more_than_the_log(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """During the pause, a snapshot is written once the log has grown by the size of the last."""
    monkeypatch.setattr(snapshots, "URGENT_BYTES", len(VALUE))
    system = MemorySystem()
    async with replica(tmp_path, system) as node:
        former = await grow(node, system)
        for _ in range(3):
            assert former is not None
            writes = 1
            while (current := await grow(node, system)) is former:
                writes += 1
            assert writes - 1 <= former.nbytes // len(VALUE) <= writes
            former = current
