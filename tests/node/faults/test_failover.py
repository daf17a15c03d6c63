"""The quick way to a new leader: taken on evidence of death, and harmless if it was wrong."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from coordinator.node.faults.failover import (
    FIRST_DELAY_MS,
    RETRY_DELAY_MS,
    SPLIT_VOTE_TRIES_MAX,
    TRIES_MAX,
    Failover,
)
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
    """With evidence on both sides a new leader is elected though no tick has passed."""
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
    """Only the leader's death counts, and a leader does not care about others."""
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


def test_a_wrong_hint_costs_nothing():
    """A leader that lives stays: the others protect it, and its next heartbeat ends the attempt."""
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


def test_it_tries_again_for_a_while():
    """A candidate that nobody elects tries again, in its own rhythm, and stops in the end."""
    group, timers, failover = failing()
    group.down = {1, 3}
    failover.process_died(1)
    delays = []
    while timers.due:
        delays.append(timers.run())
        group.settle()
    assert len(delays) == TRIES_MAX
    assert all(RETRY_DELAY_MS[0] <= delay <= RETRY_DELAY_MS[1] for delay in delays[1:])
    assert timers.turns == 1 + TRIES_MAX
    assert group.by_id[2].standing.term == 2, "pre-votes raise no term"


def test_hints_do_not_add_up():
    """Several hints of one death make one attempt at a time."""
    _, timers, failover = failing()
    for _ in range(5):
        failover.process_died(1)
    assert len(timers.due) == 1


def test_two_deaths_in_a_row():
    """A leader that dies while the last attempt has not ended is replaced as well."""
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
    assert len(timers.due) == 1
    timers.run()
    group.settle()
    assert group.by_id[2].is_leader


@pytest.mark.parametrize("seed", range(3))
def test_followers_draw_different_delays(seed: int):
    """Two followers draw their delays, so that they do not stand at the same time."""
    _, first, failover = failing(seed=seed)
    _, second, other = failing(seed=seed + 100)
    failover.process_died(1)
    other.process_died(1)
    assert first.due[0][0] != second.due[0][0]


def test_a_stopped_member_does_not_stand():
    """After the node has stopped, nothing is done any more."""
    group, timers, failover = failing()
    failover.process_died(1)
    failover.is_stopped = True
    turns = timers.turns
    timers.run()
    assert (timers.due, timers.turns) == ([], turns)
    assert not raw_of(group.by_id[2]).has_ready() or group.by_id[2].standing.term == 2


def test_a_candidate_whom_nobody_elected_tries_again_soon():
    """After a split vote a candidate does not wait for a whole timeout, but tries a few times, and
    then rests until the next."""
    group, timers, failover = failing()
    group.down = {1, 3}
    raw = raw_of(group.by_id[2])
    raw.forget_leader()
    failover.tick(0, 1000)
    assert not timers.due
    raw.campaign()
    group.settle()
    for now_ms in (100, 200):
        failover.tick(now_ms, 1000)
    for _ in range(SPLIT_VOTE_TRIES_MAX):
        assert RETRY_DELAY_MS[0] <= timers.run() <= RETRY_DELAY_MS[1]
        failover.tick(300, 1000)
    assert not timers.due
    failover.tick(1100, 1000)
    group.down = {1}
    raw_of(group.by_id[3]).forget_leader()
    timers.run()
    group.settle()
    assert group.by_id[2].is_leader


def test_a_silent_leader_is_replaced_after_one_timeout():
    """A follower that hears nothing for an election timeout stands at once, not after up to two."""
    group, timers, failover = failing()
    group.down = {1}
    raw = raw_of(group.by_id[2])
    for tick in range(raw.raft.election_timeout):
        assert not timers.due, tick
        for follower in (2, 3):
            raw_of(group.by_id[follower]).tick()
        failover.tick(100 * (tick + 1), 1000)
    assert raw.lead == 0
    assert timers.run() <= FIRST_DELAY_MS[1]
    group.settle()
    assert group.by_id[2].is_leader


def test_a_leader_is_not_silent_to_itself():
    """The timeout of a leader's own quorum check starts no election."""
    group, timers, _ = failing()
    leading = Failover(
        raw_of(group.leader),
        random.Random(0),
        call_later=timers.call_later,
        schedule=timers.schedule,
    )
    raw_of(group.leader).raft.election_elapsed = raw_of(group.leader).raft.election_timeout
    leading.tick(1000, 1000)
    assert (group.leader.standing.id, timers.due) == (1, [])
