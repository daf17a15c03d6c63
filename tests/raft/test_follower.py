"""What a follower stores, commits and acknowledges."""

import pytest

from coordinator.raft import LogInconsistent
from tests.raft.members import (
    ANSWER,
    APPEND,
    HEARTBEAT,
    HEARTBEAT_ANSWER,
    SNAPSHOT,
    Member,
    entries,
    kinds,
    snapshot,
)


def follower(*terms):
    """Return a member in term 5 whose entries, from index 2 on, have these terms."""
    return Member(2, stored=entries(2, *terms), term=5)


def append(member, after, after_term, *terms, commit=0):
    fields = {"index": after, "log_term": after_term, "commit": commit}
    return member.receive(APPEND, 1, 5, entries=entries(after + 1, *terms), **fields)


def acknowledged(messages):
    assert all(each.type is ANSWER and not each.reject for each in messages)
    return [each.index for each in messages]


@pytest.mark.parametrize(
    ("after", "after_term", "hint"),
    [(9, 5, (5, 4)), (5, 5, (5, 4)), (5, 3, (3, 2)), (3, 1, (1, 1))],
)
def test_entries_without_their_predecessor_are_rejected_with_a_hint(after, after_term, hint):
    member = follower(2, 2, 4, 4)
    [answer] = append(member, after, after_term, 5, commit=9)
    assert (answer.reject, answer.index) == (True, after)
    assert (answer.reject_hint, answer.log_term) == hint
    assert (member.terms, member.core.committed) == ([2, 2, 4, 4], 1)


def test_only_a_conflict_removes_entries():
    member = follower(2, 2, 4, 4)
    append(member, 1, 1)
    append(member, 1, 1, 2)
    assert member.terms == [2, 2, 4, 4]
    append(member, 1, 1, 2, 5)
    assert member.terms == [2, 5]


def test_unverified_entries_are_neither_committed_nor_acknowledged():
    member = follower(2, 2, 4, 4)
    assert acknowledged(append(member, 2, 2, 2, commit=9)) == [3]
    assert member.core.committed == 3


def test_a_late_append_lowers_nothing():
    member = follower()
    append(member, 1, 1, 5, 5, 5, commit=3)
    assert acknowledged(append(member, 1, 1, 5, commit=1)) == [4]
    assert (member.core.committed, [each.index for each in member.applied]) == (3, [2, 3])


def test_new_entries_behind_committed_ones_are_stored():
    member = follower()
    append(member, 1, 1, 5, 5, commit=3)
    member.log.trim(3)
    assert acknowledged(append(member, 1, 1, 5, 5, 5)) == [4]
    assert (member.log.base_index, member.terms) == (3, [5])


def test_a_commit_notice_is_answered_only_if_it_is_repeated_or_follows_a_rejection():
    member = follower()
    append(member, 1, 1, 5, 5)
    assert append(member, 3, 5, commit=2) == []
    assert acknowledged(append(member, 3, 5, commit=2)) == [3]
    append(member, 7, 5, 5)
    assert acknowledged(append(member, 3, 5, commit=3)) == [3]


def test_a_heartbeat_is_answered_at_once_even_while_the_disk_hangs():
    member = follower()
    member.is_disk_stalled = True
    [answer] = member.receive(HEARTBEAT, 1, 6, context=b"round")
    assert (answer.type, answer.term, answer.context) == (HEARTBEAT_ANSWER, 6, b"round")


def test_a_commit_beyond_the_log_stops_the_member():
    with pytest.raises(LogInconsistent, match="lost entries"):
        follower(2).receive(HEARTBEAT, 1, 5, commit=3)


def test_entries_with_a_gap_stop_the_member():
    with pytest.raises(LogInconsistent, match="cannot follow"):
        follower().receive(APPEND, 1, 5, index=1, log_term=1, entries=entries(3, 5))


def test_a_snapshot_replaces_a_conflicting_log_and_the_configuration():
    member = follower(2, 2, 4, 4)
    answers = member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(4, 3, voters=(1, 2, 7)))
    assert acknowledged(answers) == [4]
    assert (member.terms, member.core.last_index, member.core.committed) == ([], 4, 4)
    assert (member.core.configuration.voters, member.applied) == ((1, 2, 7), [])


def test_a_snapshot_that_the_log_contains_only_commits():
    member = follower(2, 2, 4, 4)
    assert acknowledged(member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(4, 4))) == [4]
    assert acknowledged(member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(2, 2))) == [4]
    assert (member.terms, len(member.applied)) == ([2, 2, 4, 4], 3)


def test_a_snapshot_from_a_deposed_leader_is_ignored():
    member = follower()
    assert member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(9, 6)) == []
    assert member.core.last_index == 1


def test_nothing_is_acknowledged_or_applied_until_a_snapshot_is_durable():
    member = follower(2)
    member.is_disk_stalled = True
    assert member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(9, 5)) == []
    assert append(member, 9, 5, 5, commit=10) + append(member, 2, 2) == []
    assert (member.applied, member.terms) == ([], [5])
    assert acknowledged(member.sync()) == [9]
    assert acknowledged(member.sync()) == [10]
    assert [each.index for each in member.applied] == [10]


def test_a_snapshot_that_outlasts_its_term_is_completed():
    member = follower()
    member.is_disk_stalled = True
    member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(9, 5))
    member.receive(APPEND, 3, 6, index=9, log_term=5, entries=entries(10, 6), commit=10)
    assert member.sync() == []
    [answer] = member.sync()
    assert (kinds([answer]), answer.to, answer.index) == ([ANSWER], 3, 10)
    assert [each.index for each in member.applied] == [10]


def test_a_change_from_before_a_snapshot_does_not_undo_its_configuration():
    member = follower()
    former = member.core.configuration
    member.receive(SNAPSHOT, 1, 5, snapshot=snapshot(9, 5, voters=(1, 2, 7)))
    member.core.configure(former, 5)
    assert member.core.configuration.voters == (1, 2, 7)
