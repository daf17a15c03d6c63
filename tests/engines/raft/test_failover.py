"""Fast failover: triggered by evidence that the leader died, and harmless if that evidence is
wrong."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from coordinator.engines.raft.failover import (
    BACKOFF_MAX,
    FIRST_DELAY_MS,
    RETRY_DELAY_MS,
    Failover,
)
from coordinator.raft import StateType
from coordinator.wire.raft import Message, MessageType
from tests.node.replicas import Replicas
from tests.replica.raw import raw_of


class Timers:
    """Calls what is due when a test says so.

    Attributes:
        due: What waits, as (seconds, callback).
        turns: How often a turn was asked for.
    """

    def __init__(self) -> None:
        self.due: list[tuple[float, Callable[[], None]]] = []
        self.turns = 0

    def call_later(self, delay: float, callback: Callable[[], None]) -> None:
        self.due.append((delay, callback))

    def schedule(self) -> None:
        self.turns += 1

    def run(self) -> float:
        """Call the next; give its delay in milliseconds."""
        delay, callback = self.due.pop(0)
        callback()
        return delay * 1000


def failing(voters: int = 3, seed: int = 0) -> tuple[Replicas, Timers, Failover]:
    """Give a group, and the failover of member 2 with its timers."""
    group, timers = Replicas(voters), Timers()
    failover = Failover(
        raw_of(group.by_id[2]),
        random.Random(seed),
        call_later=timers.call_later,
        schedule=timers.schedule,
    )
    return group, timers, failover


def test_a_dead_leader_is_replaced_without_waiting():
    """When both followers have evidence of the leader's death, a new leader is elected before any
    tick."""
    group, timers, failover = failing()
    group.down = {1}
    raw_of(group.by_id[3]).forget_leader()
    failover.process_died(1)
    assert group.by_id[2].standing.lead == 0
    assert FIRST_DELAY_MS[0] <= timers.run() <= FIRST_DELAY_MS[1]
    group.settle()
    assert group.by_id[2].is_leader
    timers.run()
    assert timers.due == []


def test_the_death_of_a_follower_changes_nothing():
    """Only the leader's death triggers a failover, and a leader ignores the deaths of others."""
    group, timers, failover = failing()
    failover.process_died(3)
    assert (group.by_id[2].standing.lead, timers.due) == (1, [])
    leading = Failover(
        raw_of(group.leader),
        random.Random(0),
        call_later=timers.call_later,
        schedule=timers.schedule,
    )
    leading.process_died(1)
    leading.process_died(2)
    assert (group.leader.standing.id, timers.due) == (1, [])


def test_a_false_death_hint_does_not_depose_the_leader():
    """A live leader stays: the other members protect it, and its next heartbeat ends the
    attempt."""
    group, timers, failover = failing()
    term = group.leader.standing.term
    failover.process_died(1)
    timers.run()
    group.settle()
    assert group.leader.standing.id == 1
    group.tick(2)
    assert group.by_id[2].standing.lead == 1
    timers.run()
    assert timers.due == []
    assert group.leader.standing.term == term


def test_an_unanswered_pre_vote_is_retried_with_backoff():
    """The delay between campaigns doubles up to a limit."""
    group, timers, failover = failing()
    group.down = {1, 3}
    failover.process_died(1)
    timers.run()
    for backoff in (1, 2, 4, BACKOFF_MAX, BACKOFF_MAX):
        group.settle()
        failover.tick()
        assert len(timers.due) == 1
        assert RETRY_DELAY_MS[0] <= timers.run() / backoff <= RETRY_DELAY_MS[1]
    assert group.by_id[2].standing.term == 2, "pre-votes raise no term"


def test_repeated_death_hints_start_one_campaign():
    """Several hints of the same death cause one attempt at a time."""
    _, timers, failover = failing()
    for _ in range(5):
        failover.process_died(1)
    assert len(timers.due) == 1


def test_a_second_dead_leader_is_replaced_too():
    """A leader that dies before the previous attempt has ended is replaced as well."""
    group, timers, failover = failing(5)
    group.down = {1}
    failover.process_died(1)
    for member in (4, 5):
        raw_of(group.by_id[member]).forget_leader()
    raw_of(group.by_id[3]).forget_leader()
    raw_of(group.by_id[3]).campaign()
    group.settle()
    assert group.by_id[2].standing.lead == 3
    group.down = {1, 3}
    failover.process_died(3)
    for member in (4, 5):
        raw_of(group.by_id[member]).forget_leader()
    timers.run()  # The timer for the first leader does nothing any more.
    assert len(timers.due) == 1
    timers.run()
    group.settle()
    assert group.by_id[2].is_leader


@pytest.mark.parametrize("seed", range(3))
def test_followers_draw_different_delays(seed: int):
    """Two followers draw random delays, so that they do not campaign at the same time."""
    _, first, failover = failing(seed=seed)
    _, second, other = failing(seed=seed + 100)
    failover.process_died(1)
    other.process_died(1)
    assert first.due[0][0] != second.due[0][0]


def test_a_stopped_member_does_not_campaign():
    """Once the node has stopped, a pending failover does nothing."""
    group, timers, failover = failing()
    failover.process_died(1)
    failover.is_stopped = True
    turns = timers.turns
    timers.run()
    assert (timers.due, timers.turns) == ([], turns)
    assert not raw_of(group.by_id[2]).has_ready() or group.by_id[2].standing.term == 2


def pre_vote_of(group: Replicas, member: int, *, ahead: int = 0) -> Message:
    """Return a request to member 2, from a member whose log is longer by some entries."""
    raft = raw_of(group.by_id[2]).raft
    index = raft.log.last_index + ahead
    return Message(
        MessageType.MSG_PRE_VOTE, 2, member, raft.term + 1, log_term=raft.log.last_term, index=index
    )


@pytest.mark.parametrize(
    ("rival", "ahead", "withdraws"), [(3, 0, True), (1, 0, False), (1, 1, True), (3, -1, False)]
)
def test_one_of_two_pre_candidates_withdraws(rival: int, ahead: int, withdraws: bool):
    """The longer log has precedence, and then the higher id."""
    group, timers, failover = failing()
    failover.process_died(1)
    timers.run()
    failover.on_pre_vote(pre_vote_of(group, rival, ahead=ahead))
    timers.run()
    assert (raw_of(group.by_id[2]).raft.state == StateType.FOLLOWER) == withdraws


def test_a_member_withdraws_only_once_for_a_rival():
    """A rival that asks forever, because it receives nothing, cannot prevent an election."""
    group, _, failover = failing()
    raw = raw_of(group.by_id[2])
    for expected in (StateType.FOLLOWER, StateType.PRE_CANDIDATE):
        raw.campaign()
        failover.on_pre_vote(pre_vote_of(group, 3))
        assert raw.raft.state == expected


def test_a_candidate_waits_for_votes_unless_the_vote_is_split():
    """Slow votes do not restart an election, but a rejection causes an early retry."""
    group, timers, failover = failing()
    group.down = {1, 3}
    raw = raw_of(group.by_id[2])
    failover.process_died(1)
    timers.run()
    group.settle()
    raw.step(Message(MessageType.MSG_PRE_VOTE_RESP, 2, 3, raw.term + 1))
    group.settle()
    timers.run()
    failover.tick()
    assert raw.raft.state == StateType.CANDIDATE
    assert not timers.due
    raw.step(Message(MessageType.MSG_VOTE_RESP, 2, 3, raw.term, reject=True))
    failover.tick()
    group.down = {1}
    raw_of(group.by_id[3]).forget_leader()
    timers.run()
    group.settle()
    assert group.by_id[2].is_leader


def test_a_silent_leader_is_replaced_after_one_timeout():
    """A follower that hears nothing for one election timeout campaigns at once, not after up to
    two."""
    group, timers, failover = failing()
    group.down = {1}
    raw = raw_of(group.by_id[2])
    for tick in range(raw.raft.election_timeout):
        assert not timers.due, tick
        for follower in (2, 3):
            raw_of(group.by_id[follower]).tick()
        failover.tick()
    assert raw.lead == 0
    assert timers.run() <= FIRST_DELAY_MS[1]
    group.settle()
    assert group.by_id[2].is_leader


def test_a_leaders_quorum_check_starts_no_election():
    """The timeout of a leader's own quorum check starts no election."""
    group, timers, _ = failing()
    leading = Failover(
        raw_of(group.leader),
        random.Random(0),
        call_later=timers.call_later,
        schedule=timers.schedule,
    )
    raw_of(group.leader).raft.election_elapsed = raw_of(group.leader).raft.election_timeout
    leading.tick()
    assert (group.leader.standing.id, timers.due) == (1, [])
