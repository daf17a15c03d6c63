"""A running member whose files are deleted, moved, replaced or truncated."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.faults.serving import Cause
from coordinator.node.node import Node
from coordinator.state.machine.requests import Outcome
from coordinator.storage.errors import StorageFailed
from coordinator.testing import _TestEnvironment
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import NoLeader
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.locks import LockAcquire
from tests.engines.shared.replicas import get, put, replica
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.node.running import config, copied, lose_state, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium


async def lost_file(node: Node) -> str | None:
    member = node._booted
    assert member is not None
    return await member.directory.lost_file(member.log, member.store)


async def record_format(node: Node) -> None:
    """Wait for the end of that write, which continues after the new file has become visible."""
    await until(lambda: node._booted.directory.format == FORMAT)
    await node.cluster._upgrade.settle()


@asynccontextmanager
async def settled(path: Path) -> AsyncIterator[Node]:
    """Run a new member that has written its files, because those writes would notice a loss."""
    async with running(path) as node:
        await record_format(node)
        await until(lambda: node._booted.log._syncs.log.has_spare)
        yield node


async def assert_stops(node: Node, path: Path) -> None:
    await asyncio.wait_for(node.stopped.wait(), 20)
    assert isinstance(node.failure, StorageFailed)
    assert f"has lost {path}" in str(node.failure)
    assert not node.is_ready()


def only_file(folder: Path, pattern: str) -> Path:
    (path,) = folder.glob(pattern)
    return path


def replace_by_copy(path: Path) -> None:
    copied(path.rename(path.with_name("moved")), path)


async def until_out_of_service(node: Node) -> None:
    await until(lambda: node.serving.cause is Cause.LOST_FILES, interval=0.01, deadline=20)
    assert node.failure is None
    assert not node.is_ready()


@pytest.mark.parametrize(("lose", "is_busy"), [(shutil.rmtree, True), (replace_by_copy, False)])
async def test_a_member_without_its_directory_stops_serving(
    tmp_path: Path, lose: Callable[[Path], None], is_busy: bool
):
    """Whether or not it writes, the member notices the loss and acknowledges nothing afterwards."""
    path = tmp_path / "data"
    async with settled(path) as node:
        if is_busy:
            node.on_tick.append(lambda: node.propose(Put(b"a", b"1"), done=lambda outcome: None))
        lose(path)
        await until_out_of_service(node)
        assert not node.replica.is_leader
        for command in (Put(b"a", b"2"), LockAcquire("default", "job", session=1, owner="owner")):
            with pytest.raises(NoLeader):
                await node.execute(command)


async def test_a_write_that_meets_the_loss_stops_the_member_only_after_the_return(tmp_path: Path):
    """Starting a segment needs the directory. A restart is harmless once that is back."""
    path, moved = tmp_path / "data", tmp_path / "moved"
    outcomes: list[Outcome] = []
    async with settled(path) as node:
        await put(node, b"a", b"1")
        segment_bytes = only_file(path, "log/*.log").stat().st_size
        path.rename(moved)
        for _ in range(5):
            node.propose(Put(b"b", bytes(segment_bytes // 4)), done=outcomes.append)
        await until(lambda: node._booted.log.error, interval=0.01)
        await until_out_of_service(node)
        assert (await node.save_backup(tmp_path / "backup")).keys == 1
        assert node.failure is None
        moved.rename(path)
        await asyncio.wait_for(node.stopped.wait(), 20)
        assert all(outcome.error is not None for outcome in outcomes)
    async with running(path) as node:
        assert await get(node, b"a") == b"1"


async def test_a_lost_database_is_saved_and_never_created_again(tmp_path: Path):
    """A backup works even if no idle connection is left."""
    path = tmp_path / "data"
    async with settled(path) as node, AsyncExitStack() as readers:
        await put(node, b"a", b"1")
        store = node._booted.store
        while store._engine.pool.checkedin():
            await readers.enter_async_context(store.snapshot())
        store.path.unlink()
        with pytest.raises(StorageFailed):
            await store.load_meta()
        assert (await node.save_backup(tmp_path / "backup")).keys == 1
        assert not store.path.exists()


async def test_a_graceful_restart_repairs_a_lost_write_ahead_file(tmp_path: Path):
    """The advice for ``state.db-wal`` works: both the backup and the restart keep the writes."""
    path = tmp_path / "data"
    async with settled(path) as node:
        await put(node, b"a", b"1")
        (path / "state.db-wal").unlink()
        await until_out_of_service(node)
        assert (await node.save_backup(tmp_path / "backup")).keys == 1
    async with running(path) as node:
        assert await get(node, b"a") == b"1"


async def test_a_copy_does_not_undo_a_truncation(tmp_path: Path):
    """The copy lacks the writes that followed it."""
    async with settled(tmp_path) as node:
        segment = only_file(tmp_path, "log/*.log")
        copy = segment.read_bytes()
        await put(node, b"a", b"1")
        segment.write_bytes(b"")
        assert await lost_file(node) == str(segment)
        segment.write_bytes(copy)
        assert await lost_file(node) == str(segment)


@pytest.mark.parametrize("is_replaced", [False, True])
@pytest.mark.parametrize("pattern", ["log/*.log", "state.db", "state.db-wal"])
async def test_the_loss_of_one_open_file_is_found(tmp_path: Path, pattern: str, is_replaced: bool):
    """Another file of the same name does not hide the loss."""
    async with settled(tmp_path) as node:
        assert await lost_file(node) is None
        path = only_file(tmp_path, pattern)
        path.unlink()
        if is_replaced:
            path.touch()
        assert await lost_file(node) == str(path)


async def test_closed_files_count_if_a_restart_needs_them(tmp_path: Path):
    """The identity and a full segment are needed, but the lock file is not."""
    async with settled(tmp_path) as node:
        first = only_file(tmp_path, "log/*.log")
        node._persistence.pin("test", 0)
        for _ in range(5):
            await put(node, b"a", bytes(first.stat().st_size // 4))
        (tmp_path / "lock").unlink()
        assert await lost_file(node) is None
        for path in (tmp_path / "log" / "identity", first):
            path.unlink()
            assert await lost_file(node) == str(path)


async def test_a_database_that_a_snapshot_replaces_is_not_lost(tmp_path: Path):
    """The files of a closed database may go."""
    async with settled(tmp_path) as node:
        await node._persistence.release()
        lose_state(tmp_path)
        assert await lost_file(node) is None


async def test_a_replica_stops_and_a_restart_repairs_it(tmp_path: Path):
    """A replica on a shared log loses no write with its directory."""
    path, system = tmp_path / "data", MemorySystem()
    async with replica(path, MemoryLog(system)) as node:
        await record_format(node)
        await put(node, b"a", b"1")
        assert await lost_file(node) is None
        shutil.rmtree(path)
        await assert_stops(node, path)
    async with replica(path, MemoryLog(system)) as node:
        assert await get(node, b"a") == b"1"


async def test_an_embedded_test_server_is_not_checked(tmp_path: Path):
    """It promises no durability, so it keeps serving the test that has removed its files."""
    node = Node(config(tmp_path), DOMAINS, RaftEngine(), _TestEnvironment())
    try:
        await node.start()
        lose_state(tmp_path)
        assert await lost_file(node) is None
    finally:
        await node.stop()


async def test_an_unreadable_directory_does_not_end_a_loss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """A check that fails is no proof that the files are back."""
    async with settled(tmp_path) as node:
        segment = only_file(tmp_path, "log/*.log")
        segment.unlink()
        await until_out_of_service(node)
        unreadable = AsyncMock(side_effect=PermissionError())
        monkeypatch.setattr(type(node._booted.directory), "lost_file", unreadable)
        await until(lambda: unreadable.await_count >= 2, interval=0.01)
        assert node.serving.lost_file == str(segment)
        assert not node.is_ready()
