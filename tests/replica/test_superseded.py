"""Proposals whose entries another leader has replaced: each gets one answer, and a true one."""

from __future__ import annotations

import pytest

from coordinator.replica.effects import Proposal
from coordinator.state.machine.requests import Outcome
from coordinator_sdk.errors import (
    Conflict,
    Exhausted,
    NoLeader,
    NotApplied,
    OutcomeUnknown,
    Unavailable,
)
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import Put
from tests.node.replicas import TICK_MS, Replicas
from tests.replica.cores import core_of, forget_leader

PATIENCE_TICKS = 5000 // TICK_MS
PUT = Put(b"a", b"1")


def code(outcomes: list[Outcome]) -> str:
    """Give the code of the one outcome, empty if it went well."""
    [outcome] = outcomes
    return "" if outcome.error is None else outcome.error[0]


def cut_off(group: Replicas, count: int, **who: int) -> list[list[Outcome]]:
    """Let the leader propose what reaches nobody."""
    group.down = {group.leader.status.id}
    return [group.propose(PUT, 1, **who) for _ in range(count)]


def elect(group: Replicas, member: int) -> None:
    """Have one of those that are not down lead."""
    for other, replica in group.by_id.items():
        if other not in group.down:
            forget_leader(replica)
    core_of(group.by_id[member]).campaign()
    group.settle()
    assert group.leader.status.id == member


def test_replaced_proposals_are_rejected():
    """Proposals of a deposed leader that no other member has are rejected as not applied: the one
    whose index another entry took, and all after it."""
    group = Replicas(3)
    lost = cut_off(group, 5)
    elect(group, 2)
    group.execute(Put(b"b", b"1"))
    assert lost == [[]] * 5
    group.down = set()
    group.tick(2)
    assert [code(outcomes) for outcomes in lost] == [Unavailable.code] * 5
    assert {one.machine.keyspace.revision for one in group.by_id.values()} == {2}
    assert group.by_id[1].sequencer.pending == 0


def test_a_successor_commits_the_proposals_it_received():
    """A proposal that has reached the successor is applied, and its proposer gets the outcome."""
    group = Replicas(3)
    former = group.by_id[1]
    outcomes: list[Outcome] = []
    former.propose(Proposal(PUT, outcomes.append))
    effects = former.turn()
    for append in effects.appends:
        former.sequencer.persisted(append)
    for message in effects.messages:
        if message.to == 2:
            core_of(group.by_id[2]).receive(message)
    group.down = {1}
    group.settle()
    elect(group, 2)
    assert outcomes == []
    group.down = set()
    group.tick(2)
    assert code(outcomes) == ""
    assert {one.machine.keyspace.revision for one in group.by_id.values()} == {2}


def test_no_outcome_is_mistaken_for_another():
    """An entry of another leader at the same index does not answer a proposal."""
    group = Replicas(3)
    [lost] = cut_off(group, 1)
    elect(group, 2)
    group.down = set()
    group.tick(2)
    assert code(lost) == Unavailable.code
    assert lost[0].result is None


def test_without_a_quorum_the_outcome_is_unknown():
    """A proposal without a request id fails after a while with an unknown outcome; one with a
    request id waits, as only the log can tell."""
    group = Replicas(3)
    group.execute(ClientRegister(5))
    [without] = cut_off(group, 1)
    with_id = group.propose(PUT, 1, client=5, sequence=1)
    group.tick(PATIENCE_TICKS + 2)
    assert code(without) == OutcomeUnknown.code
    assert with_id == []
    group.down = set()
    group.tick(40)
    assert len(without) == len(with_id) == 1


def test_a_deposed_leader_rejects_proposals():
    """A member that does not lead proposes nothing, and says so at once; so does one deposed in
    between."""
    group = Replicas(3)
    assert code(group.propose(PUT, 2)) == NoLeader.code
    outcomes: list[Outcome] = []
    leader = group.leader
    leader.propose(Proposal(PUT, outcomes.append))
    core_of(leader).resign()
    leader.turn()
    assert code(outcomes) == Unavailable.code


def test_an_already_applied_index_cannot_be_expected():
    """A proposal is expected at an index only while that can still be verified."""
    group = Replicas(3)
    follower = group.by_id[2]
    outcomes: list[Outcome] = []
    proposal = Proposal(PUT, outcomes.append)
    index, term = follower.machine.index, follower.machine.term
    assert not follower.sequencer.expect(proposal, index, term)
    assert outcomes == []


def test_a_proposal_of_a_past_term_fails_early():
    """An entry of an earlier term can't be committed after one of a later term, so its proposer is
    answered without waiting for another entry at that index."""
    group = Replicas(3)
    follower = group.by_id[3]
    old_term = group.leader.status.term
    group.down = {1}
    elect(group, 2)
    outcomes: list[Outcome] = []
    assert follower.sequencer.expect(
        Proposal(PUT, outcomes.append), follower.machine.index + 5, old_term
    )
    assert code(outcomes) == Unavailable.code


def test_of_two_proposals_at_one_index_the_applied_entry_decides():
    """A later leader's use of an index does not keep the earlier entry from being committed."""
    group = Replicas(3)
    follower = group.by_id[2]
    index, term = follower.machine.index + 1, follower.machine.term
    first: list[Outcome] = []
    second: list[Outcome] = []
    assert follower.sequencer.expect(Proposal(PUT, first.append), index, term)
    assert follower.sequencer.expect(Proposal(PUT, second.append), index, term + 1)
    assert first == second == []
    group.execute(PUT)
    assert code(first) == ""
    for successor in (3, 1):
        group.down = {group.leader.status.id}
        elect(group, successor)
        group.down = set()
        group.tick(2)
    assert code(second) == Unavailable.code


def test_a_new_leader_answers_the_proposals_whose_indexes_it_reuses(monkeypatch):
    """A follower may know the index of its proposal without having the entry, and then lead."""
    group = Replicas(3)
    follower = group.by_id[2]
    forwarded: list[Outcome] = []
    own: list[Outcome] = []
    index, term = follower.machine.index + 2, follower.machine.term
    assert follower.sequencer.expect(Proposal(PUT, forwarded.append), index, term)
    set_leading = follower.set_leading

    def propose_at_once(*, leads):
        set_leading(leads=leads)
        if leads:
            follower.sequencer.propose([Proposal(PUT, own.append)])

    monkeypatch.setattr(follower, "set_leading", propose_at_once)
    group.down = {1}
    elect(group, 2)
    assert follower.machine.index == index
    assert (code(forwarded), code(own)) == (Unavailable.code, "")


def test_a_proposal_in_doubt_is_not_reported_as_rejected():
    """A proposal of which an earlier try may be in the log is never reported as not applied."""
    group = Replicas(3)
    replica = group.by_id[2]
    outcomes: list[Outcome] = []
    again: list[Proposal] = []
    proposal = Proposal(PUT, outcomes.append, client=5, sequence=1, in_doubt=True)
    replica.ask_again = again.append
    replica.refuse(proposal, Unavailable("try again"))
    assert (outcomes, again) == ([], [proposal])
    replica.ask_again = None
    replica.refuse(proposal, Unavailable("try again"))
    assert code(outcomes) == OutcomeUnknown.code


@pytest.mark.parametrize("kind", [NotApplied, Conflict, Exhausted, NoLeader])
def test_no_kind_of_refusal_rules_out_an_earlier_attempt(kind):
    """A full queue or a failed check says as little about that attempt as a lost leader does."""
    outcomes: list[Outcome] = []
    proposal = Proposal(PUT, outcomes.append, client=5, sequence=1, in_doubt=True)
    Replicas(1).leader.refuse(proposal, kind("refused"))
    assert code(outcomes) == OutcomeUnknown.code
