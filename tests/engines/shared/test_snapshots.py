"""Snapshots in the shared log: writing, reading, trimming the log, and moving between engines."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.shared import snapshots
from coordinator.engines.shared.restore import restore_log
from coordinator.node.cluster_view import LogUnusable
from coordinator.node.node import Node
from coordinator.node.snapshots.restore import restore_directory, restored_origin
from coordinator.storage.errors import ArchiveDamaged
from coordinator_sdk.protocol.kv import Put, PutResult
from tests.engines.shared.replicas import CuttableLog, cluster_of, get, put, replica
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.node.running import running, value
from tests.support.waiting import until

pytestmark = pytest.mark.medium

KEYS = 30


async def write(node, first: int = 0) -> None:
    """Write some keys, large enough for several pieces."""
    for number in range(first, first + KEYS):
        await put(node, b"%d" % number, bytes([number]) * 100_000)


@pytest.fixture
def small_window(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let logs be trimmed after a few batches."""
    for module in ("ports", "sequencer", "validation"):
        path = f"coordinator.engines.shared.core.{module}.WINDOW"
        monkeypatch.setattr(path, 8, raising=False)


async def test_the_replica_on_duty_writes_a_snapshot_when_due(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The replica on duty writes a snapshot automatically, and the next only after a while."""
    monkeypatch.setattr(snapshots, "ENTRIES", 10)
    system = MemorySystem()
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        for number in range(12):
            await put(node, b"%d" % number, b"value")
        await until(lambda: system.snapshot is not None, interval=0.001)
        first = system.snapshot
        for number in range(12):
            await put(node, b"%d" % number, b"value")
        for _ in range(3):
            cluster_of(node).tick()
            await asyncio.sleep(0)
        assert system.snapshot is first


@pytest.mark.slow
async def test_a_log_in_which_nothing_changes_stays_short(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Batches that change nothing also make a snapshot due, however often the replica restarts."""
    monkeypatch.setattr(snapshots, "BATCHES", 20)
    system = MemorySystem()

    async def renew_until(node: Node, condition: Callable[[], bool]) -> None:
        while not condition():
            answer = asyncio.get_running_loop().create_future()
            node.keepalive([1], answer.set_result)
            assert await answer == [0]

    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        await renew_until(node, lambda: system.end >= 14)
    assert system.snapshot is None
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        saving = cluster_of(node).snapshots
        await renew_until(node, lambda: bool(saving._task or system.snapshot))
        assert system.end < 34
        await until(lambda: system.snapshot is not None, interval=0.001)


async def test_the_log_is_trimmed_behind_the_former_snapshot(tmp_path: Path, small_window: None):
    """What a new replica may still need is kept; the rest, and former snapshots, are removed."""
    system = MemorySystem()
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        await write(node)
        await cluster_of(node).snapshots.write()
        first = system.snapshot
        assert first is not None
        assert first.pieces > 1
        assert system.trimmed == 0
        await write(node)
        await cluster_of(node).snapshots.write()
        assert system.snapshot is not None
        assert {name for name, _ in system.pieces} == {system.snapshot.name}
        assert 0 < system.trimmed < first.position
        chain = node.machine.chain_at(node.machine.index)
        log = CuttableLog(system)
        async with replica(tmp_path / "b", log, name="b") as new:
            assert log.loaded > 1
            assert await get(new, b"3") == bytes([3]) * 100_000
        assert chain is not None


async def test_a_replica_behind_the_trim_catches_up_from_the_snapshot(
    tmp_path: Path, small_window: None, monkeypatch: pytest.MonkeyPatch
):
    """When the log is trimmed past its position, a replica resumes from the snapshot, and so do its
    watches."""
    monkeypatch.setattr(snapshots, "CONFIRM_SECONDS", 0.0)  # Nobody else is awake.
    system, log = MemorySystem(), CuttableLog(MemorySystem())
    log.system = system
    async with (
        replica(tmp_path / "a", MemoryLog(system), name="a") as awake,
        replica(tmp_path / "b", log, name="b") as sleepy,
    ):
        await put(awake, b"key", b"old")
        assert await get(sleepy, b"key") == b"old"
        log.is_paused = True
        for _ in range(2):
            await write(awake)
            await cluster_of(awake).snapshots.write()
        await put(awake, b"key", b"new")
        log.is_cut = True  # What it was reading has broken.
        await asyncio.sleep(0.01)
        log.is_cut = log.is_paused = False
        await until(lambda: value(sleepy, b"key") == b"new", interval=0.001)
        assert log.loaded > 0
        await put(sleepy, b"key", b"own")
        assert await get(awake, b"key") == b"own"
        index = awake.machine.index
        await until(lambda: sleepy.machine.index >= index, interval=0.001)
        assert awake.machine.chain_at(index) == sleepy.machine.chain_at(index)


async def test_a_damaged_snapshot_is_refused(tmp_path: Path):
    """A snapshot in the log is verified before it becomes a replica's state."""
    system = MemorySystem()
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        await write(node)
        await cluster_of(node).snapshots.write()
    place = next(iter(system.pieces))
    system.pieces[place] = system.pieces[place][:-1] + b"?"
    with pytest.raises(ArchiveDamaged):
        async with replica(tmp_path / "b", MemoryLog(system)):
            pass


async def test_a_backup_moves_a_cluster_to_a_shared_log(tmp_path: Path):
    """A Raft member's backup starts a cluster of replicas, above all earlier revisions."""
    async with running(tmp_path / "member") as member:
        await member.execute(Put(b"key", b"value"))
        await member.save_backup(tmp_path / "backup.db")
        lost = await member.execute(Put(b"key", b"lost"))
    system = MemorySystem()
    restored = await restore_log(str(tmp_path / "backup.db"), MemoryLog(system), DOMAINS)
    for name in ("a", "b"):
        async with replica(tmp_path / name, MemoryLog(system), name=name) as node:
            assert await get(node, b"key") == b"value"
            written = await node.execute(Put(b"other", b"value"))
            assert isinstance(written.result, PutResult)
            assert written.revision > max(restored.revision, lost.revision)
    with pytest.raises(LogUnusable, match="empty"):
        await restore_log(str(tmp_path / "backup.db"), MemoryLog(system), DOMAINS)


async def test_a_backup_moves_a_cluster_to_raft(tmp_path: Path):
    """A replica's backup starts a Raft cluster."""
    async with replica(tmp_path / "replica", MemoryLog(MemorySystem())) as node:
        await put(node, b"key", b"value")
        await node.save_backup(tmp_path / "backup.db")
    origin = restored_origin("default", "", "", (), lambda bits: 5)
    folder = tmp_path / "member"
    await restore_directory(str(tmp_path / "backup.db"), str(folder), DOMAINS, origin)
    async with running(folder) as member:
        assert value(member, b"key") == b"value"
        await member.execute(Put(b"key", b"new"))
