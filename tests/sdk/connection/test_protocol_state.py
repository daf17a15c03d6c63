"""The client's protocol state across connections, without loop, socket or clock."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Raw

from coordinator_sdk._connection.calls import NO_RETRY, PendingCall, decode_nothing
from coordinator_sdk._connection.client_stream import ClientStream
from coordinator_sdk._connection.framing import frame
from coordinator_sdk._connection.protocol_state import (
    BATCH_REQUESTS_MAX,
)
from coordinator_sdk.elections import _LeaderStream as LeaderStream
from coordinator_sdk.errors import (
    ClientClosed,
    ClusterMismatch,
    Compacted,
    ConnectFailed,
    ConnectionLost,
    CoordinatorError,
    Internal,
    NoLeader,
    NotFound,
    OutcomeUnknown,
    Unavailable,
)
from coordinator_sdk.kv._events import EventStream
from coordinator_sdk.protocol import cluster, kv, services, topics
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Failure, Header, Stream
from coordinator_sdk.services._watch_stream import InstancesStream
from coordinator_sdk.topics._message_stream import MessageStream
from tests.sdk.connection.wire import Answer, Wire
from tests.sdk.model import DECODER, Cluster


@pytest.fixture
def wire() -> Wire:
    """A connected client."""
    wire = Wire()
    wire.connect()
    return wire


def test_requests_of_one_turn_leave_in_one_frame(wire: Wire) -> None:
    """Everything queued leaves in one frame, with ids that count up and a floor."""
    answers = [wire.put(), wire.get(), wire.put()]
    taken = wire.session.take(wire.now)
    assert taken is not None
    floor, batch = taken
    assert floor == batch[0][0]
    assert [id - floor for id, _ in batch] == [0, 1, 2]
    assert wire.session.take(wire.now) is None
    assert not any(answer.done() for answer in answers)


def test_a_stream_that_is_closed_while_it_opens_is_cancelled_once_it_exists(wire: Wire) -> None:
    """A member that waits for a read before it opens a stream ignores an earlier cancellation."""
    stream = MessageStream(topics.TopicSubscribe("default", ">"), credit=3)
    wire.session.open(stream)
    wire.send()
    cancellation = kv.Cancel(stream.id)
    wire.session.close(stream)
    assert wire.session.take(wire.now), "the first cancellation is sent, and has no effect"
    wire.receive(wire.answers.popleft())
    assert [call.body for call in wire.session.queue] == [cancellation]


def test_an_answer_reaches_its_call_in_any_order(wire: Wire) -> None:
    """Answers are matched to calls by id, in any order; unknown ids are ignored."""
    first, second = wire.get(b"a"), wire.get(b"b")
    taken = wire.session.take(wire.now)
    assert taken is not None
    [(one, _), (two, _)] = taken[1]
    b = kv.RangeResult(5, [kv.KeyValue(b"b")])
    a = kv.RangeResult(5, [kv.KeyValue(b"a")])
    items = [
        MSGPACK.encode_result(999, 5, b),
        MSGPACK.encode_result(two, 5, b),
        MSGPACK.encode_result(one, 5, a),
        MSGPACK.encode_result(one, 5, b),
        MSGPACK.encode_failure(two, NoLeader("late")),
    ]
    wire.receive(MSGPACK.join_frame(Header(77, 1, 1, 5), items))
    assert (first.value.kvs[0].key, second.value.kvs[0].key) == (b"a", b"b")
    assert wire.session.revision == 5


def test_the_window_limits_writes_in_flight(wire: Wire) -> None:
    """At most 256 writes are sent after the oldest unanswered one; reads pass, and order is
    kept."""
    puts = [wire.put(b"%d" % number) for number in range(600)]
    read = wire.get()
    taken = wire.session.take(wire.now)
    assert taken is not None
    floor, batch = taken
    assert len(batch) == 257
    assert isinstance(batch[-1][1], kv.Range)
    assert wire.session.take(wire.now) is None
    # All but the oldest are answered: the window does not move.
    assert wire.member is not None
    items = wire.member.handle(MSGPACK.encode_requests(floor, batch))
    wire.receive(wire.member.frame(items[1:]))
    assert read.done()
    assert wire.session.take(wire.now) is None
    wire.receive(wire.member.frame(items[:1]))
    wire.settle()
    assert all(answer.error is None and answer.answers == 1 for answer in puts)
    revisions = [answer.value.revision for answer in puts]
    assert revisions == sorted(revisions)


def test_a_frame_has_a_limit(wire: Wire) -> None:
    """One frame carries a bounded number of requests."""
    for _ in range(BATCH_REQUESTS_MAX + 10):
        wire.session.submit(PendingCall(cluster.Ping(), decode_nothing, NO_RETRY, Answer()))
    first, second = wire.session.take(wire.now), wire.session.take(wire.now)
    assert first is not None
    assert second is not None
    assert (len(first[1]), len(second[1])) == (BATCH_REQUESTS_MAX, 10)


def test_large_requests_wait_for_frames_of_their_own(wire: Wire) -> None:
    """Requests too large for one frame are sent in order, piece by piece, and are in doubt only
    once sent; reads and keepalives need not wait behind them. The same holds for retries."""
    puts = [wire.put(b"%d" % number, bytes(400)) for number in range(300)]
    beat = Answer()

    def send() -> list[Any]:
        taken = wire.session.take(wire.now)
        assert taken is not None
        payload = frame(*taken, 0, 1000, wire.session.refuse, wire.session.put_back)
        assert 0 < len(payload) <= 1000
        assert wire.member is not None
        _, requests, _, _ = DECODER.decode_timed(payload)
        wire.answers.append(wire.member.frame(wire.member.handle(payload)))
        return [type(request.body) for request in requests]

    assert set(send()) == {kv.Put}
    wire.session.submit(PendingCall(cluster.Ping(), decode_nothing, NO_RETRY, beat))
    wire.get()
    assert send()[:2] == [cluster.Ping, kv.Range]
    wire.disconnect()
    assert sum(call.in_doubt for call in wire.session._calls.values()) <= 4
    wire.connect()
    while not all(answer.done() for answer in puts):
        send()
        while wire.answers:
            wire.receive(wire.answers.popleft())
    assert [answer.error for answer in puts if answer.error] == []
    revisions = [answer.value.revision for answer in puts]
    assert revisions == sorted(set(revisions))


def test_a_cancelled_call_is_not_sent(wire: Wire) -> None:
    """A call that is cancelled before it is sent is never applied."""
    answer = wire.put()
    answer.is_cancelled = True
    assert wire.session.take(wire.now) is None
    assert not wire.cluster.applied


def test_a_change_in_doubt_is_sent_again_with_its_id(wire: Wire) -> None:
    """A change whose answer was lost is sent again under its id, and applied once."""
    answer = wire.put()
    wire.send()
    wire.disconnect()
    assert not answer.done()
    wire.connect()
    wire.settle()
    assert answer.value.revision == 2
    assert list(wire.cluster.applied.values()) == [1]


def test_a_forgotten_client_learns_that_the_outcome_is_unknown(wire: Wire) -> None:
    """If the cluster does not know the client any more, a change in doubt is not repeated."""
    in_doubt, read = wire.put(), wire.get()
    wire.send()
    wire.disconnect()
    unsent = wire.put(b"later")
    wire.cluster.clients.clear()
    wire.connect()
    wire.settle()
    assert isinstance(in_doubt.error, OutcomeUnknown)
    assert read.error is None
    assert unsent.error is None
    assert set(wire.cluster.applied.values()) == {1}


def test_a_refused_change_is_retried(wire: Wire) -> None:
    """A change that the cluster cannot serve now is sent again under its id, after a pause."""
    wire.cluster.refuse = lambda body: NoLeader("electing")
    answer = wire.put()
    wire.settle()
    assert not answer.done()
    due = wire.session.next_at()
    assert due is not None
    wire.cluster.refuse = lambda body: None
    wire.session.tick(wire.now)
    assert due <= wire.now + 0.05
    wire.now += 0.05
    wire.session.tick(wire.now)
    wire.settle()
    assert answer.value.revision == 2


def test_a_change_refused_and_forgotten_is_sent_as_new(wire: Wire) -> None:
    """A change that was only ever refused is safe to send under a new id."""
    wire.cluster.refuse = lambda body: NoLeader("electing")
    answer = wire.put()
    wire.settle()
    wire.disconnect()
    wire.cluster.clients.clear()
    wire.cluster.refuse = lambda body: None
    wire.connect()
    wire.settle()
    assert answer.value.revision == 2


def test_a_refused_change_gets_a_new_id_on_another_connection() -> None:
    """The new id lets its refusal be reported as certain; its deadline stays the same."""
    wire = Wire(timeout=30.0)
    wire.connect()
    refusal = Unavailable("unhealthy")
    wire.cluster.refuse = lambda body: refusal if isinstance(body, kv.Put) else None
    answer = wire.put()
    wire.settle()
    [former] = wire.session._calls
    wire.now += 20
    wire.disconnect()
    wire.connect()
    wire.settle()
    assert former not in wire.session._calls
    wire.now += 11
    wire.session.tick(wire.now)
    assert isinstance(answer.error, Unavailable)


def test_a_change_refused_after_doubt_stays_in_doubt(wire: Wire) -> None:
    """A refusal after a lost answer does not prove that the change was never applied."""
    answer = wire.put()
    wire.send()
    wire.disconnect()
    wire.cluster.refuse = lambda body: (
        None if isinstance(body, cluster.Hello) else NoLeader("electing")
    )
    wire.connect()
    wire.settle()
    wire.disconnect()
    wire.cluster.clients.clear()
    wire.connect()
    wire.settle()
    assert isinstance(answer.error, OutcomeUnknown)


def test_an_overdue_call_reports_what_is_known_of_it() -> None:
    """After the deadline a call says whether it was sent, may have been applied, or was refused."""
    wire = Wire(timeout=30.0)
    unsent = wire.put()
    assert wire.session.take(wire.now) is None
    wire.now += 31
    wire.session.tick(wire.now)
    assert isinstance(unsent.error, ConnectFailed)
    wire.connect()
    change, read = wire.put(), wire.get()
    wire.session.take(wire.now)
    wire.now += 31
    wire.session.tick(wire.now)
    assert isinstance(change.error, OutcomeUnknown)
    assert isinstance(read.error, ConnectionLost)
    wire.cluster.refuse = lambda body: NoLeader("electing")
    refused = wire.put()
    wire.settle()
    wire.now += 31
    wire.session.tick(wire.now)
    assert isinstance(refused.error, NoLeader)
    assert not wire.session.busy()


def test_keepalives_fail_with_their_connection(wire: Wire) -> None:
    """Keepalives are not resent on a new connection: a late one would give a wrong deadline."""
    answer = Answer()
    wire.session.submit(PendingCall(cluster.Ping(), decode_nothing, NO_RETRY, answer))
    wire.send()
    wire.disconnect()
    assert isinstance(answer.error, ConnectionLost)


def test_another_cluster_is_refused(wire: Wire) -> None:
    """A client does not continue with a cluster other than the one it knows."""
    wire.disconnect()
    wire.cluster = Cluster(cluster_id=88)
    with pytest.raises(ClusterMismatch):
        wire.connect()


def test_an_unreadable_answer_fails_its_call_only(wire: Wire) -> None:
    """An answer of the wrong shape fails one call with Internal; the others are unaffected."""
    bad, good = wire.put(), wire.get()
    taken = wire.session.take(wire.now)
    assert taken is not None
    items = [
        MSGPACK.encode_result(taken[1][0][0], 5, cluster.Ping()),
        MSGPACK.encode_result(taken[1][1][0], 5, kv.RangeResult(5)),
    ]
    wire.receive(MSGPACK.join_frame(Header(77, 1, 1, 5), items))
    assert isinstance(bad.error, Internal)
    assert good.value.revision == 5


def test_closing_fails_everything(wire: Wire) -> None:
    """Nothing is left waiting when the client is closed."""
    sent = wire.put()
    wire.send()
    unsent = wire.put()
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.session.fail_all(ClientClosed("closed"))
    assert isinstance(sent.error, ClientClosed)
    assert isinstance(unsent.error, ClientClosed)
    assert isinstance(stream.error, ClientClosed)
    assert not wire.session.busy()


# ----------------------------------------------------------------- streams


def drain(stream: ClientStream[Any]) -> list[Any]:
    """Read everything a stream has."""
    items = []
    while stream.items:
        items.append(stream.take())
    return items


def test_a_watch_resumes_where_it_was(wire: Wire) -> None:
    """After a broken connection a watch resumes at the first revision not received."""
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    assert stream.ready
    wire.put()
    wire.settle()
    wire.disconnect()
    wire.cluster.apply(kv.Put(b"k", b"while away"))
    wire.cluster.apply(kv.Put(b"other"))
    wire.connect()
    wire.settle()
    assert [event.revision for event in drain(stream)] == [2, 3]
    assert stream.resumes == 1


def test_a_watch_from_now_misses_nothing_before_its_first_event(wire: Wire) -> None:
    """A watch from now that loses its connection before any event still reports from then on."""
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    wire.disconnect()
    wire.cluster.apply(kv.Put(b"k"))
    wire.connect()
    wire.settle()
    assert [event.revision for event in drain(stream)] == [2]


def test_events_seen_before_are_dropped(wire: Wire) -> None:
    """Events of revisions already received are not delivered again."""
    stream = EventStream(kv.Watch(b"k", start_revision=5))
    wire.session.open(stream)
    wire.send()

    def send(revision: int, *revisions: int) -> None:
        events = [kv.Event(0, kv.KeyValue(b"k", mod_revision=at)) for at in revisions]
        value = MSGPACK.encode_value(kv.WatchEvents(revision, events))
        item = MSGPACK.encode_stream([stream.id], value)
        wire.receive(MSGPACK.join_frame(Header(77, 1, 1, 9), [item]))

    send(4, 3, 4)
    send(6, 4, 5, 6)
    send(6, 6)
    send(7, 7)
    assert [event.revision for event in drain(stream)] == [5, 6, 7]
    assert stream.next_revision == 8


def test_a_watch_ends_with_an_error_when_history_is_gone(wire: Wire) -> None:
    """A watch whose next history is compacted ends with Compacted, after what it received."""
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    wire.disconnect()
    for _ in range(5):
        wire.cluster.apply(kv.Put(b"k"))
    wire.cluster.apply(kv.Compact(5))
    wire.connect()
    wire.settle()
    assert isinstance(stream.error, Compacted)
    assert stream.error.details == {"compact_revision": 5}


def test_progress_moves_the_resume_point(wire: Wire) -> None:
    """A progress notice moves the resume point of a quiet watch."""
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    item = MSGPACK.encode_stream([stream.id], MSGPACK.encode_value(kv.WatchProgress(41)))
    wire.receive(MSGPACK.join_frame(Header(77, 1, 1, 41), [item]))
    wire.disconnect()
    request = stream.request()
    assert isinstance(request, kv.Watch)
    assert request.start_revision == 42


def test_the_server_never_sends_beyond_the_credit(wire: Wire) -> None:
    """A reader that does not read holds the server back; reading lets it continue."""
    stream = EventStream(kv.Watch(b"k"), credit=4)
    wire.session.open(stream)
    wire.settle()
    for _ in range(20):
        wire.cluster.apply(kv.Put(b"k"))
    wire.settle()
    assert len(stream.items) == 4
    seen: list[int] = []
    while len(seen) < 20:
        assert len(stream.items) <= 4
        seen.append(stream.take().revision)
        if due := stream.credit_due():
            wire.session.grant(stream, due)
        wire.settle()
    assert seen == list(range(2, 22))


def test_closing_a_stream_notifies_the_server(wire: Wire) -> None:
    """Closing a stream notifies the server, and nothing more arrives."""
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    wire.session.close(stream)
    wire.put()
    wire.settle()
    assert wire.member is not None
    assert wire.member.streams == {}
    assert not stream.items
    assert not wire.session.has_streams()


def test_watches_of_the_same_key_share_an_event(wire: Wire) -> None:
    """An event that a member sends to several watches at once is decoded once, and queued for
    each."""
    first, second = EventStream(kv.Watch(b"k")), EventStream(kv.Watch(b"k"))
    for stream in (first, second):
        wire.session.open(stream)
    wire.settle()
    revision = first.next_revision
    event = kv.Event(0, kv.KeyValue(b"k", revision, revision, 1, 0, b"v"))
    item = Raw(MSGPACK.encode_value(kv.WatchEvents(revision, [event])))
    both = Stream([first.id, second.id], item)
    wire.session.receive(wire.session.header, [both, both], wire.now)
    assert [first.next_revision, second.next_revision] == [revision + 1] * 2
    assert first.take() is second.items[0]
    assert (len(first.items), len(second.items)) == (0, 1)


def test_a_stream_closed_before_it_was_sent_is_never_opened(wire: Wire) -> None:
    """A stream that is closed in the turn that opened it does not reach the server."""
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.session.close(stream)
    assert wire.session.take(wire.now) is None


def test_a_refused_stream_is_opened_again(wire: Wire) -> None:
    """A stream that the cluster cannot serve now is opened again after a pause."""
    wire.cluster.refuse = lambda body: NoLeader("electing")
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    assert not stream.done()
    wire.cluster.refuse = lambda body: None
    wire.now += 1
    wire.session.tick(wire.now)
    wire.settle()
    assert stream.ready


def test_a_permanently_refused_stream_ends_with_the_error(wire: Wire) -> None:
    """A stream that is refused for good ends with that error."""
    wire.cluster.refuse = lambda body: NotFound("no such thing")
    stream = EventStream(kv.Watch(b"k"))
    wire.session.open(stream)
    wire.settle()
    assert isinstance(stream.error, NotFound)
    assert not wire.session.has_streams()


def test_a_subscription_from_now_resumes_without_gap(wire: Wire) -> None:
    """Once established, a subscription from now on misses nothing across connections."""
    stream = MessageStream(topics.TopicSubscribe("default", "a.>"))
    publish = wire.cluster.apply_TopicPublish
    publish(topics.TopicPublish("default", "a.b", b"before"))
    wire.session.open(stream)
    wire.settle()
    wire.disconnect()
    publish(topics.TopicPublish("default", "a.b", b"1"))
    publish(topics.TopicPublish("default", "a.c.d", b"2"))
    wire.connect()
    wire.settle()
    publish(topics.TopicPublish("default", "a.b", b"3"))
    wire.settle()
    assert [message.payload for message in drain(stream)] == [b"1", b"2", b"3"]


def test_a_resumed_service_watch_yields_only_changes(wire: Wire) -> None:
    """After a broken connection the list of instances is yielded again only if it differs."""
    stream = InstancesStream("default", "web", lambda instance: True)
    wire.session.open(stream)
    wire.settle()
    assert [instances for _, instances in drain(stream)] == [[]]
    wire.disconnect()
    wire.connect()
    wire.settle()
    assert drain(stream) == []
    session = wire.cluster.apply_LeaseGrant(kv.LeaseGrant(1000)).lease
    register = services.ServiceRegister("default", "web", session, "one")
    wire.cluster.apply(register)
    wire.settle()
    wire.disconnect()
    wire.cluster.expire(session)
    wire.connect()
    wire.settle()
    lists = [[instance.instance for instance in instances] for _, instances in drain(stream)]
    assert lists == [["one"], []]


def test_an_observer_falls_back_to_the_current_state(wire: Wire) -> None:
    """An observer whose history is gone begins again with the current state."""
    stream = LeaderStream("default", "boss", start_revision=7)
    assert stream.survives(Compacted("gone"))
    assert stream.request().start_revision == 0  # type: ignore[attr-defined]
    assert not stream.survives(Compacted("gone"))
    assert not stream.survives(NotFound("no"))


# ----------------------------------------------------------------- everything at once


@pytest.mark.medium
@settings(max_examples=150)
@given(st.integers(0, 1 << 32), st.booleans())
def test_nothing_is_lost_or_doubled(seed: int, evicts: bool) -> None:
    """Under cuts, late and double answers, refusals and evictions all promises hold.

    Every change is applied at most once, every call gets one answer that tells the truth, a
    watch sees the history exactly, and a subscription every message exactly once.
    """
    chance = random.Random(seed)
    wire = Wire()
    watch = EventStream(kv.Watch(b"k", b"l"), credit=3)
    subscription = MessageStream(topics.TopicSubscribe("default", ">"), credit=3)
    seen: list[Any] = []
    messages: list[Any] = []
    unrefused = (cluster.Hello, kv.Credit, kv.Cancel)
    puts: list[Answer] = []
    reads: list[Answer] = []
    wire.connect()
    wire.session.open(watch)
    wire.session.open(subscription)
    wire.settle()

    def read_streams() -> None:
        for stream, into in ((watch, seen), (subscription, messages)):
            while stream.items and chance.random() < 0.7:
                into.append(stream.take())
                if due := stream.credit_due():
                    wire.session.grant(stream, due)

    def publish() -> None:
        wire.cluster.apply(topics.TopicPublish("default", chance.choice("abc"), b""))

    for _ in range(chance.randrange(10, 80)):
        wire.cluster.refuse = lambda body: (
            NoLeader("electing")
            if chance.random() < 0.1 and not isinstance(body, unrefused)
            else None
        )
        wire.now += chance.random()
        match chance.randrange(9):
            case 0 | 1:
                puts.append(wire.put(b"k%d" % chance.randrange(3), b"%d" % len(puts)))
            case 2:
                reads.append(wire.get(b"k1"))
            case 3:
                wire.send()
                wire.pump()
            case 4 if wire.answers:
                frame = wire.answers.popleft()
                wire.receive(frame)
                if chance.random() < 0.3:
                    wire.receive(frame)
            case 5:
                wire.session.tick(wire.now)
            case 6 if wire.member is not None and chance.random() < 0.5:
                wire.disconnect()
                if evicts and chance.random() < 0.3:
                    wire.cluster.clients.clear()
            case 7 if wire.member is None:
                wire.connect()
            case 8:
                publish()
        read_streams()

    wire.cluster.refuse = lambda body: None
    if wire.member is None:
        wire.connect()
    for _ in range(200):
        wire.now += 10
        wire.session.tick(wire.now)
        wire.settle()
        read_streams()
    assert set(wire.cluster.applied.values()) <= {1}
    assert all(answer.answers == 1 for answer in (*puts, *reads))
    written = {event.kv.value: revision for revision, event in wire.cluster.history}
    for number, answer in enumerate(puts):
        value = b"%d" % number
        if answer.error is None:
            assert written[value] == answer.value.revision
        else:
            assert evicts
            assert isinstance(answer.error, OutcomeUnknown)
    assert not any(isinstance(answer.error, CoordinatorError) for answer in reads)
    assert [event.revision for event in seen] == [at for at, _ in wire.cluster.history]
    wanted = sorted((one.topic, one.sequence) for one in wire.cluster.messages)
    assert sorted((one.topic, one.sequence) for one in messages) == wanted
    for topic in "abc":
        assert [m.sequence for m in messages if m.topic == topic] == [
            m.sequence for m in wire.cluster.messages if m.topic == topic
        ]


@pytest.mark.parametrize("is_batch_limited", [False, True])
def test_a_burst_of_reads_does_not_delay_a_renewal(is_batch_limited: bool) -> None:
    """Reads that the member cannot start yet wait in the client, where a renewal overtakes them."""
    wire = Wire()
    wire.connect()
    in_flight_max = cluster.HelloResult(1, 0, False, 0, 0).max_in_flight
    reads = [wire.get() for _ in range(3 * in_flight_max)]
    wire.session.submit(PendingCall(kv.LeaseKeepAlive([1]), decode_nothing, NO_RETRY, Answer()))
    wire.session.is_batch_limited = is_batch_limited
    sent = []
    while wire.session.queue:
        if taken := wire.session.take(wire.now):
            sent += [type(body) for _, body in taken[1]]
    assert sent == [*[kv.Range] * in_flight_max, kv.LeaseKeepAlive]
    wire.disconnect()
    wire.connect()
    wire.settle()
    assert all(read.answers == 1 and read.error is None for read in reads)


def test_reads_that_wait_in_the_client_time_out() -> None:
    wire = Wire(timeout=5)
    wire.connect()
    reads = [wire.get() for _ in range(3000)]
    while wire.session.queue:
        wire.session.take(wire.now)
    wire.session.tick(wire.now + 5)
    assert all(read.error is not None for read in reads)
    assert not wire.session.busy()


def test_unanswered_topic_requests_do_not_hold_reads_back(wire: Wire) -> None:
    """Their handler may be in the same client, and need a read to answer them."""
    for _ in range(2000):
        wire.session.submit(PendingCall(cluster.Ping(), decode_nothing, NO_RETRY, Answer()))
    while wire.session.queue:
        wire.session.take(wire.now)
    read = wire.get()
    wire.settle()
    assert read.answers == 1


def test_a_refused_opening_is_repeated_with_the_present_credit(wire: Wire) -> None:
    """The member drops the credit that it has kept for a stream whose request it refuses."""
    stream = MessageStream(topics.TopicSubscribe("default", ">"), credit=10)
    stream.items.extend([topics.TopicMessage("a", 1, 1, 0, b"")] * 10)
    wire.session.open(stream)
    assert wire.session.take(wire.now)
    stream.items.clear()
    wire.session.grant(stream, 9)
    assert wire.session.take(wire.now)
    wire.session.receive(wire.session.header, [Failure(stream.id, "unavailable", "", {})], wire.now)
    wire.session.tick(wire.now + 5)
    taken = wire.session.take(wire.now + 5)
    assert taken is not None
    assert [getattr(body, "credit", None) for _, body in taken[1]] == [10]
