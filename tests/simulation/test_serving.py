"""Complete members in virtual time stop serving for the right cause, and then serve again."""

import asyncio
from unittest.mock import patch

import pytest

from coordinator.engines.raft.cluster_view import RaftClusterView
from coordinator.node.faults.serving import Cause
from coordinator.node.faults.stall import STATE_WRITE_MS_MAX
from coordinator.storage import write_behind
from coordinator.storage.state import StateBatch
from coordinator.wire.raft import Message, MessageType, Snapshot, SnapshotMetadata, encode_message
from tests.replica.cores import core_of
from tests.simulation.liveness.run import LivenessRun
from tests.simulation.liveness.scenario import Scenario

pytestmark = pytest.mark.medium


class HungDatabase(LivenessRun):
    """The leader's state database hangs, and its backlog fills up later."""

    async def _play(self) -> None:
        (host,) = await self._start()
        node = host.node
        assert node is not None
        causes: list[tuple[Cause | None, bool, bool]] = []
        serving = node.serving
        serving.on_lost.append(
            lambda: causes.append((serving.cause, node.is_ready(), serving.refuses_renewals))
        )
        queue, repaired = node._persistence._write_behind, asyncio.Event()
        write = queue._store.write

        async def hang(batch: StateBatch) -> None:
            await repaired.wait()
            await write(batch)

        seconds = STATE_WRITE_MS_MAX / 1000 + 2
        with patch.object(queue._store, "write", hang):
            await self._watch(seconds)
            assert node.state_write_pending_ms > STATE_WRITE_MS_MAX
            assert causes == []
            self.load.failover_ends = self.loop.now + seconds
            with patch.object(write_behind, "PENDING_BYTES", 1):
                await self._watch(seconds + 2)
        assert causes == [(Cause.STATE_DATABASE, False, False)]
        repaired.set()
        await self._watch(1)
        assert node.is_ready()


class HungAtElection(LivenessRun):
    """A follower's disk hangs on a new term, and it misses the new leader's first entry.

    It acknowledges nothing in that term, so it is never told of a commit.
    """

    async def _play(self) -> None:
        with patch.object(self.load, "start"), patch.object(self, "_start_passive_clients"):
            (host,) = await self._start()
        successor = next(one.node for one in self._majority if not one.is_leading)
        assert host.node is not None
        assert successor is not None
        host.disk.stalled_until = self.loop.now + 5
        with patch.object(core_of(host.node.replica), "receive"):
            successor.cluster.transfer(0, lambda answer: None)
            await self._watch(0.2)
        await self._watch(3)
        assert host.node.cluster.behind == 0
        assert host.node.serving.cause is Cause.LOG_DISK
        assert host.node.log_write_pending_ms > 2000
        assert not host.node.is_ready()
        await self._watch(5)
        assert host.node.is_ready()


class AbandonedSnapshot(LivenessRun):
    """A snapshot is announced to a follower of an idle cluster, and never arrives."""

    async def _play(self) -> None:
        with patch.object(self.load, "start"), patch.object(self, "_start_passive_clients"):
            (host,) = await self._start()
        node = host.node
        assert node is not None
        assert isinstance(node.cluster, RaftClusterView)
        leader, machine = node.cluster.leader, node.machine
        for ahead, cause in ((0, None), (100, Cause.NOT_APPLYING)):
            metadata = SnapshotMetadata(machine.conf_state, machine.index + ahead, machine.term)
            snapshot = Snapshot(b"", metadata)
            head = Message(MessageType.MSG_SNAP, node.member_id, leader, snapshot=snapshot)
            node.cluster._receiver.open(leader, encode_message(head))
            await self._watch(3)
            assert node.serving.cause is cause


def test_only_a_snapshot_that_is_needed_keeps_a_member_from_serving():
    """A member that has caught up from the log does not wait for the snapshot."""
    assert AbandonedSnapshot(1, Scenario()).play().violations == []


@pytest.mark.parametrize("is_shared", [False, True], ids=["raft", "shared log"])
def test_a_hung_state_database_counts_once_it_blocks_writes(is_shared: bool):
    """The member then releases its clients, and writes at the other members complete."""
    assert HungDatabase(1, Scenario(hits_leader=True), is_shared=is_shared).play().violations == []


def test_a_disk_that_hangs_during_an_election_is_detected():
    """The member stops serving although it knows of nothing to apply."""
    assert HungAtElection(1, Scenario()).play().violations == []


@pytest.mark.parametrize("hits_leader", [False, True], ids=["follower", "leader"])
def test_clients_and_leadership_leave_a_hung_disk(hits_leader: bool):
    """A waiter gets its lock, and a watcher its events."""
    scenario = Scenario(
        round_trip=0.08, fault="stalled disk", seconds=0, hits_leader=hits_leader, heals=False
    )
    result = LivenessRun(1, scenario).play()
    assert result.violations == []
    assert result.counts["moved clients"] == result.counts["awaited grants"] == 1
    assert result.counts["terms"] == hits_leader


def test_clients_leave_a_replica_that_can_call_its_log_but_not_follow_it():
    """Answers to its calls are no proof that it serves."""
    scenario = Scenario(fault="partial partition", seconds=0, heals=False)
    result = LivenessRun(1, scenario, is_shared=True).play()
    assert result.violations == []
    assert result.counts["moved clients"] == 1


def test_slow_disks_everywhere_move_nobody():
    """The leader stays, and every member keeps its clients."""
    result = LivenessRun(1, Scenario(fault="slow disks", seconds=30, heals=False)).play()
    assert result.violations == []
    assert result.counts["awaited grants"] == 1
