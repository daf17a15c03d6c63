"""Lease renewals: answered by a leader that has confirmed its leadership, whichever member was
asked."""

from __future__ import annotations

from coordinator.engines.raft import keepalive
from coordinator.replica.effects import Proposal
from coordinator.state.machine.entry import granted_at
from coordinator.wire.command import LeaseExpire
from coordinator.wire.peer import Renew, Renewed
from coordinator.wire.raft import MessageType
from coordinator_sdk.errors import CoordinatorError, NoLeader
from coordinator_sdk.protocol.kv import LeaseGrant
from tests.node.exchange import PATIENCE_MS, Exchange, Thing
from tests.node.replicas import TICK_MS
from tests.replica.cores import core_of, forget_leader

TTL_MS = 5000
LEASE = 9
PATIENCE_TICKS = PATIENCE_MS // TICK_MS


def granted() -> Exchange:
    """Give a group with a lease."""
    group = Exchange()
    group.execute(LeaseGrant(TTL_MS, LEASE))
    return group


def refused(answers: list[list[int] | CoordinatorError]) -> bool:
    """Tell whether the one answer is that there is no leader."""
    [answer] = answers
    return isinstance(answer, NoLeader)


def test_any_member_accepts_a_renewal():
    """A renewal sent to any member is forwarded to the leader and restores the full TTL."""
    group = granted()
    for member in (1, 2, 3):
        group.tick(20)
        assert group.ask(member, LEASE, ttl_only=True) == [[TTL_MS - 2000]]
        assert group.ask(member, LEASE) == [[TTL_MS]]
        assert group.ask(member, LEASE, ttl_only=True) == [[TTL_MS]]


def test_a_missing_lease_is_not_renewed():
    """A lease that does not exist is not renewed and has no TTL; others in the same request are
    served."""
    group = granted()
    assert group.ask(2, LEASE, 77) == [[TTL_MS, 0]]
    assert group.ask(2, LEASE, 77, ttl_only=True) == [[TTL_MS, -1]]
    assert group.ask(2) == [[]]


def test_a_lease_whose_expiry_is_proposed_is_not_renewed():
    """A lease can no longer be renewed once its end has been proposed."""
    group = granted()
    group.down = {2, 3}
    group.tick(4)
    group.leader.clock._expiring[LEASE] = None
    group.down = set()
    assert group.ask(2, LEASE) == [[0]]


def test_a_deposed_leader_renews_nothing():
    """A deposed leader answers nothing while it is unaware of that; once it knows, it reports that
    it does not lead."""
    group = granted()
    former = group.leader
    group.depose(2)
    assert former.is_leader
    answers = group.ask(1, LEASE)
    group.tick(3)
    assert answers == []
    group.heal()
    assert refused(answers)
    assert group.ask(1, LEASE) == [[TTL_MS]]


def test_an_earlier_quorum_round_confirms_no_renewal():
    """A renewal is confirmed by a round that began after it arrived."""
    group = granted()
    group.down = {2, 3}
    answers = group.ask(1, LEASE)
    group.tick(2)
    assert answers == []
    group.down = set()
    group.tick(2)
    assert answers == [[TTL_MS]]


def test_a_new_leader_applies_earlier_expiries_first():
    """A new leader renews no lease before it has applied all entries of earlier terms, which may
    include that lease's expiry."""
    group = granted()
    leader, successor = group.leader, group.by_id[2]
    term = leader.status.term
    applying = successor.apply
    successor.apply = lambda entries_max=64: False  # type: ignore[method-assign]
    record = leader.machine.keyspace.leases.by_id[LEASE]
    assert record is not None
    leader.propose(Proposal(LeaseExpire(LEASE, term, granted_at(record)), None))
    group.settle()
    assert LEASE not in leader.machine.keyspace.leases.by_id
    group.depose(2)
    answers = group.ask(2, LEASE)
    group.tick()
    assert LEASE in successor.machine.keyspace.leases.by_id
    assert answers == []
    successor.apply = applying  # type: ignore[method-assign]
    group.tick()
    assert answers == [[0]]


def test_a_new_leader_restarts_every_ttl():
    """A new leader restarts the TTL of every lease, so none expires early because leadership
    moved."""
    group = granted()
    group.tick(40)
    assert group.ask(2, LEASE, ttl_only=True) == [[TTL_MS - 4000]]
    group.depose(3)
    assert group.ask(2, LEASE, ttl_only=True) == [[TTL_MS]]
    group.tick(TTL_MS // TICK_MS - 1)
    assert LEASE in group.leader.machine.keyspace.leases.by_id
    group.tick(2)
    assert LEASE not in group.leader.machine.keyspace.leases.by_id


def test_a_lost_renewal_is_retried():
    """A renewal is retried if the request or its answer is lost."""
    group = granted()
    for kind in (Renew, Renewed):
        group.loses = lambda sender, to, thing, kind=kind: type(thing) is kind  # type: ignore[misc]
        answers = group.ask(2, LEASE)
        group.loses = lambda *_: False
        group.tick(keepalive.RESEND_MS // TICK_MS)
        assert answers == []
        group.tick(2)
        assert answers == [[TTL_MS]]


def test_a_late_answer_is_ignored():
    """Each renewal is answered once, and an answer to an earlier run is ignored."""
    group = granted()
    answers = group.ask(2, LEASE)
    for thing in [thing for thing in group.carried if isinstance(thing, Renewed)]:
        group.bring(1, 2, thing)
    group.keepalives[2].take_answer(Renewed(1, [77]))
    assert answers == [[TTL_MS]]


def test_renewals_wait_for_a_broken_link():
    """When the link breaks, renewals wait for it and are retried."""
    group = granted()
    group.loses = lambda *_: True
    answers = group.ask(2, LEASE)
    group.loses = lambda *_: False
    group.unlinked = {(2, 1)}
    group.keepalives[2].lost(3)
    group.keepalives[2].lost(1)
    group.settle()
    assert answers == []
    group.unlinked.clear()
    group.settle()
    assert answers == [[TTL_MS]]


def test_a_renewal_dropped_by_a_full_link_is_retried():
    """A renewal that a full link dropped is retried at the next tick."""
    group = granted()
    group.loses = lambda *_: True
    answers = group.ask(2, LEASE)
    [question] = group.carried
    assert isinstance(question, Renew)
    group.loses = lambda *_: False
    group.keepalives[2].unsent([question.call])
    group.settle()
    assert answers == []
    group.tick()
    assert answers == [[TTL_MS]]


def test_a_pending_renewal_follows_the_leadership():
    """When leadership moves, a pending renewal is sent to the new leader."""
    group = granted()
    group.loses = lambda sender, to, thing: 1 in (sender, to)
    answers = group.ask(2, LEASE)
    group.depose(3)
    assert answers == [[TTL_MS]]


def test_a_non_leader_is_retried_once_per_tick():
    """A member that is mistaken for the leader is asked once per tick."""
    group = granted()
    asked: list[Thing] = []

    def misled(sender: int, to: int, thing: Thing) -> bool:
        if isinstance(thing, Renew):
            asked.append(thing)
            group.bring(3, 2, Renewed(thing.call, None))
        return True

    group.loses = misled
    answers = group.ask(2, LEASE)
    assert (answers, len(asked)) == ([], 1)
    group.tick()
    assert len(asked) == 2


def test_a_renewal_without_a_leader_is_refused_in_time():
    """A renewal that has waited long enough is refused for lack of a leader, whether or not it was
    sent."""
    group = granted()
    group.loses = lambda *_: True
    asked = group.ask(2, LEASE)
    group.unlinked = {(3, 1)}
    waiting = group.ask(3, LEASE)
    group.tick(PATIENCE_TICKS)
    assert (asked, waiting) == ([], [])
    group.tick(2)
    assert refused(asked)
    assert refused(waiting)


def test_waiting_renewals_are_bounded(monkeypatch):
    """Beyond a limit, renewals are refused at once."""
    monkeypatch.setattr(keepalive, "WAITING_MAX", 2)
    group = granted()
    group.unlinked = {(2, 1)}
    waiting = [group.ask(2, LEASE) for _ in range(2)]
    assert refused(group.ask(2, LEASE))
    assert waiting == [[], []]


def test_a_renewal_sent_to_a_deposed_leader_reaches_the_next():
    """A renewal forwarded to a leader that has just been deposed is sent to the next leader."""
    group = granted()
    beats = MessageType.MSG_HEARTBEAT_RESP
    deliver = group._deliver
    group._deliver = lambda sender, message: (  # type: ignore[method-assign]
        None if message.type == beats else deliver(sender, message)
    )
    answers = group.ask(3, LEASE)
    assert answers == []
    group._deliver = deliver  # type: ignore[method-assign]
    for member in (2, 3):
        forget_leader(group.by_id[member])
    core_of(group.by_id[2]).campaign()
    group.settle()
    assert group.leader.status.id == 2
    group.tick(2)
    assert answers == [[TTL_MS]]


def test_the_reply_to_the_first_attempt_counts_after_retries():
    """Retries back off, and do not invalidate a reply that is merely slow."""
    group = granted()
    group.loses = lambda sender, to, thing: type(thing) is Renewed
    answers = group.ask(2, LEASE)
    group.tick(3000 // TICK_MS)
    assert (answers, group.count(Renew)) == ([], 3)
    group.bring(1, 2, next(thing for thing in group.carried if isinstance(thing, Renewed)))
    assert answers == [[TTL_MS]]
