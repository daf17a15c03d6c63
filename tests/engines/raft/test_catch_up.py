"""A follower that lags behind its leader."""

from coordinator.wire.raft import MessageType
from coordinator_sdk.protocol.kv import Put
from tests.replica.cores import core_of
from tests.replica.watched import Watched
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


def test_a_member_that_knows_the_leader_does_not_wait_for_an_election():
    """The startup message names the leader from which the member catches up."""

    async def scene(members: VirtualCluster) -> None:
        assert f"{members.leader().member_id:016x}" in members.followers()[0].awaited()

    play(scene)
