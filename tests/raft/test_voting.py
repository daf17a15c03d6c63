"""Who gets a vote, who wins, and what a message of another term does."""

import pytest

from coordinator.raft import Role
from coordinator.wire.raft import TRANSFER_CONTEXT
from tests.raft.members import (
    ANSWER,
    APPEND,
    HEARTBEAT,
    HEARTBEAT_ANSWER,
    POLL,
    POLL_ANSWER,
    SNAPSHOT,
    TIMEOUT,
    VOTE,
    VOTE_ANSWER,
    Group,
    Member,
    entries,
    kinds,
    snapshot,
)


def is_granted(member, kind, sender, term, *, log_term=1, index=1, **fields):
    [answer] = member.receive(kind, sender, term, log_term=log_term, index=index, **fields)
    return not answer.reject


def test_a_term_has_one_vote_which_may_be_repeated():
    voter = Member(1)
    assert [is_granted(voter, VOTE, sender, 2) for sender in (2, 3, 2)] == [True, False, True]
    assert is_granted(voter, VOTE, 3, 3)


def test_a_stored_vote_binds_a_restarted_member():
    voter = Member(1, term=2, vote=2)
    assert voter.core.role is Role.FOLLOWER
    assert not is_granted(voter, VOTE, 3, 2)


@pytest.mark.parametrize("kind", [POLL, VOTE])
@pytest.mark.parametrize(
    ("log_term", "index", "expected"), [(2, 9, False), (3, 2, False), (3, 3, True), (4, 2, True)]
)
def test_logs_are_compared_by_last_term_and_then_by_length(kind, log_term, index, expected):
    voter = Member(1, stored=entries(2, 2, 3), term=4)
    assert is_granted(voter, kind, 2, 5, log_term=log_term, index=index) == expected


def test_requests_describe_the_end_of_the_log_and_go_to_voters_only():
    requests = Member(1, learners=(4,), stored=entries(2, 2, 3), term=3).stand()
    assert [(each.type, each.to, each.term, each.log_term, each.index) for each in requests] == [
        (VOTE, 2, 4, 3, 3),
        (VOTE, 3, 4, 3, 3),
    ]


def test_only_distinct_voters_count_toward_a_majority():
    candidate = Member(1, voters=(1, 2, 3, 4, 5), learners=(6,))
    candidate.stand()
    for sender in (2, 2, 6, 77):
        candidate.receive(VOTE_ANSWER, sender, 2)
    candidate.receive(VOTE_ANSWER, 4, 2, reject=True)
    assert not candidate.core.is_leader
    candidate.receive(VOTE_ANSWER, 3, 2)
    assert candidate.core.is_leader


def test_a_late_pre_vote_is_no_vote():
    candidate = Member(1)
    candidate.stand()
    candidate.receive(POLL_ANSWER, 3, 2)
    assert (candidate.core.role, candidate.core.term) == (Role.CANDIDATE, 2)


def test_pre_votes_go_to_everybody_and_are_not_stored():
    voter = Member(1, term=2, vote=3)
    voter.is_disk_stalled = True
    assert [is_granted(voter, POLL, sender, 3) for sender in (2, 3)] == [True, True]
    assert (voter.core.term, voter.core.vote, voter.core.lead) == (2, 3, 0)
    assert not voter.writes


def test_a_learner_votes_because_it_may_have_been_promoted():
    assert is_granted(Member(4, learners=(4,)), VOTE, 2, 2)


@pytest.mark.parametrize("id", [1, 2])
@pytest.mark.parametrize("kind", [POLL, VOTE])
def test_a_working_leader_is_protected_unless_it_hands_over(id, kind):
    member = Group()[id]
    assert member.receive(kind, 3, 3, log_term=2, index=2) == []
    assert (member.core.term, member.core.lead) == (2, 1)
    assert is_granted(member, VOTE, 3, 3, log_term=2, index=2, context=TRANSFER_CONTEXT)


@pytest.mark.parametrize("role", [Role.PRE_CANDIDATE, Role.CANDIDATE, Role.LEADER])
def test_a_higher_term_ends_every_role(role):
    member = Group()[1] if role is Role.LEADER else Member(1)
    if role is Role.CANDIDATE:
        member.stand()
    elif role is Role.PRE_CANDIDATE:
        member.core.campaign()
    assert member.core.role is role
    member.receive(ANSWER, 2, 7)
    assert (member.core.role, member.core.term, member.core.vote) == (Role.FOLLOWER, 7, 0)


@pytest.mark.parametrize("kind", [APPEND, HEARTBEAT, SNAPSHOT])
def test_a_candidate_follows_the_leader_of_its_term(kind):
    candidate = Member(1)
    candidate.stand()
    candidate.receive(kind, 2, 2, log_term=1, index=1, snapshot=snapshot(5, 2))
    candidate.receive(VOTE_ANSWER, 3, 2)
    assert (candidate.core.role, candidate.core.lead) == (Role.FOLLOWER, 2)


@pytest.mark.parametrize("kind", [APPEND, HEARTBEAT, SNAPSHOT, VOTE])
def test_a_message_of_a_lower_term_changes_nothing(kind):
    member = Member(1, stored=entries(2, 2), term=5)
    fields = {
        "entries": entries(3, 4),
        "commit": 2,
        "snapshot": snapshot(9, 4),
        "context": b"round",
    }
    answers = member.receive(kind, 2, 4, log_term=2, index=2, **fields)
    core = member.core
    assert (core.term, core.vote, core.lead, core.committed, member.terms) == (5, 0, 0, 1, [2])
    told = [(HEARTBEAT_ANSWER, 5, b"")] if kind in (APPEND, HEARTBEAT) else []
    assert [(each.type, each.term, each.context) for each in answers] == told


def test_a_member_whose_term_is_ahead_rejoins():
    group = Group()
    group.members[3] = Member(3, term=9)
    group.tick(2 * TIMEOUT)
    [leader] = group.leaders
    assert group[3].core.lead == leader
    assert group[3].terms == group[leader].terms


def test_the_best_log_wins_although_its_term_is_behind():
    group = Group(elects=False)
    group.members[1] = Member(1, stored=entries(2, 2), term=2)
    group.members[2] = Member(2, term=6)
    group.down = {3}
    group.tick(3 * TIMEOUT)
    assert group.leaders == [1]


@pytest.mark.parametrize("cut", ["both ways", "inbound"])
def test_a_cut_off_member_never_disturbs_the_leader(cut):
    group = Group()
    group.loses = lambda each: each.to == 3 or (cut == "both ways" and each.from_ == 3)
    group.tick(5 * TIMEOUT)
    assert POLL in kinds(group.sent)
    group.loses = lambda message: False
    group.tick()
    assert {(each.core.lead, each.core.term) for each in group.members.values()} == {(1, 2)}


def test_a_leader_without_a_majority_of_voters_steps_down():
    group = Group(learners=1)
    group.down = {2}
    group.tick(3 * TIMEOUT)
    group.down = {2, 3}
    group.tick(TIMEOUT)
    assert group.leaders == [1]
    group.tick(TIMEOUT)
    assert (group.leaders, group[1].core.term) == ([], 2)
