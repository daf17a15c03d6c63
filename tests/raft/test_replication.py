"""How a leader commits, repairs logs, limits what is in flight, and sends snapshots."""

import random

import pytest

from coordinator.raft.leader import BACKLOG_BYTES_MAX
from coordinator.raft.replication import MESSAGE_BYTES_MAX, WINDOW_BYTES, WINDOW_MESSAGES
from tests.raft.members import (
    ANSWER,
    APPEND,
    HEARTBEAT,
    HEARTBEAT_ANSWER,
    SNAPSHOT,
    VOTE_ANSWER,
    Group,
    Member,
    entries,
    kinds,
)


def test_a_batch_takes_consecutive_indexes_and_is_applied_everywhere_without_a_tick():
    group = Group(learners=1)
    assert group.propose(b"a", b"b") == 3
    for member in group.members.values():
        applied = [(each.term, each.index, each.data) for each in member.applied]
        assert applied == [(2, 2, b""), (2, 3, b"a"), (2, 4, b"b")]


def test_a_write_costs_each_follower_an_append_an_answer_and_a_commit_notice():
    group = Group()
    group.propose()
    assert kinds(each for each in group.sent if 2 in (each.to, each.from_)) == [
        APPEND,
        ANSWER,
        APPEND,
    ]


def test_an_idle_leader_sends_only_heartbeats():
    group = Group()
    group.tick(3)
    assert set(kinds(group.sent)) == {HEARTBEAT, HEARTBEAT_ANSWER}
    assert len(group.to(2, HEARTBEAT)) == 3


@pytest.mark.parametrize(("voters", "needed"), [(1, 0), (2, 1), (3, 1), (4, 2), (5, 2)])
def test_a_commit_needs_a_majority_of_the_voters(voters, needed):
    group = Group(voters, learners=2)
    group.down = set(range(2, voters + 1))
    index = group.propose()
    for follower in range(2, 2 + needed):
        assert group[1].core.committed < index
        group[1].receive(ANSWER, follower, 2, index=index)
    assert group[1].core.committed == index


def test_an_inherited_entry_is_committed_only_by_one_of_the_current_term():
    leader = Member(1, stored=entries(2, 2), term=3)
    leader.stand()
    leader.receive(VOTE_ANSWER, 2, 4)
    leader.receive(ANSWER, 2, 4, index=2)
    assert leader.core.committed == 1
    leader.receive(ANSWER, 2, 4, index=3)
    assert leader.core.committed == 3


def test_a_heartbeat_commits_only_what_its_receiver_has_acknowledged():
    group = Group()
    group.down = {3}
    group.propose()
    assert {each.to: each.commit for each in group[1].tick()} == {2: 3, 3: 2}


@pytest.mark.parametrize("seed", range(40))
def test_any_divergent_log_is_repaired_with_one_round_trip_for_each_term(seed):
    draw = random.Random(seed)
    common = sorted(draw.choices((1, 2), k=draw.randrange(30)))
    own = sorted(draw.choices((3, 5, 7), k=draw.randrange(60)))
    other = sorted(draw.choices((4, 6, 8), k=draw.randrange(90)))
    group = Group(elects=False)
    group.members[1] = Member(1, stored=entries(2, *common, *own), term=8)
    group.members[2] = Member(2, stored=entries(2, *common, *other), term=8)
    group[1].core.campaign()
    group.settle()
    assert group[2].terms == [*common, *own, 9]
    assert sum(each.reject for each in group.to(1, ANSWER) if each.from_ == 2) <= 4


def test_old_answers_change_nothing():
    group = Group()
    for _ in range(3):
        group.propose()
    leader = group[1]
    assert leader.receive(ANSWER, 2, 2, index=0) + leader.receive(ANSWER, 2, 2, index=3) == []
    assert leader.receive(ANSWER, 2, 2, index=4, reject=True, reject_hint=2, log_term=2) == []
    assert (leader.core.match_of(2), leader.core.is_streaming_to(2)) == (5, True)


def test_the_rejections_behind_a_lost_append_cause_one_retransmission():
    group = Group()
    stream = []
    for _ in range(10):
        group[1].core.propose([b"x"])
        stream += group[1].run()
    group.settle(each for each in stream if (each.to, each.index) != (2, 3))
    assert group[2].terms == group[1].terms
    assert sum(len(each.entries) for each in group.to(2, APPEND)) == 9 + 9


@pytest.mark.parametrize("is_reported", [False, True])
@pytest.mark.parametrize("lost", [APPEND, ANSWER])
def test_a_follower_catches_up_after_a_whole_window_was_lost(lost, is_reported):
    group = Group()
    group.loses = lambda each: each.type is lost and 3 in (each.to, each.from_)
    for _ in range(WINDOW_MESSAGES + 5):
        group.propose()
    assert sum(bool(each.entries) for each in group.to(3, APPEND)) == WINDOW_MESSAGES
    if is_reported:
        group[1].core.report_unreachable(3)
    group.loses = lambda message: False
    group.tick()
    assert group[3].applied == group[1].applied
    assert group[1].core.is_streaming_to(3)


def test_an_unreachable_follower_gets_no_appends_until_it_answers():
    group = Group()
    group.down = {3}
    group.propose()
    group[1].core.report_unreachable(3)
    group.sent.clear()
    group.propose()
    group.tick(3)
    assert group.to(3, APPEND) == []


def test_reads_do_not_multiply_probes():
    group = Group()
    group[3].is_disk_stalled = True
    group.propose()
    group.sent.clear()
    for number in range(20):
        group[1].core.read(b"%d" % number)
        group.settle()
    assert (len(group.to(3, HEARTBEAT)), len(group.to(3, APPEND))) == (20, 1)


def test_messages_and_windows_are_limited_in_bytes():
    group = Group()
    group.down = {3}
    part = bytes(MESSAGE_BYTES_MAX // 4)
    group.propose(bytes(2 * MESSAGE_BYTES_MAX), *[part] * 100)
    batches = [each.entries for each in group.to(3, APPEND) if each.entries]
    assert [len(batch) for batch in batches[:3]] == [1, 4, 4]
    assert sum(len(entry.data) for batch in batches for entry in batch) == WINDOW_BYTES
    assert group[2].log.last_index == group[1].log.last_index


def test_an_append_fills_the_window_until_its_last_entry_is_acknowledged(monkeypatch):
    monkeypatch.setattr("coordinator.raft.replication.WINDOW_BYTES", 2)
    group = Group()
    group.down = {3}
    first = group.propose(b"a", b"b")
    group[1].log.trim(first + 1)
    group.sent.clear()
    group.propose(b"c")
    assert group.to(3, APPEND) == [], "it could not use the new commit index either"
    assert group[1].receive(ANSWER, 3, 2, index=first) == []
    [append] = group[1].receive(ANSWER, 3, 2, index=first + 1)
    assert ([each.data for each in append.entries], append.commit) == ([b"c"], first + 2)


@pytest.mark.parametrize(("hint", "term", "tried"), [(3, 0, 3), (9, 2, 4), (0, 0, 2), (4, 1, 2)])
def test_a_rejection_causes_one_probe_at_the_highest_possible_match(hint, term, tried):
    group = Group()
    group.down = {3}
    group.propose(b"a", b"b", b"c")
    rejection = {"index": 5, "reject": True, "reject_hint": hint, "log_term": term}
    [probe] = group[1].receive(ANSWER, 3, 2, **rejection)
    assert (probe.index, probe.entries) == (tried, [])
    assert group[1].receive(ANSWER, 3, 2, **rejection) == []


def test_a_full_backlog_refuses_proposals_until_it_is_applied():
    group = Group()
    group[1].is_applying = False
    assert group.propose(*[bytes(BACKLOG_BYTES_MAX // 64)] * 64)
    last = group[1].core.last_index
    assert (group.propose(), group[1].core.last_index) == (0, last)
    group[1].apply()
    assert group.propose() == last + 1


def test_a_follower_refuses_proposals():
    core = Group()[2].core
    assert (core.propose([b"x"]), core.propose_change(b"x"), core.last_index) == (0, 0, 2)


def test_answers_and_reports_about_strangers_are_ignored():
    leader = Group()[1]
    leader.core.report_unreachable(9)
    leader.core.finish_snapshot(9)
    assert leader.receive(ANSWER, 9, 2, index=7) + leader.receive(HEARTBEAT_ANSWER, 9, 2) == []
    assert (leader.core.match_of(9), leader.core.committed) == (None, 2)


def left_behind():
    """Return a group whose member 3 needs entries that the leader has trimmed."""
    group = Group()
    group.down = {3}
    group.propose()
    group[1].core.report_unreachable(3)
    group[1].log.trim(group.propose(b"a", b"b") + 1)
    group.tick(3)
    assert group.to(3, SNAPSHOT) == [], "it has not been heard from"
    group.down = set()
    group.sent.clear()
    return group


def test_trimmed_entries_are_replaced_by_a_snapshot_and_later_ones_follow():
    group = left_behind()
    group.tick()
    [message] = group.to(3, SNAPSHOT)
    metadata = message.snapshot.metadata
    assert (metadata.index, metadata.term, metadata.conf_state.voters) == (5, 2, (1, 2, 3))
    index = group.propose()
    assert [each.index for each in group[3].applied] == [2, index]


def test_a_snapshot_is_repeated_only_after_its_transfer_has_ended():
    group = left_behind()
    group.loses = lambda message: message.type is SNAPSHOT
    group.tick(5)
    group.settle(group[1].receive(ANSWER, 3, 2, index=2))
    group[1].core.report_unreachable(3)
    group.propose()
    group.tick()
    assert (len(group.to(3, SNAPSHOT)), len(group.to(3, APPEND))) == (1, 0)
    group[1].core.finish_snapshot(3)
    group.loses = lambda message: False
    group.tick()
    assert len(group.to(3, SNAPSHOT)) == 2
    assert group[3].core.committed == group[1].core.committed


def test_replication_resumes_after_a_snapshot_whose_acknowledgment_was_lost():
    group = left_behind()
    group.loses = lambda message: message.type is ANSWER and message.from_ == 3
    group.tick()
    index = group.propose()
    group[1].core.finish_snapshot(3)
    assert group[1].core.match_of(3) == 2, "a delivery is no acknowledgment"
    group.loses = lambda message: False
    group.tick()
    assert (group[3].core.committed, len(group.to(3, SNAPSHOT))) == (index, 1)


def test_a_snapshot_that_is_newer_than_announced_ends_the_wait():
    group = left_behind()
    group.loses = lambda message: message.type is SNAPSHOT
    group.tick()
    index = group.propose()
    group[1].receive(ANSWER, 3, 2, index=index)
    group[1].core.finish_snapshot(3)
    assert group[1].core.is_streaming_to(3)
