"""Subscriptions that start at a time or the current state, or filter messages."""

from __future__ import annotations

import random
from typing import Any

import pytest

from coordinator.domains.topics import api, fanout, selection
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicGap,
    TopicLast,
    TopicMessage,
    TopicPublish,
    TopicSubscribe,
)
from coordinator_sdk.topics._message_stream import MessageStream
from tests.domains.topics.bench import NS, Bench, FakeOutlet
from tests.domains.topics.subscriber import saved_positions
from tests.support.steps import steps_of

Sent = tuple[str, int]


class Reader:
    """A client's side of a subscription, over one connection after the other."""

    def __init__(self, bench: Bench, pattern: str = ">", **fields: Any) -> None:
        self.bench = bench
        self.gaps: list[TopicGap] = []
        body = TopicSubscribe(NS, pattern, **fields)
        self.stream = MessageStream(body, 1000, self.gaps.append)
        self.connect()

    def connect(self) -> None:
        self.outlet = FakeOutlet()
        self.bench.ids += 1
        body: Any = self.stream.request()
        self.subscription = self.bench.fanout.subscribe(body, self.outlet, self.bench.ids)
        self.subscription.start()

    def reconnect(self) -> None:
        """Lose what is on the way."""
        self.subscription.cancel()
        self.connect()

    def read(self, count: int | None = None) -> None:
        """Take in so many items, or all."""
        deliveries = self.outlet.deliveries
        taken = deliveries[:count]
        del deliveries[: len(taken)]
        for _, item in taken:
            self.stream.deliver(item)  # type: ignore[arg-type]

    @property
    def messages(self) -> list[TopicMessage]:
        return list(self.stream.items)

    @property
    def seen(self) -> list[Sent]:
        return [(message.topic, message.sequence) for message in self.stream.items]


@pytest.fixture
def bench() -> Bench:
    return Bench()


def publish(bench: Bench, topic: str = "a", kind: str = "x") -> TopicMessage:
    """Publish a message, a second after the one before."""
    bench.machine.clock_ms += 1000
    bench.clock_ms = bench.machine.clock_ms
    result = bench.machine.apply(TopicPublish(NS, topic, b"", {"kind": kind}))
    clock_ms = bench.machine.clock_ms
    return TopicMessage(topic, result.sequence, result.revision, clock_ms, b"", {"kind": kind})


@pytest.mark.parametrize("headers", [{}, {"kind": "x"}])
@pytest.mark.parametrize("start", ["earliest", "latest", "last", "time"])
def test_every_matching_message_is_delivered_once(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, start: str, headers: dict[str, str]
) -> None:
    """Matching messages arrive once, in revision order, whenever and however connections break."""
    monkeypatch.setattr(fanout, "FILTER_SCAN_MAX", 3)
    monkeypatch.setattr(selection, "FILTER_SCAN_MAX", 3)
    for seed in range(8):
        rng = random.Random(seed)
        sent: list[TopicMessage] = []

        topics = [f"run{seed}.{letter}" for letter in "aabcd"]
        for _ in range(rng.randrange(20)):
            sent.append(publish(bench, rng.choice(topics), rng.choice("xyyy")))
        since_ms = rng.choice(sent).timestamp_ms if sent else 1
        begun = bench.machine.published
        position = since_ms if start == "time" else 0
        reader = Reader(bench, f"run{seed}.*", start=start, position=position, headers=headers)
        reader.read(1)
        for _ in range(15):
            choice = rng.randrange(6)
            if choice == 0:
                reader.reconnect()
            elif choice == 1:
                reader.outlet.set_full(not reader.outlet.is_full)
            elif choice == 2:
                reader.read(rng.randrange(3))
            elif choice == 3:
                bench.fanout.lose_track()
            else:
                for _ in range(rng.randrange(6)):
                    sent.append(publish(bench, rng.choice(topics), rng.choice("xyyy")))
            for _ in range(rng.randrange(3)):
                bench.turn()
            if seed % 2 and choice == 5:
                bench.pass_time()
        reader.outlet.set_full(False)
        bench.settle()
        reader.read()
        last = {message.topic: message for message in sent if message.revision <= begun}
        wanted = [
            message
            for message in sent
            if message.revision > begun
            or start == "earliest"
            or (start == "last" and message == last[message.topic])
            or (start == "time" and message.timestamp_ms >= since_ms)
        ]
        assert reader.messages == [m for m in wanted if headers.items() <= m.headers.items()], seed
        assert reader.gaps == []
        reader.subscription.cancel()


def test_filtered_out_messages_are_not_a_gap(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """Retention may remove filtered-out messages silently; removed matching ones are reported."""
    monkeypatch.setattr(fanout, "FILTER_SCAN_MAX", 5)
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 3, 0)))
    reader = Reader(bench, headers={"kind": "x"})
    bench.settle()
    publish(bench)
    for _ in range(20):
        publish(bench, kind="y")
        bench.settle()
    reader.read()
    reader.reconnect()
    bench.settle()
    publish(bench)
    bench.settle()
    reader.read()
    assert (reader.seen, reader.gaps) == ([("a", 1), ("a", 22)], [])
    reader.subscription.cancel()
    for _ in range(5):
        publish(bench)
    reader.connect()
    bench.settle()
    reader.read()
    assert [gap.first_sequence for gap in reader.gaps] == [25]
    assert reader.seen[2:] == [("a", 25), ("a", 26), ("a", 27)]


@pytest.mark.parametrize("pattern", ["a", ">"])
@pytest.mark.parametrize("was_full", [False, True])
@pytest.mark.parametrize("is_saved", [False, True])
def test_a_few_filtered_out_messages_are_not_a_gap(
    bench: Bench, pattern: str, was_full: bool, is_saved: bool
) -> None:
    """A reconnect or a later run gets a gap only if a message was removed unexamined."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 3, 0)))
    reader = Reader(bench, pattern, headers={"kind": "x"})
    bench.settle()
    publish(bench)
    bench.settle()
    reader.outlet.set_full(was_full)
    for _ in range(9):
        publish(bench, kind="y")
    bench.pass_time()
    reader.outlet.set_full(False)
    bench.pass_time()
    reader.read()
    saved = saved_positions(reader.stream)

    for published, gaps in ((3, []), (4, [15])):
        reader.subscription.cancel()
        sent = [publish(bench) for _ in range(published)]
        if is_saved:
            reader = Reader(bench, pattern, headers={"kind": "x"}, after=saved)
        else:
            reader.connect()
        bench.settle()
        reader.read()
        assert [gap.first_sequence for gap in reader.gaps] == gaps
        assert reader.messages[-3:] == sent[-3:]


@pytest.mark.parametrize("start", [{}, {"start": "sequence", "position": 1}])
def test_an_event_stream_resumes_after_filtered_out_messages(
    bench: Bench, start: dict[str, Any]
) -> None:
    """The progress becomes the last event id, whatever the start is."""
    subscription = bench.subscribe("a", headers={"kind": "x"}, **start)
    bench.settle()
    revision = publish(bench, kind="y").revision
    bench.pass_time()
    position = api._TopicPosition(subscription.request)
    assert position.id_of(position.wanted(bench.items(subscription)[-1])) == revision


def test_progress_is_rare_with_many_filters_and_stops_when_idle(bench: Bench) -> None:
    """One timer serves all subscriptions, and only those that filtered something get an item."""
    unfiltered = bench.subscribe("a", FakeOutlet())
    for number in range(2000):
        bench.subscribe("a", headers={"kind": str(number)})
    bench.settle()
    bench.outlet.deliveries.clear()
    assert not bench.timers
    for _ in range(3):
        publish(bench)
        bench.settle()
    ((seconds, _),) = bench.timers
    bench.pass_time()
    assert len(bench.outlet.deliveries) == 2000 <= seconds * fanout.PROGRESS_PER_SECOND_MAX
    assert all(item.messages for item in bench.items(unfiltered)[1:])
    assert not bench.timers


def test_a_slow_client_gets_no_gap_for_filtered_messages(bench: Bench) -> None:
    """What retention removed while its connection was full had already been filtered out."""
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, 3, 0)))
    reader = Reader(bench, headers={"kind": "x"})
    publish(bench)
    bench.settle()
    for _ in range(20):
        publish(bench, kind="y")
        bench.settle()
    reader.outlet.set_full(True)
    publish(bench)
    bench.settle()
    reader.outlet.set_full(False)
    bench.settle()
    reader.read()
    assert (reader.seen, reader.gaps) == ([("a", 1), ("a", 22)], [])


def test_filtered_out_messages_are_not_sent(bench: Bench) -> None:
    """Others have it encoded for themselves; a thousand messages cost one short item."""
    whole, some = Reader(bench), Reader(bench, headers={"kind": "x"})
    bench.settle()
    for _ in range(999):
        publish(bench, kind="y")
    bench.settle()
    assert len(some.outlet.deliveries) == 1, "it is ready"
    publish(bench, kind="y")
    bench.settle()
    assert len(some.outlet.deliveries) == 2
    assert len(some.outlet.deliveries[1][1]) < 20
    whole.read()
    assert len(whole.seen) == 1000


def test_a_start_time_is_found_without_a_full_scan(bench: Bench) -> None:
    """A topic with sixteen times as many messages takes a few steps more."""
    steps = []
    for count in (100, 1500):
        while len(bench.machine.log) < count:
            publish(bench)
        since_ms = bench.machine.clock_ms

        def subscribe(since_ms: int = since_ms) -> None:
            reader = Reader(bench, "a", start="time", position=since_ms)
            bench.settle()
            reader.read()
            assert len(reader.seen) == 1
            reader.subscription.cancel()

        subscribe()
        steps.append(steps_of(subscribe))
    assert steps[1] < 2 * steps[0]


def test_the_current_state_costs_one_read_per_topic(bench: Bench) -> None:
    """Each topic is read once, however many messages it keeps."""
    reads = []
    for count in (10, 300):
        for _ in range(count):
            for topic in "abc":
                publish(bench, topic)

        def look() -> None:
            found = selection.last_messages(bench.machine, TopicLast(NS, ">"))
            assert len([message for portion in found for message in portion]) == 3
            reader = Reader(bench, start="last")
            bench.settle()
            reader.read()
            assert len(reader.seen) == 3
            reader.subscription.cancel()

        look()
        before = bench.machine.records_read
        look()
        reads.append(bench.machine.records_read - before)
    assert reads[1] == reads[0] > 0


def test_a_future_start_time_means_now(bench: Bench) -> None:
    """A client whose clock is ahead misses nothing, also after a lost connection."""
    reader = Reader(bench, start="time", position=bench.machine.clock_ms + 3000)
    reader.read()
    bench.settle()
    publish(bench)
    reader.reconnect()
    bench.settle()
    reader.read()
    assert reader.seen == [("a", 1)]
