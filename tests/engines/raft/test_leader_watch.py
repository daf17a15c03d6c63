"""A member that is cut off from the cluster sends its clients away, neither late nor too soon."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from coordinator.engines.raft.leader_watch import LeaderWatch
from coordinator.node.faults.serving import Cause
from coordinator.wire.raft import Message, MessageType
from tests.node.replicas import Replicas
from tests.replica.cores import core_of

TIMEOUT_MS = 1000


class Watched:
    """The leader watch of one member, with the moments at which it sent its clients away."""

    def __init__(self, id: int, voters: int = 3) -> None:
        self.group = Replicas(voters)
        self.core = core_of(self.group.by_id[id])
        self.heard: dict[int, int] = {}
        self.polled: dict[int, int] = {}
        self.is_linked = True
        self.now_ms = self.slept_ms = 0
        self.leader_watch = LeaderWatch(
            self.core,
            self.heard,
            self.polled,
            is_linked=lambda member: self.is_linked,
            timeout_ms=TIMEOUT_MS,
            boottime_ns=lambda: 1_000_000 * (self.now_ms + self.slept_ms),
        )
        self.lost_at_ms: list[int] = []
        self.leader_watch.on_lost.append(lambda: self.lost_at_ms.append(self.now_ms))

    def pass_ms(self, span_ms: int, *heard: int) -> None:
        """Let time pass, with something from ``heard`` before each tick."""
        for _ in range(0, span_ms, 100):
            self.now_ms += 100
            self.heard.update(dict.fromkeys(heard, self.now_ms))
            self.leader_watch.tick(self.now_ms)


def test_a_leader_without_quorum_is_leaderless_after_one_timeout():
    """It sends its clients away once, while it still leads, and recovers when a peer is back."""
    alone = Watched(1)
    alone.pass_ms(3000, 2)
    assert not alone.lost_at_ms
    alone.pass_ms(1000)
    assert not alone.lost_at_ms
    alone.pass_ms(3000)
    assert len(alone.lost_at_ms) == 1
    assert 4000 < alone.lost_at_ms[0] <= 4000 + 200
    assert alone.core.is_leader
    assert alone.leader_watch.is_leaderless
    alone.pass_ms(100, 3)
    assert not alone.leader_watch.is_leaderless


def test_stepping_down_does_not_restart_the_leaderless_timer():
    """A leader that steps down because no peer answers gets no extra time before it counts as
    leaderless."""
    alone = Watched(1)
    alone.pass_ms(1000, 2, 3)
    alone.pass_ms(800)
    alone.core.resign()
    alone.pass_ms(400)
    assert len(alone.lost_at_ms) == 1
    assert alone.leader_watch.is_leaderless


def test_a_paused_leader_reads_peer_messages_before_giving_up():
    """The first tick after a pause proves nothing, because the peers' messages are read after
    it."""
    paused = Watched(1)
    paused.pass_ms(1000, 2)
    paused.now_ms += 60_000
    paused.pass_ms(100)
    paused.pass_ms(1000, 2)
    assert not paused.lost_at_ms


@pytest.mark.parametrize(("answer_ms", "is_lost"), [(400, False), (700, True)])
def test_a_pause_of_the_whole_cluster_sends_no_client_away(answer_ms: int, is_lost: bool):
    """The followers resume too, so they answer only the heartbeats that follow the pause."""
    paused = Watched(1)
    paused.pass_ms(1000, 2)
    paused.now_ms += 4000
    paused.pass_ms(answer_ms)
    paused.pass_ms(1000, 2)
    assert bool(paused.lost_at_ms) == is_lost


def test_a_single_member_is_never_leaderless():
    """A cluster of one always has a quorum."""
    alone = Watched(1, voters=1)
    alone.pass_ms(10_000)
    assert not alone.lost_at_ms


@pytest.mark.parametrize(
    ("poller", "ahead", "is_lost"), [(1, 1, True), (1, 0, False), (3, 1, False)]
)
def test_a_follower_is_leaderless_once_its_own_leader_polls(poller: int, ahead: int, is_lost: bool):
    """The poll by which the leader was elected does not count, and neither does another's."""
    follower = Watched(2)
    follower.pass_ms(1000, 1)
    follower.core.report_death(1)
    follower.polled[poller] = follower.core.term + ahead
    follower.pass_ms(100, poller)
    assert follower.leader_watch.is_leaderless == is_lost
    assert (follower.leader_watch.leaderless_ms >= 2 * TIMEOUT_MS) == is_lost


def test_a_follower_is_leaderless_two_timeouts_after_last_contact():
    """Clients are sent away two timeouts after the leader's last message, regardless of when the
    follower forgot the leader."""
    follower = Watched(2)
    follower.pass_ms(1000, 1)
    follower.pass_ms(1500)
    follower.core.report_death(1)
    follower.pass_ms(500)
    assert not follower.lost_at_ms
    assert not follower.leader_watch.is_leaderless
    follower.pass_ms(200)
    assert len(follower.lost_at_ms) == 1
    assert follower.leader_watch.is_leaderless


def test_a_dead_leader_counts_as_silent_when_the_clients_are_sent_away():
    """Its last frame arrives after the last tick at which it led."""
    follower = Watched(2)
    follower.pass_ms(1000, 1)
    follower.heard[1] = follower.now_ms + 100
    follower.is_linked = False
    follower.core.report_death(1)
    while not follower.lost_at_ms:
        follower.pass_ms(100, 3)
    assert follower.leader_watch.error.details["silent"] == [f"{1:016x}"]


@pytest.mark.parametrize("gap_ms", [900, 1900])
def test_a_timely_election_sends_no_client_away(gap_ms: int):
    """No client is sent away if a leader is found within two timeouts."""
    follower = Watched(2)
    follower.pass_ms(1000, 1)
    follower.core.report_death(1)
    follower.pass_ms(gap_ms)
    follower.core.receive(Message(MessageType.MSG_HEARTBEAT, 2, 3, follower.core.term + 1))
    follower.pass_ms(1000, 3)
    assert not follower.lost_at_ms


def test_a_follower_that_cannot_send_does_not_serve():
    """It attracts no clients from the start, and releases its own only if the fault lasts."""
    follower = Watched(2)
    serving = follower.leader_watch
    follower.pass_ms(1000, 1)
    follower.is_linked = False
    follower.pass_ms(1900, 1)
    assert (serving.is_serving, serving.cause) == (False, None)
    follower.pass_ms(10_000, 1)
    assert serving.cause is Cause.NO_LINK
    assert len(follower.lost_at_ms) == 1
    follower.is_linked = True
    assert serving.is_serving


def test_leaderless_time_includes_system_sleep():
    """A leaderless member reports the age of its state, system sleep included, and notifies when it
    finds a leader."""
    follower = Watched(2)
    ended: list[int] = []
    follower.leader_watch.on_found.append(lambda: ended.append(follower.now_ms))
    follower.pass_ms(1000, 1)
    assert follower.leader_watch.leaderless_ms == 0
    follower.core.report_death(1)
    follower.pass_ms(5000)
    assert follower.leader_watch.leaderless_ms == 5000
    follower.slept_ms = 3_600_000
    follower.pass_ms(100)
    assert follower.leader_watch.leaderless_ms == 3_605_100
    assert not ended
    follower.core.receive(Message(MessageType.MSG_HEARTBEAT, 2, 3, follower.core.term + 1))
    follower.pass_ms(100, 3)
    assert follower.leader_watch.leaderless_ms == 0
    assert ended == [follower.now_ms]


def test_a_new_member_counts_no_voters_and_does_not_speak_for_the_cluster():
    core = Mock(is_leader=False, lead=0, term=0, configuration=Mock(voters=[]))
    watch = LeaderWatch(core, {}, {}, is_linked=bool, timeout_ms=TIMEOUT_MS, boottime_ns=int)
    watch.tick(0)
    watch.tick(3 * TIMEOUT_MS)
    assert watch.is_leaderless
    assert "0 of 0" not in watch.reason
    assert "the cluster" not in watch.reason
