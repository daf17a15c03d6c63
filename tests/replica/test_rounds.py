"""Read rounds in a cluster: one round for many reads, lost rounds retried, no answer too early."""

from __future__ import annotations

from coordinator.engines.raft.sequencer import READ_RETRY_MS
from coordinator.wire.raft import Message, MessageType
from coordinator_sdk.errors import NoLeader, Unavailable
from coordinator_sdk.protocol.kv import Put
from tests.node.replicas import TICK_MS
from tests.replica.cores import core_of, forget_leader
from tests.replica.watched import Watched

PATIENCE_TICKS = 5000 // TICK_MS
RETRY_TICKS = -(-READ_RETRY_MS // TICK_MS)
ASK, ANSWER = MessageType.MSG_READ_INDEX, MessageType.MSG_READ_INDEX_RESP


def test_one_round_serves_many_reads():
    """All reads that arrive in one turn share one request to the leader, and one response."""
    group = Watched()
    answers = group.read(2, 100)
    group.settle()
    assert answers == [None] * 100
    assert len(group.contexts(ASK)) == len(group.contexts(ANSWER)) == 1


def test_reads_queue_while_a_round_is_in_flight():
    """A read never joins a round that began before it: it waits for the next one."""
    group = Watched()
    first = group.read(2)
    kept: list[Message] = []

    def loses(message: Message) -> bool:
        if message.type == ANSWER:
            kept.append(message)
        return message.type == ANSWER

    group.loses = loses
    group.settle()
    late = group.read(2)
    group.settle()
    assert len(group.contexts(ASK)) == 1
    group.loses = lambda message: False
    core_of(group.by_id[2]).receive(kept[0])
    effects = group.by_id[2].turn()
    assert (first, late) == ([None], [])
    for message in effects.messages:
        group._deliver(2, message)
    group.settle()
    assert late == [None]
    assert len(set(group.contexts(ASK))) == 2


def test_a_lost_round_is_retried():
    """A round whose request or response was lost is resent, and later reads get the next round."""
    for lost in (ASK, ANSWER):
        group = Watched()
        group.loses = lambda message, lost=lost: message.type == lost  # type: ignore[misc]
        answers = group.read(2)
        group.settle()
        group.loses = lambda message: False
        answers_of_later = group.read(2)
        group.settle()
        assert (answers, answers_of_later) == ([], [])
        group.tick(RETRY_TICKS)
        assert (answers, answers_of_later) == ([None], [None])
        contexts = group.contexts(ASK)
        first, resent, following = contexts
        assert first == resent != following


def test_a_late_response_confirms_only_the_reads_before_the_first_attempt():
    """A response counts even after a retry, but never for a read that arrived in between."""
    group = Watched()
    kept: list[Message] = []

    def loses(message: Message) -> bool:
        if message.type == ANSWER:
            kept.append(message)
        return message.type == ANSWER

    group.loses = loses
    first = group.read(2)
    group.settle()
    later = group.read(2)
    group.tick(RETRY_TICKS)
    assert len(kept) == 2
    core_of(group.by_id[2]).receive(kept[0])
    group.by_id[2].turn()
    assert (first, later) == ([None], [])
    core_of(group.by_id[2]).receive(kept[1])
    group.by_id[2].turn()
    assert (first, later) == ([None], [])


def test_retries_of_a_round_back_off():
    """An unanswered request is resent after 150, 300, 600 and 1,200 ms."""
    group = Watched()
    group.loses = lambda message: message.type == ASK
    group.read(2)
    group.settle()
    group.tick(3000 // TICK_MS)
    assert len(group.contexts(ASK)) == 5


def test_contexts_differ_between_members_and_incarnations():
    """A member never accepts the response to another member's round, or to one of an earlier
    run."""
    group = Watched()
    for member in (2, 3):
        group.read(member)
    group.settle()
    contexts = group.contexts(ASK)
    assert {context[:8] for context in contexts} == {(1).to_bytes(8, "big")}
    assert {context[8:16] for context in contexts} == {n.to_bytes(8, "big") for n in (2, 3)}


def test_reads_wait_for_the_applied_state():
    """A read is answered when the entries up to its index are applied, not before; one that only
    checks for a leader does not wait for them."""
    group = Watched()
    replica = group.by_id[2]
    apply = replica.apply
    replica.apply = lambda entries_max=64: False  # type: ignore[method-assign]
    group.execute(Put(b"a", b"1"))
    answers = group.read(2)
    at_once = group.read(2, applied=False)
    group.settle()
    assert (answers, at_once) == ([], [None])
    replica.apply = apply  # type: ignore[method-assign]
    group.settle()
    assert answers == [None]
    assert replica.machine.keyspace.revision == 2


def test_a_read_fails_if_committed_entries_never_arrive():
    """A read does not wait forever for entries that are committed and do not arrive."""
    group = Watched()
    group.loses = lambda message: message.type == MessageType.MSG_APP and message.to == 2
    group.execute(Put(b"a", b"1"))
    answers = group.read(2)
    group.settle()
    assert group.contexts(ANSWER)
    group.down = {2}
    group.tick(PATIENCE_TICKS)
    assert answers == []
    group.tick(2)
    [error] = answers
    assert isinstance(error, Unavailable)


def test_reads_wait_for_a_leader():
    """Without a leader reads wait, and are answered once there is one."""
    group = Watched()
    forget_leader(group.by_id[2])
    answers = group.read(2)
    group.settle()
    assert (answers, group.contexts(ASK)) == ([], [])
    group.tick(RETRY_TICKS + 1)
    assert answers == [None]


def test_reads_time_out_without_a_leader():
    """Without a leader reads are rejected once they have waited long enough: those in flight, those
    queued behind them, and none twice."""
    group = Watched()
    group.down = {2}
    asked = group.read(2)
    group.settle()
    gathered = group.read(2)
    group.tick(PATIENCE_TICKS)
    assert (asked, gathered) == ([], [])
    group.tick(2)
    for answers in (asked, gathered):
        [error] = answers
        assert isinstance(error, NoLeader)
    group.down = set()
    group.tick(10)
    assert len(asked) == len(gathered) == 1


def test_a_new_leader_commits_before_it_answers_reads():
    """A new leader answers no read before it has committed an entry of its own term."""
    group = Watched()
    group.execute(Put(b"a", b"1"))
    group.down = {1}
    forget_leader(group.by_id[3])
    forget_leader(group.by_id[2])
    group.loses = lambda message: message.type == MessageType.MSG_APP
    core_of(group.by_id[2]).campaign()
    group.settle()
    assert group.by_id[2].is_leader
    at_leader, at_follower = group.read(2), group.read(3)
    group.tick()
    assert (at_leader, at_follower) == ([], [])
    group.loses = lambda message: False
    group.tick(RETRY_TICKS + 1)
    assert (at_leader, at_follower) == ([None], [None])


def test_a_deposed_leader_answers_no_read():
    """A leader that does not know of its successor answers no read; when it knows, the read goes
    there and sees what was written meanwhile."""
    group = Watched()
    former = group.by_id[1]
    group.down = {1}
    for member in (2, 3):
        forget_leader(group.by_id[member])
    core_of(group.by_id[2]).campaign()
    group.settle()
    group.execute(Put(b"a", b"1"))
    answers = group.read(1)
    group.tick(3)
    assert former.is_leader
    assert answers == []
    group.down = set()
    group.tick(RETRY_TICKS + 1)
    assert not former.is_leader
    assert answers == [None]
    assert former.machine.keyspace.revision == 2


def test_a_round_is_retried_at_a_new_leader():
    """When leadership moves, a round in flight is retried at once."""
    group = Watched()
    group.loses = lambda message: message.type == ASK
    answers = group.read(3)
    group.settle()
    group.loses = lambda message: False
    group.down = {1}
    for member in (2, 3):
        forget_leader(group.by_id[member])
    core_of(group.by_id[2]).campaign()
    group.settle()
    group.settle()  # The turn after the one that brought the news.
    assert group.by_id[3].status.lead == 2
    assert answers == [None]
