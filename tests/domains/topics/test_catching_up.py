"""Subscriptions go live while writes continue, at a cost that follows what they missed."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from coordinator.domains.topics import changed_topics, model, replay
from coordinator.domains.topics.subscriptions import REPLAY_SECONDS, REPLAY_SECONDS_MAX, ReplaySteps
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicGap,
    TopicPublish,
)
from tests.domains.topics.bench import NS, Bench
from tests.domains.topics.subscriber import NAMES, Subscriber
from tests.support.steps import steps_of

MANY = 600
"""More topics than two steps open."""


def with_topics(count: int) -> Bench:
    bench = Bench()
    for number in range(count):
        bench.publish(f"order.{number}")
    return bench


def turns_until_live(bench: Bench) -> int:
    """Publish before every turn until all subscriptions are live."""
    for turn in range(1, 30):
        bench.publish("order.0")
        bench.turn()
        if not bench.fanout.behind:
            return turn
    raise AssertionError("catching up does not end")


@pytest.mark.medium
@pytest.mark.parametrize("start", ["earliest", "last", "revision", "sequence", "time"])
def test_every_start_goes_live_while_writes_continue(start: str) -> None:
    bench = with_topics(MANY)
    subscription = bench.subscribe(
        "order.*", start=start, position=int(start in ("sequence", "time"))
    )
    turns = turns_until_live(bench)
    seen = bench.seen(subscription)
    assert len(seen) == len(set(seen)) == MANY + turns


def test_subscriptions_to_single_topics_go_live_in_one_step() -> None:
    bench = with_topics(20)
    for number in range(20):
        bench.subscribe(f"order.{number}", start="earliest")
    assert turns_until_live(bench) == 1


def test_short_replays_share_a_turn_until_its_time_is_spent() -> None:
    bench = with_topics(20)

    def clock() -> float:
        """Advance with each subscription that goes live; the tenth exceeds a turn's time."""
        return (20 - len(bench.fanout.behind)) * REPLAY_SECONDS / 9.5

    bench.fanout.in_turn = ReplaySteps(bench.due.append, clock).add
    for number in range(20):
        bench.subscribe(f"order.{number}", start="earliest")
    assert turns_until_live(bench) == 2


@pytest.mark.medium
def test_catching_up_outruns_turns_that_change_more_topics_than_a_step_opens() -> None:
    bench = with_topics(MANY)
    now = 0.0

    def clock() -> float:
        """Let each step take longer than a turn of an idle member."""
        nonlocal now
        now += 1.1 * REPLAY_SECONDS
        return now

    bench.fanout.in_turn = ReplaySteps(bench.due.append, clock).add
    subscription = bench.subscribe(">", start="earliest")
    for turn in range(3):
        for number in range(MANY // 2):
            bench.publish(f"new.{turn}.{number}")
            if turn:
                bench.machine.apply(TopicDelete(NS, f"new.{turn - 1}.{number}"))
        now += REPLAY_SECONDS_MAX
        bench.turn()
    assert not bench.fanout.behind
    assert not bench.gaps(subscription)
    assert len(bench.seen(subscription)) == MANY + 3 * MANY // 2


def test_a_long_wait_does_not_earn_replays_an_unbounded_turn() -> None:
    bench = Bench()
    times = iter([0, 60, *[60 + 2 * REPLAY_SECONDS_MAX] * 3])
    steps, left = ReplaySteps(bench.due.append, times.__next__), [1]
    steps.add(lambda: None)
    steps.add(left.clear)
    bench.turn()
    assert left


@pytest.mark.medium
@pytest.mark.parametrize("cause", ["reconnect", "burst"])
def test_the_cost_of_catching_up_is_independent_of_idle_topics(cause: str) -> None:
    def cost(topics: int) -> int:
        bench = with_topics(topics)
        subscription = bench.subscribe("order.*", start="last")
        bench.settle()
        revision = bench.machine.published
        bench.outlet.set_full(True)
        for number in range(10):
            bench.publish(f"order.{number}")
        bench.settle()
        if cause == "reconnect":
            subscription.cancel()
            subscription = bench.subscribe("order.*", start="revision", position=revision)
        bench.outlet.set_full(False)
        steps = steps_of(bench.settle)
        assert bench.seen(subscription)[-10:] == [(f"order.{number}", 2) for number in range(10)]
        return steps

    assert cost(MANY) < 1.5 * cost(20)


def test_a_restarted_member_decodes_only_changed_topics(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = with_topics(MANY)
    long = 2 * changed_topics.SCAN_RECORDS
    for _ in range(long):
        revision = bench.publish("order.5")
    bench.publish("order.5")
    bench.publish("order.7")
    bench.machine.apply(TopicDelete(NS, "order.7"))
    bench.history.clear()
    decoded, decode = [], model.decode_topic

    def counted(value: bytes) -> model.TopicRecord:
        decoded.append(value)
        return decode(value)

    monkeypatch.setattr(model, "decode_topic", counted)
    subscription = bench.subscribe(">", start="revision", position=revision, after={"order.9": 0})
    bench.settle()
    assert bench.seen(subscription) == [("order.9", 1), ("order.5", long + 2)]
    assert bench.gaps(subscription) == [TopicGap("order.7", 3, 0)]
    assert len(decoded) == 3


def test_the_last_messages_are_not_sent_again_after_a_reconnect() -> None:
    bench = Bench()
    for name in NAMES:
        bench.publish(name)
    subscriber = Subscriber(bench, start="last")
    subscriber.receive()
    subscriber.connect()
    subscriber.receive()
    assert bench.messages(subscriber.served) == []


@pytest.mark.parametrize("headers", [{}, {"kind": "wanted"}])
def test_a_removal_during_a_round_is_reported_before_later_messages(
    headers: dict[str, str],
) -> None:
    """Otherwise a client that resumes by revision, or has a filter, would never learn of it."""
    bench = Bench()
    count = replay.READ_AHEAD + 5
    bench.machine.apply(TopicCreate(NS, "a", Retention(0, count, 0)))
    for topic in ["a"] * count + ["b"]:
        bench.machine.apply(TopicPublish(NS, topic, b"", headers=headers))
    subscription = bench.subscribe(">", start="earliest", credit=1, headers=headers)
    bench.settle()
    bench.machine.apply(TopicDelete(NS, "a"))
    bench.machine.run_timer(model.key_of("trim", NS, "a"))
    subscription.credit(2 * count)
    bench.settle()
    assert bench.gaps(subscription) == [TopicGap("a", count + 1, replay.READ_AHEAD)]
    assert bench.items(subscription)[-1].messages[-1].topic == "b"


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(12))
def test_every_message_is_received_once_or_was_removed(seed: int) -> None:
    """Writes, deletions, reconnects and restarts happen between any two steps of a replay."""
    rng = random.Random(seed)
    bench = Bench()
    names = [f"{number}.{'x' * 240}" for number in range(300)]
    published = Counter(names)
    for name in names:
        bench.machine.apply(TopicCreate(NS, name, Retention(0, rng.choice([2, 30]), 0)))
        bench.publish(name)
    start = ("earliest", "last", "sequence")[seed % 3]
    subscriber = Subscriber(bench, start=start, position=int(start == "sequence"))
    subscriber.receive()

    def step() -> None:
        bench.turn()
        deliveries: Any = subscriber.outlet.deliveries
        known = len(subscriber.gaps)
        while deliveries:
            subscriber.stream.deliver(deliveries.pop(0)[1])
        for gap in subscriber.gaps[known:]:
            record = model.read_topic(bench.machine, NS, gap.topic)
            assert record is not None
            assert gap.first_sequence <= model.bounds(bench.machine, NS, gap.topic, record)[0]

    for _ in range(80):
        among = rng.choice([names, names[:3]])
        for name in rng.choices(among, k=rng.choices([1, 30, 500], [40, 10, 1])[0]):
            bench.publish(name)
            published[name] += 1
        if rng.random() < 0.3:
            bench.machine.apply(TopicDelete(NS, rng.choice(among)))
        if rng.random() < 0.1:
            bench.history.clear()
        if rng.random() < 0.15:
            subscriber.served.cancel()
            subscriber.connect()
        subscriber.served.credit(rng.choice([0, 5, 100]))
        step()
    subscriber.served.credit(10**6)
    while bench.due:
        step()
    revisions = [message.revision for message in subscriber.messages]
    assert revisions == sorted(set(revisions))
    accounted = [(message.topic, message.sequence) for message in subscriber.messages]
    for gap in subscriber.gaps:
        accounted += [(gap.topic, at) for at in range(gap.after_sequence + 1, gap.first_sequence)]
    expected = [(name, at + 1) for name, count in published.items() for at in range(count)]
    assert sorted(accounted) == sorted(expected)


@pytest.mark.parametrize(("first", "gaps"), [(2, [TopicGap("a", 3, 1)]), (3, []), (4, [])])
def test_a_start_at_a_sequence_has_a_gap_only_if_that_message_is_gone(
    first: int, gaps: list[TopicGap]
) -> None:
    bench = Bench()
    bench.machine.apply(TopicCreate(NS, "a", Retention(max_messages=2)))
    for _ in range(4):
        bench.publish("a")
    subscription = bench.subscribe("a", start="sequence", position=first)
    bench.settle()
    assert bench.gaps(subscription) == gaps
    assert bench.seen(subscription)[0] == ("a", max(first, 3))
