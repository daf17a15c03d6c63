"""What subscribers are told about topics whose records are gone, and what that costs."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.topics import model, traces
from coordinator.domains.topics.replay import READ_AHEAD
from coordinator.wire import features
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicDelete, TopicGap
from tests.domains.topics.bench import NS, Bench
from tests.domains.topics.forgetting import churn, forget
from tests.domains.topics.subscriber import Subscriber

pytestmark = pytest.mark.medium
TOPIC, PATTERN = "orders.a", "orders.>"


def gaps_of(bench: Bench, pattern: str, **start: Any) -> list[TopicGap]:
    """Return the gaps that the server sends to a new subscription."""
    subscription = bench.subscribe(pattern, **start)
    bench.settle()
    return bench.gaps(subscription)


@pytest.mark.parametrize("pattern", [TOPIC, PATTERN])
def test_a_possible_loss_is_reported_once(pattern: str) -> None:
    bench = Bench()
    bench.publish(TOPIC)
    bench.publish(TOPIC)
    forget(bench, TOPIC)
    churn(bench)
    subscriber = Subscriber(bench, pattern=pattern, start="earliest", after={TOPIC: 1})
    subscriber.receive()
    assert [gap.topic for gap in subscriber.gaps] == [pattern]
    assert not gaps_of(bench, pattern, start="earliest", after=subscriber.stream.positions)


@pytest.mark.parametrize("pattern", [TOPIC, "orders.unused", PATTERN])
def test_a_subscriber_that_kept_up_reconnects_without_a_gap(pattern: str) -> None:
    bench = Bench()
    subscriber = Subscriber(bench, pattern=pattern)
    subscriber.served.budget = 1000
    bench.publish(TOPIC)
    bench.settle()
    forget(bench, TOPIC)
    for _ in range(2):
        churn(bench, "orders.{}")
    subscriber.receive()
    subscriber.served.cancel()
    subscriber.connect()
    subscriber.receive()
    assert not subscriber.gaps


def test_a_summary_does_not_concern_other_or_later_subscriptions() -> None:
    """None of these requests has a ``seen_revision``, like those of released clients."""
    bench = Bench()
    since = {"start": "revision", "position": bench.publish(TOPIC)}
    bench.publish("orders.old")
    forget(bench, "orders.old")
    churn(bench, "orders.{}")
    bench.publish(TOPIC)
    assert not gaps_of(bench, "payments.>", **since)
    assert not gaps_of(bench, TOPIC, **since)
    assert not gaps_of(bench, PATTERN, start="earliest", after={"orders.old": 1, TOPIC: 2})
    assert not gaps_of(bench, "orders.new", start="sequence", position=1)
    for start in ("earliest", "last", "latest"):
        assert not gaps_of(bench, PATTERN, start=start)


@pytest.mark.parametrize("pattern", [TOPIC, PATTERN])
def test_a_subscriber_without_credit_learns_what_it_missed(pattern: str) -> None:
    bench, count = Bench(), READ_AHEAD + 10
    for _ in range(count):
        bench.publish(TOPIC)
    subscription = bench.subscribe(pattern, start="earliest", credit=4)
    bench.settle()
    forget(bench, TOPIC)
    subscription.credit(count)
    bench.settle()
    assert len(bench.seen(subscription)) == 4
    assert bench.gaps(subscription) == [TopicGap(TOPIC, count + 1, 4)]
    assert not subscription.replay.positions


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_last_message_that_is_removed_before_delivery_is_a_gap(is_deleted: bool) -> None:
    bench = Bench()
    bench.machine.apply(TopicCreate(NS, TOPIC, Retention(max_messages=1)))
    bench.publish(TOPIC)
    bench.publish(TOPIC)
    subscription = bench.subscribe(start="last")
    if is_deleted:
        bench.machine.apply(TopicDelete(NS, TOPIC))
    else:
        bench.publish(TOPIC)
    assert not gaps_of(bench, ">", start="last")
    assert bench.gaps(subscription) == [TopicGap(TOPIC, 3, 1)]


def test_traces_and_summaries_are_bounded_for_any_names() -> None:
    bench = Bench()
    for template in ("{}", "{}.a", "a.{}.b", "a.b.c.d.e.{}"):
        churn(bench, template)
        assert len(bench.machine.keys) <= traces.TRACES_MAX + 1
        assert len(traces.summaries(bench.machine, NS, ">")) <= traces.SUMMARIES_MAX


def test_an_older_format_leaves_no_trace() -> None:
    bench = Bench()
    bench.machine.format = features.TOPIC_TRACES - 1
    bench.publish(TOPIC)
    forget(bench, TOPIC)
    assert bench.machine.keys == [model.floor_key(NS)]
