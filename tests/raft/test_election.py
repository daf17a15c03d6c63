"""When members campaign, and that their campaigns end with a leader."""

import random

import pytest

from coordinator.raft import Role
from coordinator.raft.election import (
    BACKOFF_MAX,
    DISK_ALLOWANCE,
    DISK_ALLOWANCE_TIMEOUTS_MAX,
    FIRST_DELAY_MS,
    RETRY_DELAY_MS,
)
from tests.raft.members import (
    APPEND,
    HEARTBEAT,
    POLL,
    POLL_ANSWER,
    SNAPSHOT,
    TIMEOUT,
    TIMEOUT_NOW,
    VOTE,
    VOTE_ANSWER,
    Group,
    Member,
    entries,
    kinds,
    snapshot,
)


def report_death(group, dead):
    group.down.add(dead)
    for member in group.members.values():
        member.core.report_death(dead)
    group.settle()


def test_a_dead_leader_is_replaced_without_a_tick():
    group = Group()
    report_death(group, 1)
    assert FIRST_DELAY_MS[0] <= group[2].timer_ms <= FIRST_DELAY_MS[1]
    assert group[2].timer_ms != group[3].timer_ms
    group.settle(group[2].fire_timer())
    assert group[2].core.is_leader
    assert group[3].fire_timer() == []


def test_a_second_dead_leader_is_replaced_too():
    group = Group(5)
    report_death(group, 1)
    group.settle(group[2].fire_timer())
    report_death(group, 2)
    group.settle(group[3].fire_timer())
    assert group[3].core.is_leader


def test_only_the_first_report_about_the_leader_has_an_effect():
    group = Group()
    for id, dead in ((1, 1), (1, 2), (2, 3)):
        group[id].core.report_death(dead)
        assert (group[id].run(), group[id].timer_ms, group[id].core.lead) == ([], None, 1)
    group[2].core.report_death(1)
    group[2].run()
    group[2].timer_ms = None
    group[2].core.report_death(1)
    assert (group[2].run(), group[2].timer_ms) == ([], None)


def test_a_false_report_of_death_costs_only_a_poll():
    group = Group()
    group[2].core.report_death(1)
    group[2].run()
    group.settle(group[2].fire_timer())
    group.settle(group[1].tick())
    assert group[2].fire_timer() == []
    assert {(each.core.lead, each.core.term) for each in group.members.values()} == {(1, 2)}


def test_a_silent_leader_is_abandoned_after_exactly_one_timeout():
    follower = Group()[2]
    follower.tick(TIMEOUT - 1)
    follower.receive(HEARTBEAT, 1, 2)
    follower.tick(TIMEOUT - 1)
    assert (follower.core.lead, follower.timer_ms) == (1, None)
    follower.tick()
    assert follower.core.lead == 0
    assert follower.timer_ms <= FIRST_DELAY_MS[1]


def test_an_unanswered_poll_is_retried_with_backoff():
    member = Member(1)
    member.tick(TIMEOUT)
    for multiple in (1, 2, 4, BACKOFF_MAX, BACKOFF_MAX):
        assert kinds(member.fire_timer()) == [POLL, POLL]
        member.tick(3)
        assert RETRY_DELAY_MS[0] <= member.timer_ms / multiple <= RETRY_DELAY_MS[1]
    assert member.core.term == 1


@pytest.mark.parametrize(
    ("rival", "index", "gives_way"), [(3, 2, True), (1, 2, False), (1, 3, True), (3, 1, False)]
)
def test_of_two_polls_the_longer_log_or_else_the_higher_id_continues(rival, index, gives_way):
    member = Member(2, stored=entries(2, 1))
    member.core.campaign()
    member.receive(POLL, rival, 2, log_term=1, index=index)
    member.receive(POLL_ANSWER, rival, 2)
    assert member.core.role is (Role.FOLLOWER if gives_way else Role.CANDIDATE)


def test_a_rival_that_polls_forever_delays_a_member_only_once():
    member = Member(2)
    for _ in range(TIMEOUT):
        member.receive(POLL, 3, 2, log_term=1, index=1)
        member.tick()
    member.fire_timer()
    member.receive(POLL, 3, 2, log_term=1, index=1)
    assert member.core.role is Role.PRE_CANDIDATE


def test_a_candidate_polls_early_only_after_a_refusal():
    candidate = Member(1)
    candidate.stand()
    assert candidate.tick(TIMEOUT - 2) + candidate.fire_timer() == []
    candidate.receive(VOTE_ANSWER, 2, 2, reject=True)
    assert RETRY_DELAY_MS[0] <= candidate.timer_ms <= RETRY_DELAY_MS[1]
    assert [(each.type, each.term) for each in candidate.fire_timer()] == [(POLL, 3)] * 2


@pytest.mark.parametrize("is_refused", [False, True])
def test_a_candidate_gives_up_for_a_rival_only_after_a_refusal(is_refused):
    candidate = Member(1)
    candidate.stand()
    if is_refused:
        candidate.receive(VOTE_ANSWER, 2, 2, reject=True)
    candidate.receive(POLL, 2, 3, log_term=1, index=1)
    candidate.receive(VOTE_ANSWER, 3, 2)
    assert candidate.core.is_leader != is_refused


def test_a_vote_counts_however_late_it_comes():
    candidate = Member(1)
    candidate.stand()
    candidate.tick(5 * TIMEOUT)
    assert kinds(candidate.fire_timer()) == [POLL, POLL]
    candidate.receive(VOTE_ANSWER, 2, 2)
    assert (candidate.core.is_leader, candidate.core.term) == (True, 2)


def test_a_member_that_stores_its_vote_takes_part_in_no_other_election():
    voter = Member(1)
    voter.is_disk_stalled = True
    voter.receive(VOTE, 2, 2, log_term=1, index=1)
    assert voter.tick(50 * TIMEOUT) + voter.receive(POLL, 3, 3, log_term=1, index=1) == []
    assert kinds(voter.sync()) == [VOTE_ANSWER]
    voter.tick(DISK_ALLOWANCE_TIMEOUTS_MAX * TIMEOUT + TIMEOUT - 1)
    assert voter.timer_ms is None
    voter.tick()
    assert voter.timer_ms is not None


def test_a_refused_candidate_waits_for_voters_whose_disks_are_as_slow_as_its_own():
    candidate = Member(1)
    candidate.is_disk_stalled = True
    candidate.stand()
    candidate.tick(20)
    candidate.sync()
    candidate.timer_ms = None
    candidate.receive(VOTE_ANSWER, 2, 2, reject=True)
    candidate.tick(DISK_ALLOWANCE * 20 - 1)
    assert candidate.timer_ms is None
    candidate.tick()
    assert kinds(candidate.fire_timer()) == [POLL, POLL]


@pytest.mark.medium
@pytest.mark.parametrize("is_steady", [True, False])
@pytest.mark.parametrize(("voters", "dead"), [(3, 1), (3, 0), (5, 2), (5, 1), (5, 0)])
def test_elections_finish_although_syncs_take_several_timeouts(voters, dead, is_steady):
    """Each disk or each sync has a speed of its own. A leader that does not die resigns."""
    for seed in range(10):
        draw = random.Random(seed)
        group = Group(voters, seed=seed)
        living = {id: draw.randint(5, 50) for id in range(dead + 1, voters + 1)}
        ticks_left = dict(living)
        for id in living:
            group[id].is_disk_stalled = True
        group[1].core.resign()
        group.down = set(range(1, dead + 1))
        for member in group.members.values():
            member.core.report_death(1)
        while not any(group[id].core.committed > 2 for id in living):
            group.tick()
            for id, sync_ticks in living.items():
                ticks_left[id] -= bool(group[id].writes)
                if not ticks_left[id]:
                    ticks_left[id] = sync_ticks if is_steady else draw.randint(11, 40)
                    group.settle(group[id].sync())
                assert group[id].core.term <= 2 + 3, f"seed {seed} needs more than three terms"


def forbidden():
    member = Member(1)
    member.core.allow_campaigns(is_allowed=False)
    return member


def with_a_hung_disk():
    member = Member(1, term=2)
    member.is_disk_stalled = True
    member.receive(APPEND, 2, 2, log_term=1, index=1, entries=entries(2, 2))
    return member


def installing_a_snapshot():
    member = Member(1, term=2)
    member.is_disk_stalled = True
    member.receive(SNAPSHOT, 2, 2, snapshot=snapshot(9, 2))
    return member


@pytest.mark.parametrize(
    "build",
    [
        lambda: Member(4, learners=(4,)),
        lambda: Member(4),
        lambda: Member(4, voters=()),
        forbidden,
        with_a_hung_disk,
        installing_a_snapshot,
    ],
)
def test_a_member_that_could_not_lead_does_not_campaign(build):
    member = build()
    term = member.core.term
    sent = member.tick(TIMEOUT) + member.fire_timer() + member.receive(TIMEOUT_NOW, 2, term)
    assert (sent, member.core.term, member.core.lead) == ([], term, 0)


def test_forbidding_campaigns_ends_one_but_not_voting():
    member = Member(1)
    member.stand()
    member.core.allow_campaigns(is_allowed=False)
    member.receive(VOTE_ANSWER, 2, 2)
    assert not member.core.is_leader
    [answer] = member.receive(VOTE, 2, 3, log_term=1, index=1)
    assert not answer.reject
    member.core.allow_campaigns(is_allowed=True)
    member.tick(TIMEOUT)
    assert kinds(member.fire_timer()) == [POLL, POLL]


def test_resigning_ends_leadership_in_the_same_term_and_nothing_else():
    group = Group()
    for id in (2, 1):
        group[id].core.resign()
    assert [(each.core.lead, each.core.term) for each in (group[1], group[2])] == [(0, 2), (1, 2)]


def test_equal_inputs_give_equal_outputs():
    def history():
        group = Group(5, seed=3)
        group.down = {1}
        group.tick(2 * TIMEOUT)
        return group.sent

    assert history() == history()
