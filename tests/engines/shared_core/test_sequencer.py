"""Replicas on a shared log, one rule at a time. The simulation tests the rules together."""

from collections import Counter
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest

from coordinator.engines.shared.core import liveness, ports, sequencer
from coordinator.engines.shared.core.batch import (
    MESSAGE_BYTES_MAX,
    BatchContents,
    LogPlace,
    encode_batch,
    place_of,
)
from coordinator.engines.shared.core.ports import (
    LoggedBatch,
    LogRefused,
    LogRewound,
    LogUnreachable,
)
from coordinator.engines.shared.core.sequencer import trim_until
from coordinator.replica.effects import VALID_MS, Proposal
from coordinator.state.keyspace.records import USER
from coordinator.state.machine.entry import granted_at
from coordinator.wire import features
from coordinator.wire.command import LeaseExpire, MemberPublish
from coordinator.wire.limits import BATCH_BYTES_MAX, COMMAND_BYTES_MAX
from coordinator_sdk.errors import (
    InvalidRequest,
    NoSpace,
    OutcomeUnknown,
    RequestTooLarge,
    Unavailable,
)
from coordinator_sdk.protocol.cluster import ClientRegister, MemberAdd
from coordinator_sdk.protocol.kv import Compact, LeaseGrant, Put
from tests.engines.shared_core.replicas import LAG_MS, TICK_MS, Cluster, HandReplica, error_of

PUT = Put(b"key", b"value")


def versions(replica: HandReplica, key: bytes = b"key") -> int:
    """Give how often a key was written."""
    record = replica.machine.keyspace.get(USER, key)
    return 0 if record is None else record.version


# ---------------------------------------------------------------- commands


def test_all_replicas_write_and_agree():
    """Whichever replica writes, all apply the same commands in the same order, and a read at any
    replica sees them."""
    cluster = Cluster(3)
    for number, replica in enumerate(cluster.replicas * 3):
        replica.execute(Put(b"key", b"%d" % number))
        for reader in cluster.replicas:
            seen: list[object] = []
            reader.replica.read(seen.append)
            reader.settle()
            assert (seen, versions(reader)) == ([None], number + 1)
    assert len(cluster.chains) == 1


def test_a_lost_answer_does_not_write_twice():
    """A batch is retried until its writer gets an answer, and is in the log once."""
    cluster = Cluster()
    writer, other = cluster.replicas
    writer.loses_answers = True
    answer = writer.propose(PUT)
    writer.turn()
    writer.ask()  # It is written; only the answer is lost, and nobody reads the log.
    assert answer.outcomes == []
    writer.loses_answers = False
    cluster.advance(500)
    assert answer.outcome.error is None
    assert (versions(writer), versions(other)) == (1, 1)


def test_readers_skip_duplicates_in_an_append_only_log():
    """In a log that only appends, readers detect duplicate batches, new readers included."""
    cluster = Cluster()
    cluster.system.only_appends = True
    writer = cluster.replicas[0]
    writer.execute(PUT)
    batch = cluster.system.batches[cluster.system.end]
    cluster.advance(300)
    cluster.replicas[1].save()
    cluster.replicas[1].start()
    cluster.system.append(batch.name, batch.seen, batch.data)
    cluster.advance(300)
    assert [versions(each) for each in cluster.replicas] == [1, 1]
    assert len(cluster.chains) == 1


def test_a_writer_too_far_behind_rewrites_its_batch(monkeypatch: pytest.MonkeyPatch):
    """A batch whose writer has not read the log for too long is refused, and written again."""
    monkeypatch.setattr(ports, "WINDOW", 8)
    cluster = Cluster()
    writer, other = cluster.replicas
    for _ in range(9):
        other.execute(Put(b"other", b""))
    answer = writer.propose(PUT)
    writer.turn()
    writer.ask()
    assert answer.outcomes == []
    writer.settle()
    assert answer.outcome.error is None
    cluster.advance(TICK_MS)
    assert versions(other) == 1


def test_a_missing_batch_is_noticed():
    """A batch lost on its way to a reader is noticed at the next batch, and read again."""
    cluster = Cluster()
    writer, reader = cluster.replicas
    writer.execute(PUT)
    writer.execute(PUT)
    with pytest.raises(LogUnreachable, match="is missing"):
        reader.sequencer.take([cluster.system.batches[cluster.system.end]])
    reader.settle()
    assert versions(reader) == 2


def test_commands_time_out_while_the_log_is_unreachable():
    """Callers get a timely error while the log is unreachable, and abandoned commands are not
    written later."""
    cluster = Cluster()
    writer, other = cluster.replicas
    writer.execute(ClientRegister(5))
    writer.is_away = True
    plain = writer.propose(Put(b"plain", b""))
    known = writer.propose(Put(b"known", b""), client=5, sequence=1)
    cluster.advance(300)
    late = writer.propose(Put(b"late", b""))
    cluster.advance(VALID_MS + 1000)
    assert isinstance(error_of(plain), OutcomeUnknown)
    assert isinstance(error_of(known), OutcomeUnknown)
    assert error_of(known).details["ask_again"]
    assert isinstance(error_of(late), Unavailable)
    assert not writer.replica.status.lead
    writer.is_away = False
    cluster.advance(1000)
    assert writer.replica.status.lead
    assert [versions(other, key) for key in (b"plain", b"known", b"late")] == [0, 0, 0]


def test_a_full_log_refuses_writes_and_expires_no_lease():
    """While there is no space, writes are refused, reads work, and all leases stay alive."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    replica.execute(LeaseGrant(2000, 9))
    cluster.system.is_full = True
    first = replica.propose(PUT)
    replica.settle()
    assert isinstance(error_of(first), NoSpace)
    second = replica.propose(PUT)
    replica.settle()
    assert isinstance(error_of(second), NoSpace)
    seen: list[object] = []
    replica.replica.read(seen.append)
    replica.settle()
    assert seen == [None]
    cluster.advance(6000)
    cluster.system.is_full = False
    cluster.advance(1500)
    assert replica.renew(9) == 2000
    replica.execute(PUT)
    assert versions(replica) == 1


def test_a_command_too_large_for_a_batch_is_refused():
    """The error names the limit, and later commands are not held up."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    large = replica.propose(Put(b"large", bytes(COMMAND_BYTES_MAX)))
    small = replica.propose(PUT)
    replica.settle()
    error = error_of(large)
    assert isinstance(error, RequestTooLarge)
    assert error.details["limit"] == COMMAND_BYTES_MAX
    assert small.outcome.error is None
    half = [replica.propose(Put(b"half", bytes(COMMAND_BYTES_MAX // 2))) for _ in range(5)]
    replica.settle()
    assert all(each.outcome.error is None for each in half)
    assert max(len(each.data) for each in cluster.system.batches.values()) < BATCH_BYTES_MAX


def test_no_batch_exceeds_the_logs_size_limit():
    """The largest command still fits together with the most renewals and messages that a batch may
    carry."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    replica.execute(LeaseGrant(5000, 9))
    cluster.advance(TICK_MS)
    answers: list[Any] = []
    leases = [*range(1 << 62, (1 << 62) + 9999), 9]
    replica.sequencer.renew(leases, answers.append)
    replica.sequencer.broadcast(bytes(MESSAGE_BYTES_MAX))
    overhead = len(replica.replica.encode(Proposal(PUT, None)))
    largest = replica.propose(Put(b"key", bytes(COMMAND_BYTES_MAX - overhead)))
    cluster.advance(500)
    assert largest.outcome.error is None
    assert answers == [[0] * 9999 + [5000]]
    sizes = [len(batch.data) for batch in cluster.system.batches.values()]
    assert COMMAND_BYTES_MAX < max(sizes) < BATCH_BYTES_MAX


def test_manual_membership_changes_are_refused():
    """Replicas join and leave automatically; a request to add one is refused with that
    explanation."""
    cluster = Cluster()
    answer = cluster.replicas[0].propose(MemberAdd(["http://127.0.0.1:8"], member=8))
    cluster.replicas[0].settle()
    assert isinstance(error_of(answer), InvalidRequest)


# ---------------------------------------------------------------- leases


def test_a_lease_ends_after_its_time_and_not_before():
    """A lease lives as long as it is renewed at any replica, and ends soon after."""
    cluster = Cluster()
    one, other = cluster.replicas
    one.execute(LeaseGrant(1000, 9))
    for _ in range(5):
        cluster.advance(700)
        assert other.renew(9) == 1000
    cluster.advance(800)
    assert one.machine.keyspace.leases.get(9) is not None
    cluster.advance(1500)
    assert one.machine.keyspace.leases.get(9) is None
    assert other.renew(9) == 0
    assert len(cluster.chains) == 1


def test_a_paused_replica_expires_no_renewed_lease():
    """An expiry written by a replica that was paused is void if another replica has renewed the
    lease."""
    cluster = Cluster()
    sleeper, other = cluster.replicas
    sleeper.execute(LeaseGrant(1000, 9))
    cluster.advance(300)
    applied_position = sleeper.sequencer.place.position
    assert other.renew(9) == 1000
    expire = sleeper.replica.encode_all([_expiry(sleeper, 9)])[0]
    batch = BatchContents(
        1,
        0,
        term=other.sequencer.place.term,
        applied_position=applied_position,
        expiries=[(9, expire)],
    )
    cluster.system.append("late", applied_position, encode_batch(batch))
    cluster.advance(300)
    assert other.machine.keyspace.leases.get(9) is not None
    batch.applied_position = cluster.system.end
    cluster.system.append("right", batch.applied_position, encode_batch(batch))
    cluster.advance(TICK_MS)
    assert other.machine.keyspace.leases.get(9) is None
    assert len(cluster.chains) == 1


def _expiry(replica: HandReplica, lease: int) -> Proposal:
    record = replica.machine.keyspace.leases.get(lease)
    term = replica.replica.status.term
    return Proposal(LeaseExpire(lease, term, granted_at(record)), None, cause="expired")


def test_a_renewal_counts_from_when_it_is_applied():
    """A renewal that came long after the last turn gives the full TTL from then on."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    replica.execute(LeaseGrant(1000, 9))
    cluster.now_ms += 90
    replica.sequencer.renew([9], lambda answer: None)
    replica.ask()
    replica.turn()
    assert replica.sequencer.remaining([9]) == [1000]


def test_an_outage_restarts_every_ttl():
    """No lease could be renewed while the log was unreachable, so none that is still in use expires
    afterwards."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    replica.execute(LeaseGrant(4000, 9))
    cluster.advance(1000)
    for each in cluster.replicas:
        each.is_away = True
    cluster.advance(20_000)
    for each in cluster.replicas:
        each.is_away = False
    cluster.advance(3500)
    assert replica.machine.keyspace.leases.get(9) is not None
    cluster.advance(2000)
    assert replica.machine.keyspace.leases.get(9) is None


def test_leases_end_without_the_replica_on_duty():
    """When the replica on duty is gone, the others end expired leases without a takeover delay."""
    cluster = Cluster(3)
    other = next(each for each in cluster.replicas if each is not cluster.duty_replica)
    other.execute(LeaseGrant(1000, 9))
    cluster.asleep.append(cluster.duty_replica)
    cluster.advance(1000 + LAG_MS + 3 * TICK_MS)
    assert other.machine.keyspace.leases.get(9) is None


# ---------------------------------------------------------------- duties


def test_one_replica_is_on_duty():
    """One replica is on duty at a time; when it falls silent, another takes over in a new term."""
    cluster = Cluster(3)
    assert [each.replica.is_leader for each in cluster.replicas].count(True) == 1
    former, term = cluster.duty_replica, cluster.replicas[0].replica.status.term
    for _ in range(5):
        former.execute(PUT)
    cluster.asleep.append(former)
    cluster.advance(3000)
    others = [each for each in cluster.replicas if each is not former]
    assert [each.replica.is_leader for each in others].count(True) == 1
    assert others[0].replica.status.term == others[0].machine.term == term + 1
    # What it wanted to do when it fell asleep does not count any more.
    former.replica.propose_internal(Compact(3), "automatic")
    cluster.asleep.clear()
    former.turn()
    former.ask()
    cluster.advance(300)
    assert not former.replica.is_leader
    assert others[0].machine.keyspace.compact_revision == 0
    assert len(cluster.chains) == 1


def test_a_replica_that_has_loaded_a_snapshot_leaves_the_duties_alone():
    """The heartbeats that a snapshot replaces do not count as silence of the replica on duty."""
    cluster = Cluster()
    on_duty = cluster.duty_replica
    [sleeper] = [each for each in cluster.replicas if each is not on_duty]
    cluster.asleep.append(sleeper)
    cluster.advance(5000)
    on_duty.execute(PUT)
    on_duty.save()
    fresh = HandReplica(cluster, 3)
    fresh.database = on_duty.database
    fresh.start()
    sleeper.replica.stop_applying()
    sleeper.sequencer.restart(fresh.sequencer.place)
    sleeper.replica.take_over(fresh.machine)
    cluster.asleep.clear()
    cluster.advance(1000)
    assert cluster.duty_replica is on_duty


def test_calls_to_an_unreachable_log_back_off():
    """An append and a query are each retried after 100, 200, 400 and then every 800 ms."""
    cluster = Cluster(1)
    [replica] = cluster.replicas
    replica.is_away = True
    replica.propose(PUT)
    replica.replica.read(lambda error: None)
    with patch.object(replica, "_answer", wraps=replica._answer) as answer:
        cluster.advance(3000)
    kinds = Counter(type(call.args[0]).__name__ for call in answer.call_args_list)
    assert kinds == {"AppendBatch": 6, "GetEnd": 6}


def test_a_stopping_replica_hands_its_duties_over():
    """After a clean stop, the other replicas need not wait to take over."""
    cluster = Cluster(3)
    former = cluster.duty_replica
    former.sequencer.leave()
    former.settle()
    assert former.sequencer.pending == 0
    cluster.asleep.append(former)
    cluster.advance(TICK_MS)
    assert any(each.replica.is_leader for each in cluster.replicas if each is not former)


def test_the_cluster_knows_its_replicas(monkeypatch: pytest.MonkeyPatch):
    """Replicas are recorded when they join, and forgotten when they say goodbye or fall silent."""
    monkeypatch.setattr(liveness, "GONE_MS", 4000)
    monkeypatch.setattr(sequencer, "BEAT_MS", 1000)
    cluster = Cluster(3)
    cluster.advance(3000)
    one, two, three = cluster.replicas
    assert one.machine.conf_state.voters == (1, 2, 3)
    three.execute(MemberPublish(3, "three", [], 33))
    three.sequencer.leave()
    three.settle()
    cluster.asleep.append(three)
    cluster.advance(5000)
    assert list(one.machine.conf_state.voters) == [1, 2]
    assert not one.machine.members
    cluster.asleep.append(two if cluster.duty_replica is one else one)
    cluster.advance(8000)
    assert len(cluster.duty_replica.machine.conf_state.voters) == 1


def test_the_format_is_that_of_the_oldest_replica():
    """A release's new format is used once every replica knows it, or the older replicas have
    left."""
    first = features.SHARED_LOGS
    cluster = Cluster(3, format=first)
    cluster.advance(3000)
    one, two, three = cluster.replicas
    one.execute(MemberPublish(1, "one", [], 11, first + 2))
    two.execute(MemberPublish(2, "two", [], 22, first + 1))
    three.execute(MemberPublish(3, "three", [], 33, first))
    cluster.advance(TICK_MS)
    assert one.machine.format == first
    three.sequencer.leave()
    three.settle()
    cluster.asleep.append(three)
    cluster.advance(5000)
    assert (one.machine.format, two.machine.format) == (first + 1, first + 1)


def test_messages_reach_the_others():
    """A replica's message reaches every other replica once, and changes no state."""
    cluster = Cluster(3)
    heard: list[tuple[int, int, bytes]] = []

    def hear(own: int, member: int, message: bytes) -> None:
        heard.append((own, member, message))

    for each in cluster.replicas:
        each.sequencer.on_message = partial(hear, each.member)
    index = cluster.replicas[0].machine.index
    cluster.replicas[0].sequencer.broadcast(b"hello")
    cluster.advance(TICK_MS)
    assert heard == [(2, 1, b"hello"), (3, 1, b"hello")]
    assert cluster.replicas[0].machine.index == index


# ---------------------------------------------------------------- starting again


def test_a_restart_resumes_in_the_middle_of_a_batch():
    """A restart resumes after the last entry in the database, and applies nothing twice."""
    cluster = Cluster()
    replica, other = cluster.replicas
    for _ in range(5):
        other.propose(PUT)
    other.settle()
    replica.follow()
    replica.replica.turn()
    replica.replica.apply(2)
    replica.save()
    replica.start()
    assert versions(replica) == 2
    cluster.advance(300)
    assert versions(replica) == 5
    assert len(cluster.chains) == 1


def test_a_snapshot_replaces_trimmed_batches():
    """A replica that was paused for too long resumes from another replica's state."""
    cluster = Cluster()
    sleeper, other = cluster.replicas
    cluster.asleep.append(sleeper)
    lost = sleeper.propose(PUT)
    sleeper.turn()
    requests = sleeper.sequencer.requests()
    for number in range(10):
        other.execute(Put(b"other", b"%d" % number))
    other.save()
    fresh = HandReplica(cluster, 3)
    fresh.database = other.database
    fresh.start()
    sleeper.replica.stop_applying()
    sleeper.sequencer.restart(fresh.sequencer.place)
    sleeper.replica.take_over(fresh.machine)
    assert isinstance(error_of(lost), OutcomeUnknown)
    assert not error_of(lost).details["ask_again"]
    for request in requests:
        sleeper.sequencer.answer(request, LogUnreachable("too late"))
    cluster.asleep.clear()
    cluster.advance(300)
    sleeper.execute(PUT)
    cluster.advance(TICK_MS)
    assert len(cluster.chains) == 1
    assert (versions(sleeper, b"other"), versions(other)) == (10, 1)


def test_a_rolled_back_log_is_refused():
    """A replica does not continue on a different history: a shorter log, or other batches."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    replica.execute(PUT)
    last = cluster.system.end
    other = LoggedBatch(last, "other", 0, encode_batch(BatchContents(9, 0)))
    cluster.system.batches[last] = other
    with pytest.raises(LogRewound, match="rolled back"):
        replica.follow()
    replica.save()
    replica.start()
    with pytest.raises(LogRewound, match="rolled back"):
        replica.follow()
    cluster.system.end = last - 1
    replica.replica.read(lambda error: None)
    replica.turn()
    with pytest.raises(LogRewound, match="rolled back"):
        replica.ask()


def test_foreign_batches_stop_the_replicas():
    """Data that anything but a replica writes to the log stops the replicas, and changes
    nothing."""
    cluster = Cluster()
    cluster.system.append("strange", cluster.system.end, b"\x93\x01")
    with pytest.raises(LogRefused, match="unreadable batch"):
        cluster.replicas[0].follow()


def test_the_log_position_is_stored_with_the_state():
    """A start resumes from the log position in the database, or from the beginning if there is
    none."""
    cluster = Cluster()
    replica = cluster.replicas[0]
    replica.execute(PUT)
    place = replica.sequencer.place
    replica.save()
    replica.start()
    assert replica.sequencer.place == place
    assert place_of({}) == LogPlace()
    assert (trim_until(5000), trim_until(5)) == (5000 - ports.WINDOW, 0)


# ---------------------------------------------------------------- the time of day


def test_one_wrong_clock_changes_nothing():
    """A replica whose clock is a day ahead stamps its writes with the other replicas' time."""
    cluster = Cluster(3)
    wrong = cluster.replicas[0]
    wrong.execute(PUT)
    clock_ms = wrong.machine.clock_ms
    wrong.wall_ahead_ms = 86_400_000
    cluster.advance(1000)
    wrong.execute(PUT)
    assert wrong.machine.clock_ms - clock_ms < 2000
    wrong.wall_ahead_ms = -86_400_000
    cluster.advance(1000)
    wrong.execute(PUT)
    assert 1500 < wrong.machine.clock_ms - clock_ms < 3000


def test_a_new_replica_learns_the_time_from_the_others():
    """A replica that starts with a wrong clock soon learns the time from the others."""
    cluster = Cluster(2)
    cluster.replicas[0].execute(PUT)
    clock_ms = cluster.replicas[0].machine.clock_ms
    newcomer = HandReplica(cluster, 3)
    newcomer.wall_ahead_ms = 86_400_000
    cluster.replicas.append(newcomer)
    cluster.advance(4 * TICK_MS)
    newcomer.execute(PUT)
    assert newcomer.machine.clock_ms - clock_ms < 2000


def test_a_requeued_command_keeps_its_deadline_after_its_caller_timed_out():
    """A write with an unknown outcome is not written late, even if its batch is rejected."""
    cluster = Cluster()
    writer, other = cluster.replicas
    answer = writer.propose(PUT, until_ms=writer.replica.now_ms + 1000)
    writer.turn()
    [request] = writer.sequencer.requests()
    cluster.advance(VALID_MS - 1000)
    assert isinstance(error_of(answer), OutcomeUnknown)
    writer.sequencer.answer(request, ports.Appended(cluster.system.end, is_new=False))
    writer.settle()
    cluster.advance(TICK_MS)
    assert versions(other) == 0
