"""Starting a node: from nothing, from every state that a crash can leave, and never from damaged
data."""

import asyncio
import sqlite3
import threading
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.raft import boot
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.bootstrap.bootstrap import Origin
from coordinator.node.environment import DiskDirectory, SystemEnvironment
from coordinator.node.node import Node
from coordinator.storage.errors import (
    DirectoryForeign,
    DirectoryInUse,
    SchemaTooNew,
    StateDamaged,
    StorageDamaged,
)
from coordinator_sdk.protocol.kv import Delete, Put
from tests.node.installing import MemoryDirectory, MemoryEnvironment, Target
from tests.node.running import (
    config,
    copied,
    lose_state,
    mix,
    names,
    running,
    sizes,
    value,
)

pytestmark = pytest.mark.medium


class Crash(Exception):
    """The process ends here."""


async def crash(*_: object, **__: object) -> None:
    raise Crash


def crash_now(*_: object, **__: object) -> None:
    raise Crash


async def test_state_survives_restarts(tmp_path: Path):
    """What was written is there after a stop and a start, with revision, term and cluster."""
    async with running(tmp_path) as node:
        await node.execute(Put(b"a", b"1"))
        await node.execute(Put(b"a", b"2"))
        await node.execute(Put(b"b", b"1"))
        await node.execute(Delete(b"b"))
        revision, chain, term = node.revision, node.machine.chain, node.term
        ids = node.cluster_id, node.member_id
    async with running(tmp_path) as node:
        assert (value(node, b"a"), value(node, b"b")) == (b"2", None)
        assert node.revision == revision
        assert node.machine.chain != chain
        assert node.term > term
        assert (node.cluster_id, node.member_id) == ids


STEPS = ["make_directory", "open_log", "create_identity", "open_state", "begin", "run"]


@pytest.mark.parametrize("step", STEPS)
async def test_interrupted_first_start_resumes(
    tmp_path: Path, step: str, monkeypatch: pytest.MonkeyPatch
):
    """A first start interrupted after any step resumes at the next start."""
    first, second = tmp_path / "first", tmp_path / "second"
    with monkeypatch.context() as patch:
        if step == "make_directory":
            patch.setattr(DiskDirectory, "open_log", crash)
        elif step == "open_log":
            patch.setattr(DiskDirectory, "open_state", crash)
            patch.setattr(
                DiskDirectory,
                "__init__",
                lambda self, directory, times, commit_times: self.__dict__.update(
                    _directory=directory,
                    _on_sync=times.observe,
                    create_identity=crash_now,
                    refuse_if_contested=directory.refuse_if_contested,
                    close=directory.close,
                ),
            )
        elif step == "create_identity":
            patch.setattr(DiskDirectory, "open_state", crash)
        elif step == "open_state":
            patch.setattr(boot, "_begin_cluster", crash)
        elif step == "begin":
            patch.setattr(boot, "load_log", crash_now)
        else:
            patch.setattr(boot, "RaftCore", crash_now)
        with pytest.raises(Crash):
            await boot.boot(config(first), DOMAINS, SystemEnvironment(), lambda *_: None)
    async with running(copied(first, second)) as node:
        await node.execute(Put(b"a", b"1"))
    async with running(second) as node:
        assert value(node, b"a") == b"1"


async def test_failed_start_leaves_nothing_open(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A failed start closes what it opened: no thread is left, and another start may follow."""
    threads = threading.active_count()
    with monkeypatch.context() as patch:
        patch.setattr(boot, "load_log", crash_now)
        with pytest.raises(Crash):
            await boot.boot(config(tmp_path), DOMAINS, SystemEnvironment(), lambda *_: None)
    # The loop's own threads for blocking calls stay.
    left = [thread.name for thread in threading.enumerate() if "asyncio" not in thread.name]
    assert len(left) <= threads
    async with running(tmp_path) as node:
        await node.execute(Put(b"a", b"1"))


async def test_state_is_recovered_from_the_log_alone(tmp_path: Path):
    """A member that never wrote to the state database finds everything in its log."""
    first, second = tmp_path / "first", tmp_path / "second"
    node = Node(config(first), DOMAINS, RaftEngine())
    await node.start()
    # Whoever fails writes nothing more: as if it was killed.
    node._persistence.tick = lambda: None  # type: ignore[method-assign]
    node._persistence.collect = lambda *_: None  # type: ignore[method-assign]
    for number in range(100):
        await node.execute(Put(b"%d" % number, b"1"))
    revision = node.revision
    copied(first, second)
    node.failure = Crash()
    await node.stop()
    async with running(second) as node:
        assert node.revision == revision
        assert value(node, b"99") == b"1"


async def test_second_process_is_refused(tmp_path: Path):
    """A second member on a data directory is refused, and the first keeps running."""
    async with running(tmp_path) as node:
        with pytest.raises(DirectoryInUse, match="in use"):
            await Node(config(tmp_path), DOMAINS, RaftEngine()).start()
        await node.execute(Put(b"a", b"1"))


async def test_foreign_directory_is_refused(tmp_path: Path):
    """A directory with somebody else's files in it is refused, and left alone."""
    (tmp_path / "thesis.txt").write_text("do not touch")
    with pytest.raises(DirectoryForeign):
        await Node(config(tmp_path), DOMAINS, RaftEngine()).start()
    assert names(tmp_path) == ["thesis.txt"]


async def test_newer_schema_is_refused(tmp_path: Path):
    """A state database of a newer release is refused with both schema revisions named."""
    async with running(tmp_path) as node:
        await node.execute(Put(b"a", b"1"))
    with sqlite3.connect(tmp_path / "state.db") as database:
        database.execute("UPDATE alembic_version SET version_num = '9999'")
    database.close()
    with pytest.raises(SchemaTooNew, match="9999"):
        await Node(config(tmp_path), DOMAINS, RaftEngine()).start()


async def test_damaged_row_is_refused(tmp_path: Path):
    """A value that was altered in the state database is found at the start."""
    async with running(tmp_path) as node:
        await node.execute(Put(b"a", b"1"))
    with sqlite3.connect(tmp_path / "state.db") as database:
        database.execute("UPDATE versions SET value = x'32' WHERE key = x'61'")
    database.close()
    with pytest.raises(StateDamaged, match="digest"):
        await Node(config(tmp_path), DOMAINS, RaftEngine()).start()


@pytest.mark.parametrize("altered", ["data || x'00'", "x'c1'"])
async def test_damaged_record_is_refused(tmp_path: Path, altered: str):
    """A record that was altered in the state database is found at the start, whether or not it can
    still be read; the error names its table and what to do."""
    async with running(tmp_path) as node:
        await node.execute(Put(b"a", b"1"))
    with sqlite3.connect(tmp_path / "state.db") as database:
        assert database.execute(f"UPDATE members SET data = {altered}").rowcount == 1
    database.close()
    with pytest.raises(StateDamaged, match="records in members were altered; .*restore a backup"):
        await Node(config(tmp_path), DOMAINS, RaftEngine()).start()


@pytest.mark.slow
async def test_lost_state_database_is_refused(tmp_path: Path):
    """A log whose beginning is gone needs its state database: without it, nothing is invented and
    nothing is discarded."""
    async with running(tmp_path) as node:
        first = names(tmp_path / "log")[0]
        while first in names(tmp_path / "log"):
            await node.execute(Put(b"a", b"x" * 1_000_000))
            log = node._persistence._log
            assert log is not None
            log.cut(node.machine.index)
    async with running(tmp_path):
        pass  # What was dropped, and not yet removed when the member stopped, is gone now.
    lose_state(tmp_path)
    before = sizes(tmp_path / "log")
    for _ in range(2):
        with pytest.raises(StateDamaged, match="restore a backup"):
            await Node(config(tmp_path), DOMAINS, RaftEngine()).start()
    after = sizes(tmp_path / "log")
    assert {name: after.get(name) for name in before} == before


async def test_a_log_that_ends_before_the_database_is_refused(tmp_path: Path):
    """A single server cannot know how much more it had acknowledged than its database holds."""
    old, new, mixed = tmp_path / "old", tmp_path / "new", tmp_path / "mixed"
    async with running(new) as node:
        await node.execute(Put(b"a", b"1"))
    copied(new, old)
    async with running(new) as node:
        for number in range(50):
            await node.execute(Put(b"%d" % number, b"1"))
    mix(old, new, mixed)
    with pytest.raises(StorageDamaged, match="snapshot salvage"):
        async with running(mixed):
            pass


@pytest.mark.slow
async def test_directory_copied_under_load_starts(tmp_path: Path):
    """Every copy of the directory taken during writes starts, with every write acknowledged before
    the copy."""
    async with running(tmp_path / "live") as node:
        acknowledged = 0
        snapshots: list[tuple[Path, int]] = []

        async def write() -> None:
            nonlocal acknowledged
            for number in range(1, 400):
                await node.execute(Put(b"k%d" % number, b"1"))
                acknowledged = number

        task = asyncio.create_task(write())
        while not task.done():
            seen, target = acknowledged, tmp_path / f"copy{len(snapshots)}"
            # Blocks the loop: nothing is appended meanwhile.
            copied(tmp_path / "live" / "log", target / "log")
            snapshots.append((target, seen))
            for _ in range(50):
                await asyncio.sleep(0)
            if len(snapshots) == 5:
                await task
    for target, seen in snapshots:
        async with running(target) as node:
            assert value(node, b"k%d" % seen) == b"1" if seen else True


async def test_a_joiner_that_crashes_with_its_new_identity_stays_a_joiner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Otherwise it would found a cluster of its own under the id of the existing one."""
    origin = Origin(7, 8, is_joining=True)
    environment = MemoryEnvironment()
    create_identity = MemoryDirectory.create_identity
    with monkeypatch.context() as patch:
        patch.setattr(boot, "create_or_join", AsyncMock(return_value=origin))
        patch.setattr(
            MemoryDirectory,
            "create_identity",
            lambda directory, **ids: crash_now(create_identity(directory, **ids)),
        )
        with pytest.raises(Crash):
            await Target(tmp_path, environment).start()
    environment.files.crash()
    target = Target(tmp_path, environment)
    await target.start()
    assert (target.booted.identity.cluster_id, target.booted.machine.index) == (8, 0)
