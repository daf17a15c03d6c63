"""The status feed of all members, which dashboards watch."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk.protocol.cluster import (
    ClusterSample,
    ClusterWatch,
    LeaderMove,
    LeaderMoveResult,
)
from coordinator_sdk.protocol.codec import JSON, MSGPACK
from coordinator_sdk.protocol.kv import Put, PutResult
from tests.support.cluster import together
from tests.support.member import running
from tests.support.raw_clients import Socket

pytestmark = pytest.mark.medium


async def sample(socket: Socket, *, leads: bool = True) -> ClusterSample:
    """Wait for a sample in which every member that is reached has told how it stands."""
    while True:
        found: ClusterSample = await socket.stream_item(ClusterSample)
        answer = [one for one in found.members if one.status is not None]
        if bool(found.leader) == leads and len(answer) == len(found.members):
            return found


async def test_a_follower_reports_the_status_of_all_members(tmp_path: Path) -> None:
    """A watcher at any member gets the role, log and requests of every member, and the leader."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        member = cluster.members[cluster.follower()]
        async with member.web_socket() as socket:
            await socket.call(Put(b"a", b"1"), PutResult)
            await socket.call(ClusterWatch())
            found = await sample(socket)
            assert found.member == member.node.member_id
            leader = cluster.members[cluster.leader()].node.member_id
            assert found.leader == leader
            for one in found.members:
                assert one.status is not None
                assert one.status.role == ("leader" if one.member.member == leader else "follower")
                assert one.status.index >= one.status.commit_index >= one.status.applied_index > 0
                assert one.heard_ms >= 0
                assert bool(one.round_trip_us) == (one.member.member != found.member)
            assert [one.status.writes for one in found.members if one.status] == [
                int(one.member.member == found.member) for one in found.members
            ]


async def test_a_leader_change_is_in_the_next_sample(tmp_path: Path) -> None:
    """When leadership moves, the next sample says so, with the new term."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        member = cluster.members[cluster.follower()]
        async with member.web_socket() as socket, member.web_socket() as other:
            await socket.call(ClusterWatch())
            before = await sample(socket)
            await other.call(LeaderMove(member.node.member_id), LeaderMoveResult)
            while (now := await socket.stream_item(ClusterSample)).leader in (0, before.leader):
                pass
            assert now.term > before.term
            assert now.leader != before.leader


async def test_watchers_share_one_sample(tmp_path: Path) -> None:
    """Watchers get the same sample in either codec, and sampling creates no revision."""
    async with running(tmp_path) as member, asyncio.timeout(30):
        revision = member.node.revision
        async with member.web_socket(JSON) as one, member.web_socket(MSGPACK) as other:
            for socket in (one, other):
                await socket.call(ClusterWatch())
                await socket.stream_item(ClusterSample)
            first, second = await sample(one), await sample(other)
            while first.time_ms != second.time_ms:  # one of them may have begun a sample earlier
                if first.time_ms < second.time_ms:
                    first = await sample(one)
                else:
                    second = await sample(other)
            assert first == second
        assert member.node.revision == revision
