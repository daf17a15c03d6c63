"""Whole replicas that start on a log that is read-only, was copied, or has lost batches."""

import copy

import pytest

from coordinator.engines.shared.core.timelines import can_raise
from coordinator.node.cluster_view import LogUnusable
from tests.engines.shared.replicas import CuttableLog, get, put, replica
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.support.waiting import until

pytestmark = pytest.mark.medium


def dump(system):
    copied = MemorySystem()
    copied.batches, copied.end = copy.copy(system.batches), system.end
    copied.timeline = system.timeline
    return copied


async def lose_a_write(path, system):
    """Return a copy of the log without the directory's last write, and that write's revision."""
    async with replica(path, MemoryLog(system)) as node:
        await put(node, b"key", b"kept")
        behind = dump(system)
        await put(node, b"key", b"lost")
        return behind, node.revision


@pytest.mark.parametrize("has_grown", [False, True])
async def test_a_state_ahead_of_a_new_timeline_is_set_aside(tmp_path, caplog, has_grown):
    system, lost = await lose_a_write(tmp_path / "a", MemorySystem())
    system.timeline += 1
    if has_grown:
        async with replica(tmp_path / "b", MemoryLog(system)) as other:
            for _ in range(10):
                await put(other, b"other", b"")
    kept = tmp_path / "a" / "before-failover"
    kept.mkdir()
    (kept / "state.db").write_text("an older copy")
    async with replica(tmp_path / "a", MemoryLog(system)) as node:
        await put(node, b"other", b"")
        assert await get(node, b"key") == b"kept"
        assert node.revision > lost
    assert b"lost" in (kept / "state.db").read_bytes()
    assert "has lost commits" in caplog.text


async def test_the_first_read_after_a_failover_waits_for_the_revision_jump(tmp_path):
    """Greetings and subscriptions follow a read, and only the jump reveals what was lost."""
    system = MemorySystem()
    async with replica(tmp_path, MemoryLog(system)) as node:
        for failovers in range(1, 4):
            await put(node, b"key", b"kept")
            await until(lambda: can_raise(node.machine), interval=0.01)
            system.timeline += 1
            assert await get(node, b"key") == b"kept"
            assert len(node.keyspace.log.gaps) == 1 + failovers  # One is the cluster's start.


async def test_a_state_ahead_of_the_same_timeline_stops_the_replica(tmp_path):
    system, _ = await lose_a_write(tmp_path, MemorySystem())
    with pytest.raises(LogUnusable, match="rolled back"):
        async with replica(tmp_path, CuttableLog(system)):
            pass
    assert not (tmp_path / "before-failover").exists()


async def test_a_new_replica_serves_reads_while_the_log_accepts_no_writes(tmp_path):
    system, _ = await lose_a_write(tmp_path / "a", MemorySystem())
    system.is_full = True
    async with replica(tmp_path / "b", MemoryLog(system), name="b") as node:
        assert await get(node, b"key") == b"kept"
        assert node.is_ready()
        assert [member.name for member in node.members()] == ["b"]
        system.is_full = False
        await until(lambda: node.member_id in node.machine.members, interval=0.01)


async def test_a_copy_of_the_log_does_not_advertise_the_original(tmp_path):
    system = MemorySystem()
    async with (
        replica(tmp_path / "a", MemoryLog(system)) as production,
        replica(tmp_path / "b", MemoryLog(dump(system))) as staging,
    ):
        assert production.member_id in staging.machine.members
        assert [member.member for member in staging.members()] == [staging.member_id]
        assert staging.client_urls(others_only=True) == []


async def test_a_status_is_sent_only_when_it_changes(tmp_path):
    system = MemorySystem()
    async with (
        replica(tmp_path / "a", MemoryLog(system)) as one,
        replica(tmp_path / "b", MemoryLog(system)) as two,
    ):
        views, status = (one.cluster, two.cluster), two.status()
        two.cluster.statuses.status = lambda: status
        await until(lambda: all(view.reachable_members() for view in views), interval=0.01)

        async def refresh():
            for node in (one, two, one, two, one):  # A write follows the messages before it.
                node.cluster.refresh_statuses()
                await put(node, b"key", b"")
            return one.cluster.statuses.received[two.member_id]

        first = await refresh()
        assert await refresh() is first
        status.writes = 5
        assert (await refresh()).status.writes == 5
