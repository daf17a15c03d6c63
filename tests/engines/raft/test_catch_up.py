"""A follower that lags behind its leader."""

import pytest

from coordinator.storage.errors import StorageError
from coordinator.wire.raft import MessageType
from coordinator_sdk.protocol.cluster import MemberAdd
from coordinator_sdk.protocol.kv import Put
from tests.replica.cores import core_of
from tests.replica.watched import Watched
from tests.simulation.administration import member_of
from tests.simulation.disk import DelayedLog
from tests.support.virtual import VirtualCluster, play


def test_an_unanswered_probe_is_repeated_without_its_entries():
    """A slow follower gets no further copies of the entries, and a lost probe is still repaired."""
    group = Watched()
    group.loses = lambda message: message.type == MessageType.MSG_APP and message.to == 2
    group.seen.clear()
    group.execute(Put(b"a", b"1"))
    core_of(group.leader).report_unreachable(2)
    group.tick(5)
    counts = [len(each.entries) for each in group.seen if group.loses(each)]
    assert counts == [1, 0] + [0] * 5, "the entry and its commit, then one probe in each tick"
    group.loses = lambda message: False
    group.tick()
    assert group.by_id[2].machine.index == group.leader.machine.index


def test_a_snapshot_is_not_installed_if_its_log_record_fails(monkeypatch: pytest.MonkeyPatch):
    """The member stops without acknowledging the snapshot, and catches up after a restart."""
    submit = DelayedLog.submit

    async def scene(members: VirtualCluster) -> None:
        leader, host = members.leader(), members.cluster.add_host()
        await leader.execute(MemberAdd(list(host.config.listen_peer_urls), member=member_of(host)))
        host.is_removed = False

        def fail_the_record(log, batch, callback, **options) -> None:
            if batch.install is not None:
                host.disk.fail_sync()
            submit(log, batch, callback, **options)

        with monkeypatch.context() as patch:
            patch.setattr(DelayedLog, "submit", fail_the_record)
            host.boot()
            joiner = members.cluster.nodes[-1]
            await members.until(lambda: host.has_ended)
        assert isinstance(joiner.failure, StorageError)
        assert joiner.machine.index == 0
        assert core_of(joiner.replica).applicable == 0
        assert core_of(leader.replica).match_of(member_of(host)) == 0
        host.crash()
        host.boot()
        await members.until(lambda: host.is_serving)

    play(scene)


def test_a_member_that_knows_the_leader_does_not_wait_for_an_election():
    """The startup message names the leader from which the member catches up."""

    async def scene(members: VirtualCluster) -> None:
        assert f"{members.leader().member_id:016x}" in members.followers()[0].awaited()

    play(scene)
