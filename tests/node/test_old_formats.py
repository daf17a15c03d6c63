"""No client's command is proposed below `LOWEST`."""

import asyncio

import pytest

from coordinator.replica.effects import Proposal
from coordinator.state.machine import formats
from coordinator.wire.command import FORMAT, LOWEST
from coordinator_sdk.errors import Unavailable
from coordinator_sdk.protocol.kv import Put
from tests.support.virtual import VirtualCluster, play


def test_a_new_cluster_serves_only_in_the_newest_format(monkeypatch):
    async def start(members: VirtualCluster, format: int) -> None:
        for host in members.hosts:
            host.boot()

    async def scene(members: VirtualCluster) -> None:
        await members.until(lambda: any(host.is_serving for host in members.hosts))
        assert {host.node.machine.format for host in members.hosts if host.is_serving} == {FORMAT}
        await members.leader().execute(Put(b"key", b"value"))
        await members.until(lambda: all(host.is_serving for host in members.hosts))
        await members.until(lambda: len({members.node(n).machine.chain for n in range(3)}) == 1)

    monkeypatch.setattr(VirtualCluster, "start", start)
    play(scene)


def test_a_leader_in_an_old_format_proposes_no_write(monkeypatch):
    """It refuses its own clients, and a command that another member forwards waits."""

    async def scene(members: VirtualCluster) -> None:
        leader, follower = members.leader(), members.followers()[0]
        revision, outcomes = leader.revision, []
        with monkeypatch.context() as patch:
            patch.setattr(formats, "may_raise", lambda machine: False)
            patch.setattr(leader.machine, "format", LOWEST - 1)
            assert not leader.is_ready()
            with pytest.raises(Unavailable):
                await leader.execute(Put(b"own", b""))
            follower.cluster.propose(Proposal(Put(b"forwarded", b""), outcomes.append))
            await asyncio.sleep(0.5)  # In virtual time.
            assert (leader.revision, outcomes) == (revision, [])
        await members.until(lambda: outcomes)
        assert (outcomes[0].error, leader.revision) == (None, revision + 1)

    play(scene)
