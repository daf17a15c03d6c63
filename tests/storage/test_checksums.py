"""A damaged version is never served, copied or restored, and fails nothing else."""

import asyncio
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS, apis
from coordinator.node.bootstrap.bootstrap import Origin
from coordinator.node.snapshots.restore import restore_directory
from coordinator.node.snapshots.salvage import salvage_backup
from coordinator.storage import checksums, migrate, schema
from coordinator.storage.backup import save_backup, verify_backup
from coordinator.storage.bulk import insert_sql
from coordinator.storage.errors import HistoryGone, StateDamaged, VersionDamaged
from coordinator.storage.state import StateBatch, StateStore
from coordinator.storage.stream import read_snapshot
from coordinator_sdk import Client
from coordinator_sdk.errors import Compacted, Internal
from coordinator_sdk.protocol.kv import Put
from tests.replica.cores import log_of
from tests.support.cluster import together
from tests.support.member import running
from tests.support.waiting import until

pytestmark = pytest.mark.medium


def row(revision: int, sub: int = 0):
    return revision, sub, 0, b"key/%d" % sub, 2, revision - 1, 0, b"value"


def execute(path: Path, statement: str, rows=((),)) -> None:
    with closing(sqlite3.connect(path)) as database, database:
        database.executemany(statement, rows)


@pytest.mark.parametrize("column", schema.stored_versions.columns.keys())
async def test_every_column_is_verified(tmp_path, column):
    store = await StateStore.open(tmp_path / "state.db")
    try:
        await store.write(StateBatch([row(2), row(9)]))
        changed = "x'00'" if column in ("key", "value") else f"{column} + 1"
        execute(store.path, f"UPDATE versions SET {column} = {changed} WHERE mod_revision = 2")
        with pytest.raises(VersionDamaged):
            await store.fetch_revisions(1, 9, 10)
        with pytest.raises(VersionDamaged):
            _ = [chunk async for chunk in read_snapshot(store)]
        assert await store.fetch_revisions(9, 9, 10) == [row(9)]
    finally:
        await store.close()


@pytest.mark.parametrize("limit", [3, 10])
async def test_a_flipped_revision_does_not_cut_a_revision_short(tmp_path, limit):
    """On a disk, unlike after an UPDATE, the row keeps its place and ends every scan."""
    path, rows = tmp_path / "state.db", [row(2), row(0x1234), row(0x1234, 1), row(0x1234, 2)]
    store = await StateStore.open(path)
    await store.write(StateBatch(rows))
    await store.close()
    image = await asyncio.to_thread(path.read_bytes)
    assert image.count(b"\x12\x34\x02key/2") == 1
    flipped = image.replace(b"\x12\x34\x02key/2", b"\x32\x34\x02key/2")
    await asyncio.to_thread(path.write_bytes, flipped)
    store = await StateStore.open(path)
    try:
        with pytest.raises(VersionDamaged):
            await store.fetch_revisions(1, 0x1234, limit)
    finally:
        await store.close()


@pytest.mark.provokes_failures
@pytest.mark.parametrize("prev_kv", [False, True])
async def test_a_row_that_a_running_member_cannot_find_ends_only_the_watch(tmp_path, prev_kv):
    async with running(tmp_path, domains=apis()) as member, Client(member.url) as client:
        first = (await client.kv.put("price", "1000")).revision
        await client.kv.put("price", "2000")
    async with running(tmp_path, domains=apis()) as member, Client(member.url) as client:
        damage = "UPDATE versions SET mod_revision = 1 WHERE mod_revision = ?"
        await asyncio.to_thread(execute, tmp_path / "state.db", damage, [(first,)])
        watch = client.kv.watch("price", start_revision=first + prev_kv, prev_kv=prev_kv)
        with pytest.raises(Compacted):
            async with watch as events:
                await anext(events)
        await client.kv.put("price", "3000")


async def test_rows_of_an_earlier_release_get_checksums(tmp_path):
    """That also holds after a rollback, for which the schema revision stays the same."""
    path, count = tmp_path / "state.db", checksums.FILL_ROWS + 1
    migrate.upgrade(path)
    for first in (2, 3 + count):
        rows = [row(first, sub) for sub in range(count)]
        rows += [row(first + number) for number in range(1, count)]
        execute(path, insert_sql(schema.versions, replaces=True), rows)
        store = await StateStore.open(path)
        checksums.verify_all(path)
        await store.close()
    assert migrate.schema_revision(path) == "0002"


@pytest.mark.parametrize(
    "damage",
    [
        "ALTER TABLE versions RENAME COLUMN create_revision TO create_revisioo",
        "ALTER TABLE versions DROP COLUMN checksum",
        "INSERT OR REPLACE INTO meta VALUES ('applied_index', x'a178')",
    ],
)
async def test_a_copy_that_a_restore_would_refuse_replaces_no_backup(tmp_path, damage):
    target = tmp_path / "backup.db"
    async with await StateStore.open(tmp_path / "state.db") as store:
        await store.write(StateBatch([row(2)]))
        good = await save_backup(store, target)
        execute(store.path, damage)
        with pytest.raises(StateDamaged):
            await save_backup(store, target)
    assert verify_backup(target) == good


async def damaged_directory(path: Path) -> int:
    """Give a member a price whose first version is damaged; return that revision."""
    async with running(path, domains=apis()) as member, Client(member.url) as client:
        first = (await client.kv.put("price", "1000")).revision
        for price in ("2000", "3000"):
            await client.kv.put("price", price)
    damage = "UPDATE versions SET value = ? WHERE value = ?"
    execute(path / "state.db", damage, [(b"9000", b"1000")])
    return first


@pytest.mark.provokes_failures
async def test_a_member_serves_everything_but_the_damaged_version(tmp_path):
    data, backup = tmp_path / "data", tmp_path / "backup.db"
    first = await damaged_directory(data)
    async with running(data, domains=apis()) as member, Client(member.url) as client:
        with pytest.raises(Internal, match=f"price.*{first}"):
            await client.kv.range("price", revision=first)
        for start, prev_kv in ((first, False), (first + 1, True)):
            with pytest.raises(Compacted):
                async with client.kv.watch("price", start_revision=start, prev_kv=prev_kv) as watch:
                    await anext(watch)
        async with client.kv.watch("price", start_revision=first + 1) as watch:
            assert (await anext(watch)).kv.value == b"2000"
        assert (await client.kv.range("price", revision=first + 1)).kvs[0].value == b"2000"
        with pytest.raises(VersionDamaged):
            await member.node.save_backup(backup)
        assert not await asyncio.to_thread(backup.exists)
        await client.kv.compact(first + 1)
        await member.node.wait_until_swept()
        await member.node.save_backup(backup)


async def test_only_the_newest_state_of_a_salvaged_member_is_restored(tmp_path):
    data, backup = tmp_path / "data", tmp_path / "backup.db"
    first = await damaged_directory(data)
    await salvage_backup(data, backup, DOMAINS)
    with pytest.raises(HistoryGone):
        await restore_directory(str(backup), str(tmp_path / "new"), DOMAINS, Origin(1, 2), first)
    await restore_directory(str(backup), str(tmp_path / "new"), DOMAINS, Origin(1, 2))


@pytest.mark.slow
@pytest.mark.parametrize("are_all_damaged", [False, True])
async def test_a_damaged_leader_lets_another_member_try_once(tmp_path, are_all_damaged):
    async with together(tmp_path, apis(), snapshot_count=100) as cluster:
        name, absent = cluster.leader(), cluster.follower()
        leader, follower = cluster.members[name].node, cluster.members[absent].node
        for price in (b"1000", b"2000"):
            await leader.execute(Put(b"price", price))
        cluster.cut_off(absent)
        while log_of(leader.replica).base_index <= follower.machine.index + 100:
            await asyncio.gather(*(leader.execute(Put(b"key", b"")) for _ in range(100)))
        damage = "UPDATE versions SET value = ? WHERE value = ?"
        damaged = set(cluster.members) - {absent} if are_all_damaged else {name}
        views = [cluster.members[each].node.cluster for each in damaged]
        successors = [record_successors(view.membership) for view in views]
        for each in damaged:
            await cluster.members[each].node._persistence.flush()
            path = tmp_path / each / "state.db"
            await asyncio.to_thread(execute, path, damage, [(b"9000", b"1000")])
        index = leader.machine.index
        cluster.switchboard.heal_all()
        if are_all_damaged:
            await until(lambda: sum(sum(view._sender._failures.values()) for view in views) >= 4)
            assert max(map(len, successors)) <= 1
        else:
            await until(lambda: follower.machine.index >= index, interval=0.01)


def record_successors(membership) -> list[int]:
    """Return a list that receives each member to which this one transfers its leadership."""
    successors, transfer = [], membership.transfer

    def recorded(to, done):
        def answered(answer):
            if isinstance(answer, int):
                successors.append(answer)
            done(answer)

        transfer(to, answered)

    membership.transfer = recorded
    return successors


@pytest.mark.slow
@pytest.mark.provokes_failures
async def test_a_member_with_a_damaged_key_is_rebuilt(tmp_path):
    async with together(tmp_path, apis()) as cluster, Client(cluster.url("a")) as client:
        await client.kv.put("admin", "yes")
        deleted = (await client.kv.delete("admin")).revision
        await client.kv.put("admin", "no")
    damage = "UPDATE versions SET key = ? WHERE mod_revision = ?"
    execute(tmp_path / "a" / "state.db", damage, [(b"admio", deleted)])
    async with together(tmp_path, apis()) as cluster:
        node = cluster.members["a"].node
        await until(lambda: not node.machine.differs_from and node.refusal is None)
        async with Client(cluster.url("a")) as client:
            assert not (await client.kv.range("admin", revision=deleted)).kvs
