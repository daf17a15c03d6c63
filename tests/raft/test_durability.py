"""Nothing that a crash could undo is promised, counted or applied."""

import pytest

from coordinator.raft import Log, LogInconsistent
from coordinator.wire.raft import ConfChangeType
from tests.raft.members import (
    ANSWER,
    APPEND,
    HEARTBEAT,
    VOTE,
    VOTE_ANSWER,
    Group,
    Member,
    change_entry,
    entries,
    kinds,
)


def stalled(*arguments, **options):
    member = Member(*arguments, **options)
    member.is_disk_stalled = True
    return member


def append(member, term, *terms, commit=0):
    fields = {"index": 1, "log_term": 1, "entries": entries(2, *terms), "commit": commit}
    return member.receive(APPEND, 2, term, **fields)


def test_a_vote_waits_for_its_own_write():
    voter = stalled(1)
    assert voter.receive(VOTE_ANSWER, 3, 2, reject=True) == []
    assert voter.receive(VOTE, 2, 2, log_term=1, index=1) == []
    assert [(each.hard_state.term, each.hard_state.vote) for each in voter.writes] == [
        (2, 0),
        (2, 2),
    ]
    assert voter.sync() == []
    assert kinds(voter.sync()) == [VOTE_ANSWER]


def test_a_candidate_asks_for_votes_once_its_own_is_durable():
    candidate = stalled(1)
    assert candidate.stand() == []
    assert kinds(candidate.sync()) == [VOTE, VOTE]


def test_a_sole_voter_leads_once_its_vote_is_durable():
    member = stalled(1, voters=(1,))
    member.stand()
    assert not member.core.is_leader
    member.sync()
    assert (member.core.is_leader, member.core.committed) == (True, 1)
    member.sync()
    assert member.core.committed == 2


def test_a_repeated_append_is_not_acknowledged_before_the_first_write():
    member = stalled(1, term=2)
    append(member, 2)
    assert append(member, 2, 2) + append(member, 2, 2) == []
    assert [each.index for each in member.sync()] == [2]


def test_stored_entries_are_not_acknowledged_in_an_unstored_term():
    member = stalled(1, stored=entries(2, 1))
    assert append(member, 3, 1) + member.receive(HEARTBEAT, 3, 2) == []
    assert [(each.term, each.index) for each in member.sync()] == [(3, 2)]


def test_a_write_proves_nothing_about_entries_that_were_replaced_since():
    """Entry 2 of term 2 is written, replaced and written again, with all writes in flight."""
    member = stalled(1, term=2)
    append(member, 2, 2)
    append(member, 3, 3)
    append(member, 4, 2, commit=2)
    assert [each.entries for each in member.writes] == [entries(2, term) for term in (2, 3, 2)]
    assert member.sync() + member.sync() + member.applied == []
    assert [(each.term, each.index) for each in member.sync()] == [(4, 2)]
    assert member.applied == entries(2, 2)


def test_a_hung_disk_causes_no_backlog_of_answers():
    member = stalled(1, term=2)
    for index in range(1, 200):
        member.receive(
            APPEND, 2, 2, index=index, log_term=min(index, 2), entries=entries(index + 1, 2)
        )
    member.is_disk_stalled = False
    while member.writes:
        member.core.persisted(member.writes.popleft())
    assert [(each.type, each.index) for each in member.run()] == [(ANSWER, 200)]


def test_a_leader_sends_before_its_write_but_counts_itself_only_afterwards():
    group = Group()
    group.down = {3}
    group[1].is_disk_stalled = True
    index = group.propose()
    assert (group[2].log.durable, group[1].core.committed) == (index, index - 1)
    group[1].sync()
    assert group[1].core.committed == index


def test_followers_commit_without_the_leader_which_applies_only_what_it_has_stored():
    group = Group()
    group[1].is_disk_stalled = True
    index = group.propose()
    assert [group[id].applied[-1].index for id in (1, 2, 3)] == [index - 1, index, index]
    group[1].sync()
    assert group[1].applied[-1].index == index


def test_the_commit_index_is_stored_only_with_entries():
    member = stalled(1, term=2)
    append(member, 2, 2, commit=9)
    assert [each.hard_state.commit for each in member.writes] == [2]
    member = stalled(1, stored=entries(2, 2), term=2)
    member.receive(HEARTBEAT, 2, 2, commit=2)
    assert (member.core.committed, len(member.writes)) == (2, 0)


def test_a_restart_delivers_the_committed_entries_that_the_state_lacks():
    log = Log(1, 1, entries(2, 2, 2, 2, 2), committed=4, applied=2)
    assert [each.index for each in log.take_committed()] == [3, 4]
    assert log.take_committed() == []


@pytest.mark.parametrize(
    ("stored", "committed", "applied"),
    [(entries(6, 2), 7, 5), (entries(6, 2), 5, 7), (entries(6, 2), 6, 4), (entries(7, 2), 5, 5)],
)
def test_a_contradictory_log_does_not_start(stored, committed, applied):
    with pytest.raises(LogInconsistent):
        Log(5, 1, stored, committed=committed, applied=applied)


def test_a_rebuilt_state_skips_the_entries_that_it_contains():
    member = stalled(1, term=2)
    append(member, 2, 2, 2, 2, commit=4)
    member.core.configure(member.core.configuration, 3)
    member.log.trim(3)
    assert member.log.base_index == 1, "entries stay until they are durable"
    member.sync()
    assert [each.index for each in member.applied] == [4]


def test_stored_entries_are_not_applied_in_an_unstored_term():
    """After a crash, a leader of the stored term might lack them."""
    member = stalled(1, stored=entries(2, 1))
    append(member, 3, 1, commit=2)
    assert (member.core.committed, member.core.applicable, member.applied) == (2, 1, [])
    member.sync()
    assert (member.core.applicable, member.applied) == (2, entries(2, 1))


def test_a_replacement_that_is_being_written_is_not_applicable():
    member = stalled(1, stored=entries(2, 2, 2), term=3)
    append(member, 3, 2, 3, commit=3)
    assert (member.core.committed, member.core.applicable) == (3, 2)


def test_applying_a_change_stores_the_commit_index():
    """Otherwise, the survivor of two voters could restart and wait for the removed one."""
    member = stalled(1, voters=(1, 2), stored=[change_entry(1, 2, ConfChangeType.REMOVE_NODE, 2)])
    member.receive(HEARTBEAT, 2, 1, commit=2)
    assert [each.hard_state.commit for each in member.writes] == [2]
