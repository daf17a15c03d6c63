"""Membership changes and leadership transfer."""

import pytest

from coordinator.raft import Role
from coordinator.wire.raft import ConfChangeType
from tests.raft.members import (
    ANSWER,
    APPEND,
    POLL,
    TIMEOUT,
    TIMEOUT_NOW,
    VOTE_ANSWER,
    Group,
    Member,
    change,
    change_entry,
    entries,
    kinds,
)

ADD, REMOVE = ConfChangeType.ADD_NODE, ConfChangeType.REMOVE_NODE
ADD_LEARNER = ConfChangeType.ADD_LEARNER_NODE


def commit_change(group, kind, member):
    assert group[1].core.propose_change(change(kind, member))
    group.settle()


def test_a_change_waits_until_the_previous_one_is_applied():
    group = Group()
    leader = group[1]
    leader.is_applying = False
    commit_change(group, ADD_LEARNER, 4)
    assert (leader.core.committed, leader.core.configuration.learners) == (3, ())
    assert (leader.core.awaits_change, leader.core.propose_change(change(ADD, 4))) == (True, 0)
    leader.apply()
    assert leader.core.propose_change(change(ADD, 4)) == 4


def test_a_new_leader_proposes_no_change_before_its_first_entry_is_applied():
    leader = Member(1)
    leader.stand()
    leader.receive(VOTE_ANSWER, 2, 2)
    assert leader.core.propose_change(change(ADD, 4)) == 0
    leader.receive(ANSWER, 2, 2, index=2)
    assert leader.core.propose_change(change(ADD, 4)) == 3


def test_a_restarted_member_applies_all_but_the_last_change_before_it_campaigns():
    """The stored commit index lags, but the second change proves that the first is committed."""
    member = Member(1, stored=[change_entry(1, 2, ADD, 4), change_entry(1, 3, ADD, 5)])
    member.is_applying = False
    member.core.campaign()
    assert member.run() == []
    member.apply()
    assert [each.to for each in member.fire_timer()] == [2, 3, 4]


def test_a_change_that_was_replaced_no_longer_counts():
    member = Member(1, stored=[change_entry(1, 2, ADD, 4)])
    member.receive(APPEND, 2, 2, index=1, log_term=1, entries=[change_entry(2, 2, ADD, 5)])
    assert (member.core.committed, member.log.changes) == (1, [2])


def test_a_removal_commits_what_the_smaller_majority_has():
    group = Group(4)
    group[1].is_applying = False
    commit_change(group, REMOVE, 4)
    group.down = {3, 4}
    index = group.propose()
    assert group[1].core.committed < index
    group[1].apply()
    assert (group[1].core.committed, group[1].core.match_of(4)) == (index, None)


def test_a_new_member_is_contacted_at_once_and_the_others_keep_their_progress():
    group = Group()
    commit_change(group, ADD_LEARNER, 4)
    assert group.to(4, APPEND)
    assert [group[1].core.is_streaming_to(id) for id in (2, 3, 4)] == [True, True, False]


def test_a_new_voter_has_time_to_answer_before_the_leader_steps_down():
    group = Group(1)
    group.tick(3 * TIMEOUT)
    commit_change(group, ADD, 2)
    group.tick(TIMEOUT)
    assert group.leaders == [1]


def test_a_learner_counts_from_its_promotion_on():
    group = Group(1, learners=1)
    assert group[2].core.role is Role.LEARNER
    commit_change(group, ADD, 2)
    assert (group[2].core.role, group[2].core.configuration.learners) == (Role.FOLLOWER, ())
    group.down = {2}
    assert group.propose() > group[1].core.committed


def test_a_learner_with_the_longest_log_learns_of_its_promotion_from_a_poll():
    """The leader applies the promotion, and crashes before it has stored a later entry."""
    promotion = change_entry(2, 2, ADD, 2)
    group = Group(1, learners=1, elects=False)
    group.members[1] = Member(1, (1,), (2,), stored=[promotion], term=2)
    group.members[2] = Member(2, (1,), (2,), stored=[promotion, *entries(3, 2)], term=2)
    group[1].log.commit(2)
    group.tick(3 * TIMEOUT)
    assert group.leaders == [2]


@pytest.mark.parametrize("informed", [(1,), (1, 2), (1, 3)])
def test_two_voters_outlive_their_leader_once_another_member_knows_of_a_promotion(informed):
    group = Group(2, learners=1, elects=False)
    for id in (1, 2, 3):
        group.members[id] = Member(id, (1, 2), (3,), stored=[change_entry(2, 2, ADD, 3)], term=2)
    for id in informed:
        group[id].log.commit(2)
    group.down = {1}
    group.tick(3 * TIMEOUT)
    assert bool(group.leaders) == (informed != (1,))
    group.down = set()
    group.tick(3 * TIMEOUT)
    assert len(group.leaders) == 1
    assert all(group[id].core.configuration.voters == (1, 2, 3) for id in (1, 2, 3))


@pytest.mark.parametrize(
    ("term", "index", "log_term", "committed"), [(4, 3, 2, 3), (4, 3, 1, 1), (5, 3, 2, 1)]
)
def test_a_poll_commits_only_matching_entries_of_the_same_term(term, index, log_term, committed):
    member = Member(1, stored=entries(2, 2, 2, 3), term=3)
    member.receive(POLL, 2, term, index=index, log_term=log_term, commit=3)
    assert member.core.committed == committed


def test_a_member_that_learns_of_its_removal_ends_its_campaign():
    member = Member(1, stored=[change_entry(1, 2, REMOVE, 1), *entries(3, 1)])
    member.core.campaign()
    member.receive(POLL, 2, 2, index=2, log_term=1, commit=2)
    assert (member.core.configuration.voters, member.core.role) == ((2, 3), Role.FOLLOWER)


def test_a_leader_that_applies_its_removal_steps_down_and_is_replaced():
    group = Group()
    commit_change(group, REMOVE, 1)
    assert (group.leaders, group.propose(), group[2].core.configuration.voters) == ([], 0, (2, 3))
    group[1].core.read(b"read")
    group.down = {1}
    group.tick(TIMEOUT)
    assert group.leaders in ([2], [3])
    assert group[1].reads == []


@pytest.mark.parametrize(("removed", "last"), [(2, 1), (1, 2)])
def test_nobody_learns_of_a_removal_before_the_last_voter_has_stored_its_commit(removed, last):
    group = Group(2, learners=1)
    group[last].is_disk_stalled = True
    index = group[1].core.propose_change(change(REMOVE, removed))
    stored_commit = 0
    while stored_commit < index:
        group.tick()
        assert all(member.core.committed < index for member in group.members.values())
        stored_commit = group[last].writes[0].hard_state.commit
        group.settle(group[last].sync())
    assert group.leaders == [last]
    assert {member.core.configuration.voters for member in group.members.values()} == {(last,)}


def test_a_failed_transfer_to_the_last_voter_is_repeated():
    group = Group(2)
    group.loses = lambda message: message.type is TIMEOUT_NOW
    commit_change(group, REMOVE, 1)
    group.tick(2 * TIMEOUT)
    group.loses = lambda message: False
    group.tick(2)
    assert (group.leaders, group[2].core.configuration.voters) == ([2], (2,))


def test_a_write_may_finish_after_the_removal_of_its_leader():
    group = Group()
    leader = group[1]
    leader.is_applying = False
    commit_change(group, REMOVE, 1)
    leader.is_disk_stalled = True
    group.down = {3}
    index = group.propose()
    leader.apply()
    leader.sync()
    assert leader.core.committed < index


def test_a_removed_member_that_does_not_know_it_disturbs_nobody():
    group = Group()
    group.down = {3}
    commit_change(group, REMOVE, 3)
    group.down = set()
    group.tick(3 * TIMEOUT)
    assert POLL in kinds(group.sent)
    assert (group.leaders, group[1].core.term) == ([1], 2)


@pytest.mark.parametrize("asker", [1, 2, 3])
def test_any_member_can_request_a_transfer_which_needs_no_poll(asker):
    group = Group()
    group[asker].core.transfer_leadership(3)
    group.settle()
    assert (group.leaders, group[3].core.term) == ([3], 3)
    assert POLL not in kinds(group.sent)


def test_a_successor_catches_up_first_while_proposals_are_refused():
    group = Group()
    group.down = {3}
    group.propose()
    group[1].core.transfer_leadership(3)
    assert (group.propose(), group.to(3, TIMEOUT_NOW)) == (0, [])
    group.down = set()
    group.tick()
    assert group.leaders == [3]


def test_a_lost_order_to_campaign_is_repeated():
    group = Group()
    group.loses = lambda message: message.type is TIMEOUT_NOW
    group[1].core.transfer_leadership(3)
    group.settle()
    group.loses = lambda message: False
    group.tick()
    assert group.leaders == [3]


def test_a_transfer_ends_after_one_timeout_even_if_it_is_requested_again():
    group = Group()
    group.down = {3}
    for _ in range(TIMEOUT):
        group[1].core.transfer_leadership(3)
        assert group.propose() == 0
        group.tick()
    assert group.propose()


def test_a_transfer_ends_when_the_successor_is_removed():
    group = Group()
    group.down = {3}
    group[1].core.propose_change(change(REMOVE, 3))
    group[1].core.transfer_leadership(3)
    group.settle()
    assert group.propose()


def test_only_a_voter_becomes_the_successor():
    core = Group(learners=1)[1].core
    successors = []
    for member in (4, 9, 2, 4, 3, 1):
        core.transfer_leadership(member)
        successors.append(core.successor)
    assert successors == [0, 0, 2, 2, 3, 0]


def test_requests_without_a_leader_are_dropped():
    member = Member(1)
    member.core.transfer_leadership(2)
    member.core.read(b"read")
    assert (member.run(), member.reads) == ([], [])
