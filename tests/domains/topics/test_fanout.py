"""Subscriptions deliver messages in order, without gap or duplicate, or report them as gone."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from coordinator.domains.topics import fanout, model, replay
from coordinator.domains.topics.fanout import LiveSubscription
from coordinator_sdk.protocol.codec import JSON, MSGPACK
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicGap,
    TopicMessages,
    TopicPublish,
    TopicReady,
)
from tests.domains.fake_txn import whole
from tests.domains.topics.bench import NS, Bench, FakeOutlet
from tests.support.steps import steps_of


def walked_lag(bench: Bench, subscription: LiveSubscription) -> int:
    """Count what a subscription that is not live has still to get, topic by topic."""
    lag = 0
    for topic, record in whole(model.live_topics(bench.machine, NS, subscription.request.pattern)):
        start, end = model.messages(NS, topic, record.first_sequence)
        found = bench.machine.scan(start, end, 0)
        if found and found[-1].mod_revision > subscription.replay.revision:
            position = subscription.replay.positions.get(topic, 0)
            lag += sum(model.sequence_of(message.key) > position for message in found)
    return lag


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_latest_starts_with_the_next_message(bench):
    """A subscription from the latest gets what is published after its ready item."""
    bench.publish("a")
    subscription = bench.subscribe("a")
    ready = bench.items(subscription)[0]
    assert ready == TopicReady(bench.machine.published)
    bench.publish("a")
    bench.settle()
    bench.publish("a")
    bench.publish("b")
    bench.settle()
    assert bench.seen(subscription) == [("a", 2), ("a", 3)]


def test_a_lagging_subscription_records_since_when(bench):
    """A subscription is behind from the first message that its client did not take until it has
    caught up; and from its start while it replays retained messages."""
    bench.clock_ms = 1000
    quick, slow = bench.subscribe("a"), bench.subscribe("a", outlet=FakeOutlet())
    assert bench.fanout.behind == {quick: 1000, slow: 1000}
    bench.settle()
    assert bench.fanout.behind == {}
    slow.outlet.set_full(True)
    for bench.clock_ms in (5000, 9000):
        bench.publish("a")
        bench.settle()
        assert bench.fanout.behind == {slow: 5000}
    slow.outlet.set_full(False)
    bench.settle()
    assert bench.fanout.behind == {}
    slow.outlet.set_full(True)
    bench.publish("a")
    bench.settle()
    slow.cancel()
    assert bench.fanout.behind == {}


def test_earliest_starts_with_the_retained_messages(bench):
    """A subscription from the earliest gets the retained messages, and no gap for removed ones."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 2, 0)))
    for _ in range(5):
        bench.publish("a")
    subscription = bench.subscribe("a", start="earliest")
    bench.settle()
    bench.publish("a")
    bench.settle()
    assert bench.seen(subscription) == [("a", 4), ("a", 5), ("a", 6)]
    assert bench.gaps(subscription) == []


def test_starting_at_a_sequence_reports_removed_messages(bench):
    """The first message has the requested sequence, or a gap reports which one is first."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 3, 0)))
    for _ in range(5):
        bench.publish("a")
    later = bench.subscribe("a", start="sequence", position=4)
    earlier = bench.subscribe("a", start="sequence", position=1)
    future = bench.subscribe("a", start="sequence", position=7)
    bench.settle()
    bench.publish("a")
    bench.publish("a")
    bench.settle()
    assert [sequence for _, sequence in bench.seen(later)] == [4, 5, 6, 7]
    assert bench.gaps(later) == []
    assert [sequence for _, sequence in bench.seen(earlier)] == [3, 4, 5, 6, 7]
    assert bench.gaps(earlier) == [TopicGap("a", 3, 0)]
    assert [sequence for _, sequence in bench.seen(future)] == [7]


def test_the_starting_sequence_holds_after_falling_behind(bench):
    """A topic that appears later starts at that sequence too."""
    subscription = bench.subscribe(">", start="sequence", position=3)
    bench.settle()
    bench.publish("a")
    bench.settle()
    subscription.outlet.set_full(True)
    bench.publish("a")
    bench.publish("a")
    bench.settle()
    subscription.outlet.set_full(False)
    bench.settle()
    assert bench.seen(subscription) == [("a", 3)]


@pytest.mark.parametrize("count", [1, 2, 3, 17, 100])
def test_starting_at_a_revision_delivers_later_messages(bench, count):
    """Exactly the messages with a higher revision are delivered, from every topic."""
    revisions = [bench.publish("a" if n % 3 else "b") for n in range(count)]
    wanted = [revisions[0] - 1, revisions[0], revisions[count // 2], revisions[-1]]
    for revision in wanted:
        subscription = bench.subscribe(">", start="revision", position=revision)
        bench.settle()
        got = [message.revision for message in bench.messages(subscription)]
        assert got == [r for r in revisions if r > revision]
        assert bench.gaps(subscription) == []


def test_a_revision_behind_retention_reports_a_gap(bench):
    """A gap is reported if the messages right after the revision are gone, and not otherwise."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 2, 0)))
    revisions = [bench.publish("a") for _ in range(5)]
    exact = bench.subscribe("a", start="revision", position=revisions[2])
    late = bench.subscribe("a", start="revision", position=revisions[1])
    bench.machine.apply(TopicDelete(NS, "b"))
    bench.settle()
    assert bench.gaps(exact) == []
    assert bench.gaps(late) == [TopicGap("a", 4, 0)]
    assert [s for _, s in bench.seen(exact)] == [s for _, s in bench.seen(late)] == [4, 5]


def test_an_emptied_topic_reports_a_gap_after_a_revision(bench):
    """After a revision, a topic whose messages are all gone is a gap as well."""
    before = bench.publish("b")
    bench.publish("a")
    bench.machine.apply(TopicDelete(NS, "a"))
    missed = bench.subscribe("a", start="revision", position=before)
    had = bench.subscribe("a", start="revision", position=before + 2)
    bench.settle()
    assert bench.gaps(missed) == [TopicGap("a", 2, 0)]
    assert bench.gaps(had) == []


def test_resume_positions_override_the_start(bench):
    """A subscription that resumes continues after the sequences it names, topic by topic."""
    for _ in range(3):
        bench.publish("a")
        bench.publish("b")
    subscription = bench.subscribe(">", start="earliest", after={"a": 2})
    latest = bench.subscribe(">", after={"a": 2})
    bench.settle()
    assert bench.seen(subscription) == [("b", 1), ("b", 2), ("a", 3), ("b", 3)]
    assert bench.seen(latest) == [("a", 3)]


def test_a_resumed_subscription_reports_removed_messages(bench):
    """What retention removed between two connections is reported as a gap."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 2, 0)))
    for _ in range(6):
        bench.publish("a")
    subscription = bench.subscribe("a", after={"a": 1})
    bench.settle()
    assert bench.items(subscription)[1] == TopicGap("a", 5, 1)
    assert bench.seen(subscription) == [("a", 5), ("a", 6)]


def test_a_position_beyond_the_end_reports_a_gap(bench):
    """A position that the topic never reached is reported as a gap, and messages still arrive."""
    bench.publish("a")
    subscription = bench.subscribe("a", after={"a": 9})
    bench.settle()
    bench.publish("a")
    bench.settle()
    assert bench.gaps(subscription) == [TopicGap("a", 2, 9)]
    assert bench.seen(subscription) == [("a", 2)]


def test_a_deleted_topic_ends_in_a_gap(bench):
    """Messages that a deletion removed before they were sent are reported as gone."""
    for _ in range(5):
        bench.publish("a")
    subscription = bench.subscribe("a", start="earliest", credit=2)
    bench.settle()
    bench.machine.apply(TopicDelete(NS, "a"))
    subscription.credit(10)
    bench.settle()
    bench.publish("a")
    bench.settle()
    received = [sequence for _, sequence in bench.seen(subscription)]
    in_gaps = [
        sequence
        for gap in bench.gaps(subscription)
        for sequence in range(gap.after_sequence + 1, gap.first_sequence)
    ]
    assert sorted(received + in_gaps) == [1, 2, 3, 4, 5, 6]


def test_messages_are_delivered_in_revision_order(bench):
    """Over all topics of a pattern, replayed and live messages are ordered by revision."""
    topics = ["a.x", "b.x", "a.y.z", "c.x"]
    for n in range(40):
        bench.publish(topics[n * 7 % 4])
    subscription = bench.subscribe("*.x", start="earliest")
    for n in range(40):
        bench.publish(topics[n * 3 % 4])
        bench.turn()
    bench.settle()
    messages = bench.messages(subscription)
    revisions = [message.revision for message in messages]
    assert revisions == sorted(set(revisions))
    assert len(messages) == 60
    assert all(message.topic != "a.y.z" for message in messages)


def test_one_loop_turn_is_one_batch_for_all_subscribers(bench):
    """What one turn publishes is encoded once and sent once per connection, with all ids."""
    other = FakeOutlet()
    for outlet in (bench.outlet, bench.outlet, other):
        bench.subscribe("a", outlet=outlet)
    bench.settle()
    bench.outlet.deliveries.clear()
    other.deliveries.clear()
    for _ in range(10):
        bench.publish("a")
    bench.settle()
    ((ids, value),) = bench.outlet.deliveries
    ((other_ids, other_value),) = other.deliveries
    assert (ids, other_ids) == ([1, 2], [3])
    assert value is other_value


def test_each_codec_gets_its_own_bytes(bench, monkeypatch):
    """Subscriptions in different codecs get the same batch, each in its own."""
    text = FakeOutlet(JSON)
    monkeypatch.setattr(text, "items", None)
    received: list[bytes] = []
    monkeypatch.setattr(text, "deliver", lambda ids, revision, batch: received.append(batch))
    bench.subscribe("a", outlet=text)
    binary = bench.subscribe("a")
    bench.settle()
    bench.publish("a")
    bench.settle()
    decoded = JSON.decode_value(received[-1], TopicMessages)
    assert decoded.messages == bench.messages(binary)
    assert bench.outlet.codec is MSGPACK


def test_large_turns_are_split(bench, monkeypatch):
    """A batch has a bounded number of messages and bytes."""
    monkeypatch.setattr(fanout, "BATCH_MESSAGES_MAX", 4)
    monkeypatch.setattr(fanout, "BATCH_BYTES_MAX", 100)
    subscription = bench.subscribe("a")
    bench.settle()
    for size in [1] * 9 + [60, 60, 200, 1]:
        bench.publish("a", b"x" * size)
    bench.settle()
    sizes = [[len(m.payload) for m in item.messages] for item in bench.items(subscription)[1:]]
    assert sizes == [[1] * 4, [1] * 4, [1, 60], [60], [200], [1]]


@pytest.mark.parametrize("payload", [b"", b"x"])
def test_a_revision_with_several_messages_is_delivered_whole(bench, monkeypatch, payload):
    """A subscriber that falls behind among them gets the rest, also of topics that it has not
    seen."""
    monkeypatch.setattr(fanout, "BATCH_MESSAGES_MAX", 1)
    subscription = bench.subscribe(">", credit=1)
    bench.settle()
    with bench.machine.entry() as txn:
        for topic in "abc":
            txn.perform(TopicPublish(NS, topic, payload))
    bench.settle()
    assert bench.seen(subscription) == [("a", 1)]
    subscription.credit(5)
    bench.settle()
    assert bench.seen(subscription) == [("a", 1), ("b", 1), ("c", 1)]


def test_credit_is_counted_in_messages(bench):
    """No more messages are sent than credit was given; the rest follows without a gap."""
    subscription = bench.subscribe("a", credit=3)
    bench.settle()
    for _ in range(10):
        bench.publish("a")
        bench.settle()
    assert len(bench.seen(subscription)) == 3
    subscription.credit(2)
    bench.settle()
    assert len(bench.seen(subscription)) == 5
    subscription.credit(100)
    bench.settle()
    bench.publish("a")
    bench.settle()
    assert bench.seen(subscription) == [("a", n) for n in range(1, 12)]
    assert bench.gaps(subscription) == []


@pytest.mark.medium
def test_a_full_connection_buffers_nothing(bench):
    """While a connection is full nothing is sent to it; then it catches up from the messages."""
    subscription = bench.subscribe("a")
    quick = bench.subscribe("a", outlet=FakeOutlet())
    bench.settle()
    bench.outlet.set_full(True)
    sent = len(bench.outlet.deliveries)
    for _ in range(2000):
        bench.publish("a")
    bench.settle()
    assert len(bench.outlet.deliveries) == sent
    assert len(bench.seen(quick)) == 2000
    bench.outlet.set_full(False)
    bench.settle()
    assert bench.seen(subscription) == bench.seen(quick)


def test_a_subscription_that_ended_gets_nothing(bench):
    """After its end a subscription gets nothing, replaying or live."""
    bench.publish("a")
    replaying = bench.subscribe("a", start="earliest")
    replaying.cancel()
    live = bench.subscribe("a")
    bench.settle()
    live.cancel()
    live.cancel()
    bench.publish("a")
    bench.settle()
    assert len(bench.items(replaying)) == len(bench.items(live)) == 1, "only that it is ready"
    assert bench.fanout.subscriptions == {}


def test_missed_events_lose_no_message(bench):
    """When events may have been missed, every subscription reads on from where it is."""
    subscription = bench.subscribe(">", start="earliest")
    bench.settle()
    bench.publish("a")
    bench.settle()
    bench.publish("a")
    bench.machine.watchers.clear()
    bench.publish("a")
    bench.publish("b")
    bench.fanout.lose_track()
    bench.settle()
    assert bench.seen(subscription) == [("a", 1), ("a", 2), ("a", 3), ("b", 1)]


def test_many_topics_are_scanned_in_steps(bench, monkeypatch):
    """A pattern with many topics is prepared in steps, and every message is still delivered
    once."""
    monkeypatch.setattr(replay, "READ_AHEAD_TOTAL", 8)
    for n in range(30):
        bench.publish(f"t{n % 10}")
    subscription = bench.subscribe(">", start="earliest")
    for n in range(30):
        bench.turn()
        bench.publish(f"t{n % 15}")
    bench.settle()
    messages = bench.messages(subscription)
    assert len(messages) == 60
    revisions = [message.revision for message in messages]
    assert revisions == sorted(revisions)


def test_position_and_lag_are_visible(bench):
    """A subscription shows its positions, and how many messages it has still to get."""
    for _ in range(5):
        bench.publish("a")
    subscription = bench.subscribe(">", start="earliest", credit=2, name="mailer", session=7)
    live = bench.subscribe(">")
    bench.settle()
    shown = bench.info(subscription)
    assert (shown.positions, shown.lag, shown.name, shown.session) == ({"a": 2}, 3, "mailer", 7)
    assert (bench.info(live).positions, bench.info(live).lag) == ({}, 0)
    bench.publish("b")
    assert bench.info(live).lag == 1
    bench.settle()
    assert (bench.info(live).positions, bench.info(live).lag) == ({"b": 1}, 0)
    assert bench.info(subscription).lag == 4


def test_lag_matches_a_full_scan_of_the_topics(bench):
    """A subscription that waits for credit shows its true lag, for any pattern and position, even
    after retention has removed some of it."""
    retention = Retention(max_messages=3)
    bench.machine.apply(TopicCreate(NS, "b.short", retention))
    waiting = []
    for n in range(60):
        bench.publish(("a", "b.short", "b.x", "c.x.y", f"d.t{n % 7}")[n % 5])
        if n % 4 == 0:
            pattern = (">", "b.*", "d.>", "a", "b.short", "none")[n // 4 % 6]
            waiting.append(bench.subscribe(pattern, start="earliest", credit=1 + n % 3))
            waiting.append(bench.subscribe(pattern, credit=1))
        bench.settle()
    lags = [bench.info(one).lag for one in waiting if one.audience is None]
    assert lags == [walked_lag(bench, one) for one in waiting if one.audience is None]
    assert len(set(lags)) > 6


@pytest.mark.medium
def test_listing_live_subscriptions_reads_no_topic(bench, monkeypatch: pytest.MonkeyPatch):
    """However many topics there are, lagging subscriptions cost one scan per pattern, and live ones
    none."""
    for n in range(130):
        bench.publish(f"t.{n}")
    for _ in range(20):
        bench.subscribe("t.>")
    bench.settle()
    reads = []
    scan = bench.machine.scan

    def counted(*args: Any, **options: Any) -> Any:
        reads.append(args)
        return scan(*args, **options)

    monkeypatch.setattr(bench.machine, "scan", counted)
    assert [one.lag for one in bench.fanout.infos() if one] == [0] * 20
    assert reads == []
    for _ in range(20):
        bench.subscribe("t.>", start="earliest", credit=1)
    bench.settle()
    reads.clear()
    steps = list(bench.fanout.infos())
    assert [one.lag for one in steps if one] == [0] * 20 + [129] * 20
    assert steps.count(None) > 1
    assert len(reads) == 261


def test_listing_computes_no_more_than_it_shows(bench, monkeypatch: pytest.MonkeyPatch):
    """The list ends with the last subscription that is shown, and shows few positions of each."""
    monkeypatch.setattr(fanout, "SUBSCRIPTIONS_SHOWN_MAX", 3)
    monkeypatch.setattr(fanout, "POSITIONS_SHOWN_MAX", 2)
    made = [bench.subscribe(">") for _ in range(9)]
    bench.settle()
    for topic in "abca":
        bench.publish(topic)
    bench.settle()
    monkeypatch.setattr(made[3], "info", None)
    shown = [one for one in bench.fanout.infos("a") if one]
    assert [one.positions for one in shown] == [{"a": 2, "b": 1}] * 3


def test_a_large_fanout_is_spread_over_loop_turns(bench, monkeypatch: pytest.MonkeyPatch):
    """Of many subscriptions to a topic some get a message in each turn, and readers of other topics
    do not wait for them; all get every message once."""
    monkeypatch.setattr(fanout, "AUDIENCE_MEMBERS_MAX", 3)
    monkeypatch.setattr(fanout, "BATCH_MESSAGES_MAX", 4)
    crowd = [bench.subscribe("a", outlet=FakeOutlet()) for _ in range(10)]
    other = bench.subscribe("b", outlet=FakeOutlet())
    bench.settle()
    bench.publish("a")
    bench.publish("b")
    reported = []
    while bench.due:
        bench.turn()
        reported.append(sum(len(bench.messages(one)) for one in crowd))
        assert bench.seen(other) == [("b", 1)]
    assert reported == [3, 6, 9, 10]
    for _ in range(9):
        bench.publish("a")
    bench.turn()
    assert {len(bench.messages(one)) for one in crowd} == {10}, "what has grown is not put off"
    crowd.pop(0).cancel()
    late = bench.subscribe("a", outlet=FakeOutlet())
    bench.publish("a")
    bench.settle()
    assert all(bench.seen(one) == [("a", n) for n in range(1, 12)] for one in crowd)
    assert bench.seen(late) == [("a", 11)]


def test_a_large_fanout_starves_no_subscription(bench, monkeypatch):
    """A subscription queued behind a large fan-out is served even while that keeps getting
    messages."""
    monkeypatch.setattr(fanout, "AUDIENCE_MEMBERS_MAX", 3)
    for _ in range(3):
        bench.subscribe("busy", outlet=FakeOutlet())
    crowd = [bench.subscribe("quiet", outlet=FakeOutlet()) for _ in range(10)]
    bench.settle()
    bench.publish("quiet")
    for _ in range(6):
        bench.publish("busy")
        bench.turn()
    assert [bench.seen(member) for member in crowd] == [[("quiet", 1)]] * 10


class Subscriptions(RuleBasedStateMachine):
    """Random publishing, retention, credit, slow connections and reconnects.

    Beside the subscription under test a witness with the same pattern, which takes everything,
    keeps the audience alive. Every run ends with a check that nothing is missing.
    """

    topics = st.sampled_from(["a", "a", "b", "a.b"])
    turns = st.sampled_from([0, 0, 1, 3])

    def __init__(self) -> None:
        super().__init__()
        self.bench = Bench()
        self.patch = pytest.MonkeyPatch()
        self.patch.setattr(fanout, "AUDIENCE_MEMBERS_MAX", 2)
        for _ in range(3):  # So that some messages come a turn later.
            self.bench.subscribe(">", outlet=FakeOutlet())
        self.published: list[tuple[str, int, int]] = []
        self.outlet = FakeOutlet()
        self.subscription: Any = None
        self.received: list[tuple[str, int, int]] = []
        self.gone: set[tuple[str, int]] = set()
        self.begin_at = 0

    @initialize(
        pattern=st.sampled_from([">", "a", "*", "a.>"]),
        start=st.sampled_from(["earliest", "latest"]),
        before=st.integers(0, 5),
        credit=st.sampled_from([0, 5, 50]),
    )
    def begin(self, pattern: str, start: str, before: int, credit: int) -> None:
        self.pattern, self.start = pattern, start
        for n in range(before):
            self.publish(["a", "b", "a.b"][n % 3], 1, 0)
        if start == "latest":
            self.begin_at = self.bench.machine.published
        self.position = 0
        self.witness = self.bench.subscribe(pattern, outlet=FakeOutlet())
        self.bench.settle()
        self.connect({}, credit)

    def connect(self, after: dict[str, int], credit: int) -> None:
        self.outlet = FakeOutlet()
        self.subscription = self.bench.subscribe(
            self.pattern,
            outlet=self.outlet,
            start=self.start,
            position=self.position,
            after=after,
            credit=credit,
        )
        if self.start == "latest":
            self.start, self.position = "revision", self.begin_at

    def run_turns(self, count: int) -> None:
        for _ in range(count):
            self.bench.turn()

    @rule(topic=topics, count=st.sampled_from([1, 1, 3, 30]), turns=turns)
    def publish(self, topic: str, count: int, turns: int) -> None:
        for _ in range(count):
            revision = self.bench.publish(topic)
            last = model.last_message(self.bench.machine, NS, topic, 0)
            assert last is not None
            self.published.append((topic, model.sequence_of(last.key), revision))
        self.run_turns(turns)

    @rule(topic=topics, messages=st.sampled_from([0, 1, 2, 10]), turns=turns)
    def set_retention(self, topic: str, messages: int, turns: int) -> None:
        self.bench.machine.apply(TopicCreate(NS, topic, Retention(1000, messages, 0)))
        self.run_turns(turns)

    @rule(topic=topics)
    def delete(self, topic: str) -> None:
        self.bench.machine.apply(TopicDelete(NS, topic))

    @rule(data=st.data())
    def run_a_timer(self, data: st.DataObject) -> None:
        timers = [key for key in sorted(self.bench.machine.timers) if b"forget" not in key]
        if timers:
            self.bench.machine.run_timer(data.draw(st.sampled_from(timers)))

    @rule(amount=st.sampled_from([1, 2, 20]), turns=turns)
    def credit(self, amount: int, turns: int) -> None:
        self.subscription.credit(amount)
        self.run_turns(turns)

    @rule(is_full=st.booleans(), turns=turns)
    def fill(self, is_full: bool, turns: int) -> None:
        self.outlet.set_full(is_full)
        self.run_turns(turns)

    @rule(credit=st.sampled_from([0, 1, 7]), turns=turns)
    def reconnect(self, credit: int, turns: int) -> None:
        self.take_in()
        self.subscription.cancel()
        after: dict[str, int] = {}
        for topic, sequence, _ in self.received:
            after[topic] = sequence
        for topic, sequence in self.gone:
            after[topic] = max(after.get(topic, 0), sequence)
        self.connect(after, credit)
        self.run_turns(turns)

    @rule()
    def lose_track(self) -> None:
        self.bench.fanout.lose_track()

    @rule()
    def catch_up(self) -> None:
        """With credit and room, nothing is missing and the lag is 0."""
        self.outlet.set_full(False)
        self.subscription.credit(100_000)
        self.bench.settle()
        self.take_in()
        seen = {entry[:2] for entry in self.received}
        for topic, sequence, revision in self.published:
            if model.matches(self.pattern, topic) and revision > self.begin_at:
                assert (topic, sequence) in seen or (topic, sequence) in self.reported(topic)
        assert self.bench.info(self.subscription).lag == 0

    def reported(self, topic: str) -> set[tuple[str, int]]:
        found = {entry for entry in self.gone if entry[0] == topic}
        if self.start == "earliest":
            # What was gone before the subscription saw the topic first is no gap.
            first = min([s for t, s, _ in self.received if t == topic], default=1 << 40)
            found |= {(topic, s) for t, s, _ in self.published if t == topic and s < first}
        return found

    @invariant()
    def take_in(self) -> None:
        items = self.outlet.items.get(self.bench.ids, [])
        for item in items:
            if isinstance(item, TopicMessages):
                assert item.revision == item.messages[-1].revision
                for message in item.messages:
                    entry = (message.topic, message.sequence, message.revision)
                    assert entry in self.published
                    assert message.revision > self.begin_at
                    assert (message.topic, message.sequence) not in self.gone
                    if self.received:
                        assert message.revision > self.received[-1][2], "in order"
                    self.received.append(entry)
            elif isinstance(item, TopicGap):
                gap = range(item.after_sequence + 1, item.first_sequence)
                self.gone |= {(item.topic, sequence) for sequence in gap}
        items.clear()
        assert len({entry[:2] for entry in self.received}) == len(self.received), "no double"

    def teardown(self) -> None:
        if self.subscription is not None:
            self.catch_up()
        self.patch.undo()


TestSubscriptions = pytest.mark.medium(Subscriptions.TestCase)
TestSubscriptions.settings = settings(max_examples=60, stateful_step_count=40)


class ManySubscriptions(Subscriptions):
    """The same, longer."""


TestManySubscriptions = pytest.mark.slow(ManySubscriptions.TestCase)
TestManySubscriptions.settings = settings(max_examples=250, stateful_step_count=40)


@pytest.mark.parametrize("pattern", ["other.{}", "other.{}.>", "*.{}"])
def test_publish_cost_is_independent_of_other_patterns(bench, pattern: str):
    """Publishing takes the same steps with few and with many patterns, also after one is added."""

    def publish() -> None:
        bench.publish("orders.new")
        bench.turn()

    subscription = bench.subscribe("orders.*")
    bench.settle()
    for _ in range(2):  # These create the topic, and fill the caches of its keys.
        publish()
    steps = []
    for count in (10, 1000):
        for number in range(count):
            bench.subscribe(pattern.format(f"{count}-{number}"))
        bench.settle()
        steps.append(steps_of(publish))
    assert steps[1] == steps[0]
    assert len(bench.messages(subscription)) == 4
