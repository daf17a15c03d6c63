"""Many simultaneous expiries finish soon, although only a few are in flight at a time.

Measured in virtual time, in the leader's heartbeats.
"""

from __future__ import annotations

import asyncio

import pytest

from coordinator.domains.topics import model
from coordinator.replica.expiry.deadlines import WORK_MAX
from coordinator.replica.replica import Replica
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.support.virtual import VirtualCluster, play

pytestmark = pytest.mark.medium

BEATS_MAX = 4
"""Ten times as much is to be done as fits between two beats, if nobody looks in between."""


@pytest.fixture
def beats(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Count the beats since somebody has cleared this list."""
    counted: list[int] = []
    tick = Replica.tick

    def counting(self: Replica, *, is_beat: bool = True) -> None:
        if is_beat:
            counted.append(self.now_ms)
        tick(self, is_beat=is_beat)

    monkeypatch.setattr(Replica, "tick", counting)
    return counted


def test_leases_that_expire_together_are_revoked_soon(beats: list[int]):
    """A leader with leases to expire also checks its clocks between heartbeats."""

    async def scene(members: VirtualCluster) -> None:
        leader = members.leader()
        leases = leader.machine.keyspace.leases.by_id
        granting = [leader.execute(LeaseGrant(5000, each)) for each in range(1, 10 * WORK_MAX)]
        await asyncio.gather(*granting)
        await members.until(lambda: len(leases) < 9 * WORK_MAX)
        beats.clear()
        await members.until(lambda: not leases)
        assert len(beats) <= BEATS_MAX

    play(scene, size=1)


def test_retention_deletes_many_slices_per_heartbeat(beats: list[int]):
    """Messages above a lowered limit are deleted slice by slice, many slices between two
    heartbeats."""

    async def scene(members: VirtualCluster) -> None:
        leader = members.leader()
        space = leader.machine.keyspace.stores[SYSTEM]
        first, end = model.messages("default", "news")

        def kept() -> int:
            return sum(first <= key < end for key in space.live)

        await leader.execute(TopicCreate("default", "news", Retention(0, 0, 0)))
        asking = [leader.execute(TopicPublish("default", "news", b"")) for _ in range(2500)]
        await asyncio.gather(*asking)
        beats.clear()
        await leader.execute(TopicCreate("default", "news", Retention(0, 1, 0)))
        await members.until(lambda: kept() == 1)
        assert len(beats) <= BEATS_MAX

    play(scene, size=1)
