"""coordctl snapshot salvage: an intact state database outlives the loss of its log."""

import asyncio
import json
import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.raft.boot import boot
from coordinator.node.environment import SystemEnvironment
from coordinator.node.snapshots.salvage import salvage_backup
from coordinator.storage.errors import StorageDamaged
from coordinator.storage.state import StateBatch, StateStore
from coordinator_sdk import Password
from coordinator_sdk.errors import Unauthenticated
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.node import running as nodes
from tests.support.cluster import CLUSTER, NAMES, together
from tests.support.ctl import Ctl
from tests.support.users import PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.timeout(120), pytest.mark.slow]

COMMAND = "coordctl snapshot salvage"
SPARES = shutil.ignore_patterns("spare*")
OFFLINE = Ctl("127.0.0.1:1")


class Killed(NamedTuple):
    data_dir: Path
    last_token: int


def segments(log: Path) -> list[Path]:
    return sorted(log.glob("*.log"))


LOSSES: dict[str, Callable[[Path], object]] = {
    "oldest deleted": lambda log: segments(log)[0].unlink(),
    "oldest emptied": lambda log: os.truncate(segments(log)[0], 0),
    "newest deleted": lambda log: segments(log)[-1].unlink(),
    "newest cut before its records": lambda log: os.truncate(segments(log)[-1], 512),
    "newest emptied": lambda log: os.truncate(segments(log)[-1], 0),
    "newest cut in a record": lambda log: os.truncate(segments(log)[-1], 4096),
    "all deleted": lambda log: [path.unlink() for path in segments(log)],
    "folder deleted": shutil.rmtree,
    "identity deleted": lambda log: (log / "identity").unlink(),
    "identity emptied": lambda log: os.truncate(log / "identity", 0),
}


@pytest.fixture(scope="module")
def killed(tmp_path_factory: pytest.TempPathFactory) -> Killed:
    """A killed server with a key that only `state.db-wal` has."""
    folder = tmp_path_factory.mktemp("killed")
    with running(folder / "data") as server:
        with Client(server.url) as client:
            client.kv.put("last", "only in the write-ahead file")
            client.auth.init(PASSWORD)
        with Client(server.url, auth=Password("root", PASSWORD)) as client:
            client.cluster.snapshot(folder / "flushed.db")
            with client.locks.lock("job") as lock:
                token = lock.token
        server.kill()
    assert b"only in the write-ahead file" in (folder / "data/state.db-wal").read_bytes()
    return Killed(folder / "data", token)


@pytest.fixture
def data(killed: Killed, tmp_path: Path) -> Path:
    return shutil.copytree(killed.data_dir, tmp_path / "data", ignore=SPARES)


@pytest.fixture(scope="module")
def stopped_leader(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A data directory with two log segments; a single server would drop the older one."""
    folder = tmp_path_factory.mktemp("cluster")

    async def fill() -> Path:
        async with together(folder) as cluster:
            name = cluster.leader()
            node = cluster.members[name].node
            while len(segments(folder / name / "log")) < 2:
                await node.execute(Put(b"large", b"x" * 500_000))
            await node.execute(Put(b"last", b"1"))
        return folder / name

    return asyncio.run(fill())


@pytest.fixture
def member(stopped_leader: Path, tmp_path: Path) -> Path:
    return shutil.copytree(stopped_leader, tmp_path / "data", ignore=SPARES)


async def open_member(data_dir: Path) -> None:
    booted = await boot(nodes.config(data_dir), DOMAINS, SystemEnvironment(), lambda *_: None)
    await booted.store.close()
    booted.log.close()
    booted.directory.close()


@pytest.mark.parametrize("loss", LOSSES)
async def test_a_lost_log_is_refused_with_its_remedy(member: Path, loss: str) -> None:
    """No restart serves from a log that has lost a file, and each names the way to recover."""
    LOSSES[loss](member / "log")
    for _ in range(2):
        with pytest.raises(StorageDamaged) as refusal:
            await open_member(member)
        assert COMMAND in str(refusal.value)


async def test_a_refusal_ends_when_the_segment_is_back(member: Path, tmp_path: Path) -> None:
    """The refused start writes nothing that would conflict with the missing segment."""
    newest = segments(member / "log")[-1]
    moved = newest.rename(tmp_path / "moved")
    with pytest.raises(StorageDamaged):
        await open_member(member)
    moved.rename(newest)
    await open_member(member)


async def test_the_backup_names_its_cluster(data: Path, tmp_path: Path) -> None:
    """Otherwise, a folder with backups from before and after would seem to mix two clusters."""
    identity = json.loads((data / "log/identity").read_bytes())
    backup = await salvage_backup(data, tmp_path / "backup.db", DOMAINS)
    assert backup.cluster_id == int(identity["cluster_id"], 16)


async def test_a_diverged_state_yields_no_backup(data: Path, tmp_path: Path) -> None:
    """A restore would install it on every member."""
    store = await StateStore.open(data / "state.db")
    batch = StateBatch()
    batch.meta["differs_from"] = store.durable_index
    await store.write(batch)
    await store.close()
    with pytest.raises(StorageDamaged, match="differs"):
        await salvage_backup(data, tmp_path / "backup.db", DOMAINS)


def test_a_killed_server_is_recovered(killed: Killed, data: Path, tmp_path: Path) -> None:
    """Keys and authentication survive, tokens increase, and the source is left unchanged."""
    shutil.rmtree(data / "log")
    before = {path: path.read_bytes() for path in data.iterdir()}
    backup, new = str(tmp_path / "backup.db"), tmp_path / "new"
    OFFLINE.ok("snapshot", "salvage", str(data), backup)
    assert OFFLINE.run("snapshot", "salvage", str(data), str(data / "state.db")).returncode
    assert {path: path.read_bytes() for path in data.iterdir()} == before
    OFFLINE.ok("snapshot", "restore", backup, "--data-dir", str(new))
    with running(new, options=["--skip-recovery-wait"]) as server:
        with pytest.raises(Unauthenticated), Client(server.url) as visitor:
            visitor.kv.get("last")
        with Client(server.url, auth=Password("root", PASSWORD)) as client:
            assert client.kv.get("last") is not None
            with client.locks.lock("job") as lock:
                assert lock.token > killed.last_token
        in_use = OFFLINE.run("snapshot", "salvage", str(new), str(tmp_path / "live.db"))
        assert in_use.returncode == 1


@pytest.mark.parametrize("damage", ["altered", "truncated", "emptied", "deleted"])
def test_a_damaged_database_yields_no_backup(data: Path, tmp_path: Path, damage: str) -> None:
    """Damage never gets the checksum of a backup, and no temporary file is left."""
    state = data / "state.db"
    with closing(sqlite3.connect(state)) as database, database:
        database.execute("UPDATE versions SET value = x'00' WHERE ?", (damage == "altered",))
    if damage == "deleted":
        state.unlink()
    elif damage != "altered":
        os.truncate(state, state.stat().st_size // 2 if damage == "truncated" else 0)
    done = OFFLINE.run("snapshot", "salvage", str(data), str(tmp_path / "backup.db"))
    assert done.returncode == 1
    assert "Traceback" not in done.stderr
    assert list(tmp_path.iterdir()) == [data]


async def test_three_members_are_recovered_from_the_newest_database(tmp_path: Path) -> None:
    """The printed index identifies a member that has the last write, which a follower missed."""
    old, new = tmp_path / "old", tmp_path / "new"
    old.mkdir()
    new.mkdir()
    async with together(old) as cluster:
        behind = cluster.follower()
        leader = cluster.members[cluster.leader()].node
        await cluster.members[behind].node.stop()
        await leader.execute(Put(b"last", b"1"))
        revision = leader.revision
    indexes = {}
    for name in NAMES:
        shutil.rmtree(old / name / "log")
        shown = OFFLINE.ok("snapshot", "salvage", str(old / name), str(tmp_path / name), "-wjson")
        indexes[name] = json.loads(shown)["raftIndex"]
    newest = max(NAMES, key=indexes.__getitem__)
    assert indexes[newest] > indexes[behind]
    for name, url in (member.split("=") for member in CLUSTER.split(",")):
        OFFLINE.ok(
            *("snapshot", "restore", str(tmp_path / newest), "--data-dir", str(new / name)),
            *("--name", name, "--initial-cluster", CLUSTER, "--initial-advertise-peer-urls", url),
        )
    async with together(new) as cluster:
        for member in cluster.members.values():
            await member.node.execute(Put(b"next", b"1"))
            assert nodes.value(member.node, b"last") == b"1"
            assert member.node.revision > revision
