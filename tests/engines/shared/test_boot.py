"""Starting a replica: from its own saved state, or from the shared log."""

from pathlib import Path

import pytest

from coordinator.engines.shared import boot, log_watch
from coordinator.engines.shared.core.ports import LogError, LogFull, LogRefused, LogRewound
from coordinator.node.cluster_view import LogUnusable
from coordinator.state.keyspace.records import USER
from coordinator.storage.errors import DirectoryForeign
from coordinator_sdk.protocol.kv import Put
from tests.engines.shared.replicas import CuttableLog, cluster_of, get, put, replica
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.node.running import lose_state, running, value
from tests.support.waiting import until

pytestmark = pytest.mark.medium


async def fill(path: Path, system: MemorySystem, *, saves: bool) -> None:
    """Write some keys, with a snapshot in the midst of them if asked for."""
    async with replica(path, MemoryLog(system)) as node:
        for number in range(20):
            await put(node, b"%d" % number, b"value")
            if saves and number == 9:
                await cluster_of(node).snapshots.write()


@pytest.mark.parametrize("saves", [False, True], ids=["log", "snapshot"])
async def test_a_replica_without_a_state_takes_it_from_the_log(tmp_path: Path, saves: bool):
    """A new replica gets the whole state although no other replica is running."""
    system = MemorySystem()
    await fill(tmp_path / "gone", system, saves=saves)
    log = CuttableLog(system)
    async with replica(tmp_path / "new", log) as node:
        for number in range(20):
            assert await get(node, b"%d" % number) == b"value"
    assert (log.loaded > 0) == saves


async def test_a_state_that_is_newer_than_the_snapshot_is_used(tmp_path: Path):
    """A restarted replica resumes from its own state, and keeps its member id."""
    system = MemorySystem()
    await fill(tmp_path / "a", system, saves=True)
    log = CuttableLog(system)
    async with replica(tmp_path / "a", log) as node:
        assert await get(node, b"19") == b"value"
        member = node.member_id
    assert log.loaded == 0
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        assert node.member_id == member


@pytest.mark.parametrize("damage", ["lost", "damaged"])
async def test_a_lost_or_damaged_state_is_taken_from_the_log(tmp_path: Path, damage: str):
    """The data directory is a cache: losing or damaging it costs only time."""
    system = MemorySystem()
    await fill(tmp_path / "a", system, saves=True)
    if damage == "lost":
        lose_state(tmp_path / "a")
    else:
        path = tmp_path / "a" / "state.db"
        content = bytearray(path.read_bytes())
        content[4096:] = bytes(len(content) - 4096)
        path.write_bytes(content)
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        assert await get(node, b"19") == b"value"


async def test_a_diverged_state_is_not_used_again(tmp_path: Path):
    """A replica that finds its state diverged stops, and restarts with the state from the log."""
    system = MemorySystem()
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        await put(node, b"key", b"right")
        record = node.keyspace.get(USER, b"key")
        assert record is not None
        record.value = b"wrong"
        node.machine.differs_from = node.machine.index
        await node.stopped.wait()
        assert isinstance(node.failure, LogUnusable)
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        assert await get(node, b"key") == b"right"
        assert not node.machine.differs_from


async def test_without_the_log_a_replica_serves_what_it_has(tmp_path: Path, monkeypatch):
    """A replica restarted while the log is unreachable serves its saved state, and resumes once the
    log is back."""
    monkeypatch.setattr(boot, "TIMEOUT_SECONDS", 0.0)
    monkeypatch.setattr(log_watch, "SILENT_MS", 50)
    system = MemorySystem()
    await fill(tmp_path / "a", system, saves=False)
    log = CuttableLog(system)
    log.is_cut = True
    async with replica(tmp_path / "a", log) as node:
        assert value(node, b"19") == b"value"
        assert node.cluster.leader_watch.is_leaderless
        log.is_cut = False
        monkeypatch.undo()
        await until(lambda: not node.cluster.leader_watch.is_leaderless, interval=0.001)
        await put(node, b"key", b"new")
        assert await get(node, b"key") == b"new"


async def test_the_log_of_another_cluster_is_refused(tmp_path: Path):
    """A state never continues on another cluster's log, whether that log answers at once or
    later."""
    await fill(tmp_path / "a", MemorySystem(7), saves=False)
    with pytest.raises(LogUnusable, match="another|cluster 0000000000000008"):
        async with replica(tmp_path / "a", MemoryLog(MemorySystem(8))):
            pass


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (LogRefused("wrong password"), "wrong password"),
        (LogFull("no space"), "no space"),
        (LogRewound("the log ends at batch 5"), "empty --data-dir"),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_an_unusable_log_fails_the_start_with_advice(
    tmp_path: Path, error: LogError, text: str
):
    """An unusable log fails the start with advice, not with a traceback."""

    class Refusing(MemoryLog):
        async def open(self) -> int:
            raise error

    with pytest.raises(LogUnusable, match=text):
        async with replica(tmp_path / "a", Refusing(MemorySystem())):
            pass


async def test_each_engine_refuses_the_others_data_directory(tmp_path: Path):
    """Each engine refuses the other's data directory, and explains how to move a cluster."""
    async with running(tmp_path / "member") as member:
        await member.execute(Put(b"key", b"value"))
    await fill(tmp_path / "replica", MemorySystem(), saves=False)
    with pytest.raises(DirectoryForeign, match="snapshot save"):
        async with replica(tmp_path / "member", MemoryLog(MemorySystem())):
            pass
    with pytest.raises(DirectoryForeign, match="snapshot save"):
        async with running(tmp_path / "replica"):
            pass
