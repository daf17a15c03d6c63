"""A crash at any step of a restore, or of the first start after it, leaves no wrong member.

The real directory is copied at each sync and after each transaction. Each copy stands for a power
loss that discards everything written after that step.
"""

import itertools
import random
import threading
from contextlib import contextmanager

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.engines.raft.boot import boot
from coordinator.node.environment import SystemEnvironment
from coordinator.node.snapshots.restore import force_new_cluster, restore_directory, restored_origin
from coordinator.node.snapshots.salvage import salvage_backup
from coordinator.state.keyspace.records import USER
from coordinator.storage.errors import REMEDY, StorageDamaged
from coordinator.storage.files import DiskFiles
from coordinator.storage.state import StateStore
from coordinator_sdk.protocol.kv import Put
from tests.node.running import config, copied, running
from tests.support.cluster import CLUSTER

pytestmark = pytest.mark.slow

DRAW = random.Random(0).getrandbits


@contextmanager
def copies_at_every_step(data_dir):
    copies, numbers = [], itertools.count()

    def take_copy():
        # That thread only prepares the spare segment, which copies leave out.
        if threading.current_thread().name != "log-keeper":
            copies.append(copied(data_dir, data_dir.with_name(f"copy-{next(numbers)}")))

    def after_a_copy(sync):
        def copy_and_sync(*arguments):
            take_copy()
            sync(*arguments)

        return copy_and_sync

    async def write_and_copy(store, batch, write=StateStore.write):
        await write(store, batch)
        take_copy()

    with pytest.MonkeyPatch.context() as patch:
        for name in ("sync", "sync_data", "sync_directory"):
            patch.setattr(DiskFiles, name, after_a_copy(getattr(DiskFiles, name)))
        patch.setattr(StateStore, "write", write_and_copy)
        yield copies


async def has_the_key(data_dir, **settings):
    booted = await boot(config(data_dir, **settings), DOMAINS, SystemEnvironment(), lambda *_: None)
    await booted.store.close()
    booted.log.close()
    booted.directory.close()
    return booted.machine.keyspace.get(USER, b"key") is not None


@pytest.fixture
async def backup(tmp_path):
    async with running(tmp_path / "old") as node:
        await node.execute(Put(b"key", b"kept"))
    await salvage_backup(tmp_path / "old", tmp_path / "backup.db", DOMAINS)
    return tmp_path / "backup.db"


async def restore_one_of_three(backup, data_dir):
    origin = restored_origin("a", CLUSTER, "", ("http://a:2380",), DRAW)
    await restore_directory(str(backup), str(data_dir), DOMAINS, origin)


async def test_a_restored_member_starts_with_all_data_or_not_at_all(backup, tmp_path):
    """An unfinished restore must be repeated, and must not turn into an empty cluster."""
    with copies_at_every_step(tmp_path / "new") as copies:
        await restore_one_of_three(backup, tmp_path / "new")
        assert await has_the_key(tmp_path / "new")
    finished = [each for each in copies if (each / "log/identity").exists()]
    unfinished = [each for each in copies if each not in finished and any(each.glob("state.db*"))]
    assert finished
    assert unfinished
    for data_dir in finished:
        assert await has_the_key(data_dir)
    for data_dir in unfinished:
        with pytest.raises(StorageDamaged):
            await has_the_key(data_dir)


@pytest.mark.parametrize("is_forced_again", [False, True])
async def test_a_survivor_starts_after_any_step_of_its_recovery(
    backup, tmp_path, is_forced_again, caplog
):
    """`--force-new-cluster` writes the state database before the log, which is no damage."""
    await restore_one_of_three(backup, tmp_path / "new")
    with copies_at_every_step(tmp_path / "new") as copies:
        assert await force_new_cluster(str(tmp_path / "new"), DOMAINS, DRAW)
    assert copies
    for data_dir in copies:
        assert await has_the_key(data_dir, force_new_cluster=is_forced_again)
    assert REMEDY not in caplog.text
