"""Members compare their states continuously; a diverged member is identified, serves no requests,
and is rebuilt from the others, whatever happens meanwhile."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest

from coordinator.engines.raft.cluster_view import RaftClusterView
from coordinator.node.peers.outbox import Outbox
from coordinator.wire.peer import ChainAt
from coordinator_sdk.errors import Unavailable
from coordinator_sdk.protocol.cluster import MemberAdd, MemberRemove
from coordinator_sdk.protocol.kv import Put, Watch
from tests.node.faults.divergence import compared, healed, spoil, write
from tests.simulation.administration import member_of
from tests.support.virtual import LIMIT_SECONDS, VirtualCluster, play

pytestmark = pytest.mark.medium


def test_equal_members_write_nothing_to_compare_states():
    """Members with equal states confirm that without growing an idle cluster's log."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        last = members.leader().replica.status.last_index
        rounds = members.cluster.loop.now + 60
        await members.until(lambda: members.cluster.loop.now > rounds)
        assert members.leader().replica.status.last_index == last
        assert all(not node.cluster.comparison.differing for node in map(members.node, range(3)))

    play(scene)


@pytest.mark.parametrize("leads", [False, True])
def test_a_diverged_member_is_rebuilt(leads: bool):
    """A value altered in the memory of a follower or leader is detected at the entry that touches
    it: the others report that entry and continue, and the member serves no requests until it has
    their state."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        wrong = members.leader() if leads else members.followers()[0]
        spoil(wrong)
        first = await write(members) + 1
        await members.until(lambda: wrong.refusal is not None)
        await members.until(lambda: f"since entry {first}:" in str(wrong.refusal))
        assert not wrong.is_ready()
        with pytest.raises(Unavailable, match="differs"):
            await wrong.execute(Put(b"a", b"b"))
        answers: list[object] = []
        wrong.read(answers.append, serializable=True)
        assert answers == [wrong.refusal]
        await members.until(lambda: members.leader() is not wrong)
        await members.until(lambda: members.leader().machine.alarms)
        assert [*members.leader().machine.alarms] == [(wrong.member_id, "CORRUPT")]
        assert members.leader().cluster.comparison.diverged_at(wrong.member_id) == first
        await write(members)
        await healed(members, wrong)
        seen: list[object] = []
        wrong.hub.watch_local(Watch(b"key1"), lambda _, events: seen.extend(events))
        await write(members)
        await members.until(lambda: seen)

    play(scene)


@pytest.mark.parametrize("delay", [1.0, 1.25, 1.5, 1.75])
def test_a_quick_rebuild_still_raises_the_alarm(delay: float):
    """The rebuild can begin and end between two of the leader's periodic alarm checks."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        await asyncio.sleep(delay)  # Virtual time.
        spoil(members.followers()[0])
        await write(members)
        await members.until(lambda: members.leader().machine.alarms)

    play(scene)


def test_a_diverged_member_serves_nothing_after_a_restart():
    """A diverged member that stops or loses power before its rebuild still serves no requests after
    it restarts."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        wrong = members.followers()[0]
        host = next(host for host in members.hosts if host.node is wrong)
        spoil(wrong)
        await write(members)
        await members.until(lambda: wrong.refusal is not None)
        await host.stop()
        members.cluster.switchboard.cut(host.name, members.leader().name)
        host.boot()
        await members.until(lambda: members.cluster.nodes[-1].refusal is not None)
        assert not host.is_serving
        members.cluster.switchboard.heal_all()
        await members.until(lambda: host.is_serving)
        assert host.node is not None
        await healed(members, host.node)

    play(scene)


def test_damaged_rows_are_rebuilt():
    """A row altered on the disk of a stopped member is detected at startup, and the member is
    rebuilt before any client reads the row."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        host = next(host for host in members.hosts if not host.is_leading)
        await host.stop()
        rows = host.disk.database.rows.versions
        host.disk.database.corrupt(max(place for place, row in rows.items() if row[3] == b"key1"))
        host.boot()
        await members.until(lambda: host.is_serving)
        assert host.node is not None
        await healed(members, host.node)

    play(scene)


def test_a_damaged_member_is_rebuilt_after_another_voter_was_removed():
    """Its state still lists four voters, of which only two can confirm the right state."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        host, leaving, _ = [host for host in members.hosts if not host.is_leading]
        assert leaving.node is not None
        removal = MemberRemove(leaving.node.member_id)
        leaving.is_leaving = True
        await host.stop()
        await members.leader().execute(removal)
        await members.until(lambda: leaving.has_ended)
        rows = host.disk.database.rows.versions
        host.disk.database.corrupt(max(place for place, row in rows.items() if row[3] == b"key1"))
        host.boot()
        await members.until(lambda: host.is_serving)
        assert host.node is not None
        assert host.node.machine.chain == members.leader().machine.chain

    play(scene, size=4)


@pytest.mark.parametrize("size", [3, 5])
def test_a_damaged_member_can_be_replaced_after_too_many_voters_were_removed(size: int, caplog):
    """Only half of the other voters in its state remain, and cannot confirm the right state."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        host, *others = [host for host in members.hosts if not host.is_leading]
        leaving = others[: size // 2]

        async def remove(member) -> None:
            member.is_leaving = True
            await members.leader().execute(MemberRemove(member_of(member)))
            member.kill()
            member.is_removed = True

        await host.stop()
        for member in leaving:
            member.kill()
        rows = host.disk.database.rows.versions
        host.disk.database.corrupt(max(place for place, row in rows.items() if row[3] == b"key1"))
        host.boot()
        await members.until(lambda: members.cluster.leader)
        await write(members)
        for member in leaving:
            await remove(member)
        await asyncio.sleep(LIMIT_SECONDS)  # The time is virtual.
        assert not host.is_serving
        assert any(record.name == "coordinator.node.rebuild" for record in caplog.records)
        await write(members)

        await remove(host)
        new = members.cluster.add_host()
        urls = list(new.config.initial_advertise_peer_urls)
        await members.leader().execute(MemberAdd(urls, new.name, member=member_of(new)))
        new.is_removed = False
        new.boot()
        await members.until(lambda: new.is_serving)
        await healed(members, new.node)

    play(scene, size=size)


def test_two_equally_diverged_members_of_five_are_rebuilt():
    """Two members of five with the same wrong state are both rebuilt from the other three."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        both = members.followers()[:2]
        for node in both:
            spoil(node)
        await write(members)
        await members.until(lambda: all(node.refusal is not None for node in both))
        for node in both:
            await healed(members, node)

    play(scene, size=5)


def test_a_tie_stops_writes_until_the_operator_removes_a_member():
    """When two members, or the last two of three, diverge, neither can know which is right: writes
    fail with the reason until the operator removes one."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        leader = members.leader()
        third = next(host for host in members.hosts if not host.is_leading)
        await third.stop()
        wrong = members.followers()[0]
        spoil(wrong)
        first = await write(members) + 1
        ties = [node.cluster.comparison for node in (leader, wrong)]
        await members.until(lambda: all(each.tie and each.tie.is_exact for each in ties))
        assert [each.tie and each.tie.first for each in ties] == [first, first]
        assert leader.refusal is None
        with pytest.raises(Unavailable, match=f"since entry {first}, and none has a majority"):
            await leader.execute(Put(b"a", b"b"))
        third.boot()
        await members.until(lambda: leader.cluster.comparison.tie is None)
        await healed(members, wrong)

    play(scene)


def test_a_tie_of_two_ends_with_the_removal_of_one():
    """Members can still be removed during a tie, and the remainder then has a majority."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        leader = members.leader()
        gone = members.followers()[0]
        for host in members.hosts:
            host.is_leaving = host.node is not leader
        await leader.execute(MemberRemove(gone.member_id))
        wrong = next(node for node in members.followers() if node is not gone)
        spoil(wrong)
        await write(members)
        await members.until(lambda: leader.cluster.comparison.tie)
        await leader.execute(MemberRemove(wrong.member_id))
        await members.until(lambda: leader.cluster.comparison.tie is None)
        await leader.execute(Put(b"a", b"b"))

    play(scene)


def test_a_diverged_member_is_rebuilt_after_all_members_restart():
    """A member that diverged at an index which no other member remembers is rebuilt from the state
    that the others agree on now."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        wrong = members.followers()[0]
        host = next(host for host in members.hosts if host.node is wrong)
        spoil(wrong)
        await write(members)
        await members.until(lambda: wrong.refusal is not None)
        await host.stop()
        await write(members, 50)
        for other in members.hosts:
            if other is not host:
                await other.stop()
        for each in members.hosts:
            each.boot()
        await members.until(lambda: all(each.is_serving for each in members.hosts))
        assert host.node is not None
        await healed(members, host.node)

    play(scene)


def test_a_member_known_to_be_diverged_causes_no_tie():
    """A diverged member still votes while it waits for its rebuild, so the last healthy member
    keeps writing when the third is down."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        await compared(members)
        wrong = members.followers()[0]
        spoil(wrong)
        await write(members)
        await members.until(lambda: wrong.refusal is not None)
        assert isinstance(wrong.cluster, RaftClusterView)
        wrong.cluster._rebuild._due_ms = 1 << 60  # It does not ask for another state.
        await members.until(lambda: members.leader().cluster.comparison.wrong)
        leader = members.leader()
        third = next(host for host in members.hosts if host.node not in (leader, wrong))
        third.crash()
        for _ in range(10):
            await write(members)
            await asyncio.sleep(1)
        assert leader.cluster.comparison.tie is None
        assert members.leader() is leader

    play(scene)


def test_only_a_request_for_a_chain_is_answered():
    """A reply causes no message, even if this member has not sent its own chain for that entry."""

    async def scene(members: VirtualCluster) -> None:
        await write(members)
        node, other = members.leader(), members.followers()[0]
        await node.execute(Put(b"a", b"b"))
        for asks, answers in ((False, 0), (True, 2)):
            report = ChainAt(node.machine.index, node.machine.chain, asks)
            with patch.object(Outbox, "send_chain") as send_chain:
                node.cluster.comparison.take(other.member_id, report)
            assert send_chain.call_count == answers

    play(scene)
