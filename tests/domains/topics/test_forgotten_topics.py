"""What subscribers are told about topics whose records are gone, and what that costs."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.topics import api, model, traces
from coordinator.domains.topics.replay import READ_AHEAD
from coordinator.wire import features
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicGap,
    TopicMessages,
    TopicRead,
)
from tests.domains.topics.bench import NS, Bench
from tests.domains.topics.forgetting import churn, forget
from tests.domains.topics.subscriber import Subscriber, saved_positions

TOPIC, PATTERN = "orders.a", "orders.>"


def gaps_of(bench: Bench, pattern: str, **start: Any) -> list[TopicGap]:
    """Return the gaps that the server sends to a new subscription."""
    subscription = bench.subscribe(pattern, **start)
    bench.settle()
    return bench.gaps(subscription)


def few_traces(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make `churn` cheap."""
    monkeypatch.setattr(traces, "TRACES_MAX", 4)
    monkeypatch.setattr(traces, "TRACES_KEPT", 2)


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
    assert not gaps_of(bench, pattern, start="earliest", after=subscriber.stream.point.positions)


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


def saved_after_churn(bench: Bench, pattern: str, unread: int = 0) -> dict[str, int]:
    """Return the positions of a subscriber that was connected while its topic was forgotten."""
    subscriber = Subscriber(bench, pattern=pattern, start="earliest")
    for topic in (TOPIC, TOPIC, "orders.b", "orders.b", "orders.b"):
        bench.publish(topic)
    subscriber.receive()
    forget(bench, TOPIC, "orders.b")
    churn(bench, "orders.{}")
    subscriber.receive()
    subscriber.served.cancel()
    return saved_positions(subscriber.stream, subscriber.messages[2 - unread :])


@pytest.mark.medium
@pytest.mark.parametrize("pattern", [TOPIC, "*.a"])
def test_a_subscriber_that_read_everything_resumes_without_a_gap(pattern: str) -> None:
    bench = Bench()
    saved = saved_after_churn(bench, pattern)
    assert gaps_of(bench, pattern, after={TOPIC: saved[TOPIC]})
    resumed = Subscriber(bench, pattern=pattern, after=saved)
    resumed.receive()
    assert not resumed.gaps


@pytest.mark.medium
@pytest.mark.parametrize("pattern", [TOPIC, "*.a"])
@pytest.mark.parametrize("loss", ["unread", "later", "restored"])
def test_saved_progress_hides_no_loss(pattern: str, loss: str) -> None:
    bench = Bench()
    saved = saved_after_churn(bench, pattern, unread=int(loss == "unread"))
    if loss == "restored":
        saved[f"progress of {pattern}"] = 10**9
    if loss != "unread":
        bench.publish(TOPIC)
        forget(bench, TOPIC)
        churn(bench)
    resumed = Subscriber(bench, pattern=pattern, after=saved)
    resumed.receive()
    assert resumed.gaps


def test_saved_progress_skips_no_message() -> None:
    """A program may lower a position, or drop it, to read messages again."""
    bench = Bench()
    revision = max(bench.publish(topic) for topic in ("a", "a", "b"))
    resumed = Subscriber(bench, start="earliest", after={"a": 1, "progress of >": revision})
    resumed.receive()
    assert [(each.topic, each.sequence) for each in resumed.messages] == [("a", 2), ("b", 1)]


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


@pytest.mark.medium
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


@pytest.mark.parametrize("pattern", [TOPIC, PATTERN])
@pytest.mark.parametrize("is_summarized", [False, True])
def test_a_forgotten_message_is_a_gap_only_for_those_who_wanted_it(
    monkeypatch: pytest.MonkeyPatch, pattern: str, is_summarized: bool
) -> None:
    """Each start is tried just before and at the last message, which has the sequence 3."""
    few_traces(monkeypatch)
    bench = Bench()
    *_, before, last = (bench.publish(TOPIC) for _ in range(3))
    forget(bench, TOPIC)
    if is_summarized:
        churn(bench)
    starts: list[tuple[dict[str, Any], bool]] = [
        ({"start": "earliest", "after": {TOPIC: 2}}, True),
        ({"start": "earliest", "after": {TOPIC: 3}}, False),
        ({"start": "revision", "position": before}, True),
        ({"start": "revision", "position": last}, False),
        ({"start": "sequence", "position": 3}, True),
        ({"start": "sequence", "position": 4}, False),
        ({"start": "last", "position": last}, True),
        ({"start": "last"}, False),
        ({"start": "latest"}, False),
        ({"start": "earliest"}, False),
        ({"start": "time", "position": bench.machine.clock_ms}, False),
        ({"start": "earliest", "ready_revision": last}, True),
        ({"start": "earliest", "ready_revision": last, "seen_revision": before}, True),
        ({"start": "earliest", "ready_revision": before, "seen_revision": last}, False),
    ]
    if is_summarized:
        starts.append(({"start": "earliest", "after": {TOPIC: 4}}, False))
    for start, is_gap in starts:
        topics = [gap.topic for gap in gaps_of(bench, pattern, **start)]
        assert topics == [pattern if is_summarized else TOPIC] * is_gap, start


@pytest.mark.parametrize("is_retained", [False, True])
def test_a_position_in_another_topic_rules_out_an_older_loss(
    monkeypatch: pytest.MonkeyPatch, is_retained: bool
) -> None:
    """Messages arrive in the order of their revisions, so the client has had all earlier ones."""
    few_traces(monkeypatch)
    bench = Bench()
    bench.machine.apply(TopicCreate(NS, TOPIC, Retention(max_messages=9 if is_retained else 1)))
    since = {"start": "revision", "position": bench.publish(TOPIC)}
    bench.publish(TOPIC)
    bench.publish("orders.old")
    bench.publish(TOPIC)
    bench.publish(TOPIC)
    forget(bench, "orders.old")
    churn(bench)
    for position, is_gap in ((2, True), (3, False), (4, False)):
        gaps = gaps_of(bench, PATTERN, after={TOPIC: position}, **since)
        assert (PATTERN in [gap.topic for gap in gaps]) == is_gap, position


@pytest.mark.parametrize("name", ["a", "a.b.c.d.e", "a.b.c.d.e.f.g.h"])
def test_a_summary_covers_names_of_any_length(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    few_traces(monkeypatch)
    bench = Bench()
    for _ in range(2):
        bench.publish(name)
    forget(bench, name)
    churn(bench)
    assert gaps_of(bench, name, start="earliest", after={name: 1}) == [TopicGap(name, 3, 1)]


def test_a_summary_concerns_a_recreated_topic_only_up_to_its_creation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Other topics under the same summary may have had more messages, and later ones."""
    few_traces(monkeypatch)
    monkeypatch.setattr(traces, "LITERAL_TOKENS_MAX", 1)
    bench = Bench()
    before, _ = bench.publish(TOPIC), bench.publish(TOPIC)
    forget(bench, TOPIC)
    churn(bench)
    created = bench.publish(TOPIC)
    for _ in range(5):
        bench.publish("orders.b")
    forget(bench, "orders.b")
    churn(bench)
    record = model.read_topic(bench.machine, NS, TOPIC)
    assert record is not None
    gap = TopicGap(TOPIC, record.origin, 1)
    assert gaps_of(bench, TOPIC, start="earliest", after={TOPIC: 1}) == [gap]
    assert not gaps_of(bench, TOPIC, start="earliest", after={TOPIC: record.origin - 1})
    assert gaps_of(bench, TOPIC, start="revision", position=before)
    assert not gaps_of(bench, TOPIC, start="revision", position=created - 1)
    assert not gaps_of(bench, TOPIC, start="last", position=created - 1)


def test_a_topic_that_returns_after_its_gap_is_followed_from_its_first_message() -> None:
    bench = Bench()
    for _ in range(2):
        bench.publish(TOPIC)
    forget(bench, TOPIC)
    subscription = bench.subscribe(TOPIC, start="earliest", after={TOPIC: 1})
    bench.settle()
    bench.outlet.set_full(True)
    bench.publish(TOPIC)
    bench.settle()
    bench.outlet.set_full(False)
    bench.settle()
    assert bench.gaps(subscription) == [TopicGap(TOPIC, 3, 1)]
    assert bench.seen(subscription) == [(TOPIC, 3)]


def test_a_position_at_the_end_of_a_deleted_topic_rules_out_an_older_loss(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The record of that topic still knows the revision of its last message."""
    few_traces(monkeypatch)
    bench = Bench()
    since = {"start": "revision", "position": bench.publish(TOPIC)}
    bench.publish("orders.old")
    for _ in range(2):
        bench.publish(TOPIC)
    forget(bench, "orders.old")
    churn(bench)
    bench.machine.apply(TopicDelete(NS, TOPIC))
    assert not gaps_of(bench, PATTERN, after={TOPIC: 3}, **since)
    assert PATTERN in [gap.topic for gap in gaps_of(bench, PATTERN, after={TOPIC: 1}, **since)]


def test_progress_is_sent_once_after_a_forgotten_topic() -> None:
    """It is sent when the replay ends, however many steps that takes."""
    bench = Bench()
    for topic in ("orders.old", TOPIC, TOPIC):
        bench.publish(topic)
    forget(bench, "orders.old")
    subscription = bench.subscribe(PATTERN, start="earliest", credit=1)
    for _ in range(2):
        bench.settle()
        subscription.credit(1)
    bench.settle()
    batches = [item for item in bench.items(subscription) if isinstance(item, TopicMessages)]
    assert [len(batch.messages) for batch in batches] == [1, 1, 0]
    assert not subscription.replay._forgotten_gaps.is_progress_due


@pytest.mark.parametrize("pause_ms", [0, 5])
@pytest.mark.parametrize("is_forgotten", [False, True])
def test_a_read_has_a_gap_only_if_the_recreated_topic_lost_messages(
    is_forgotten: bool, pause_ms: int
) -> None:
    bench = Bench()
    requests = TopicRead(NS, TOPIC, first=1), TopicRead(NS, TOPIC, since_ms=bench.machine.clock_ms)
    bench.publish(TOPIC)
    if is_forgotten:
        forget(bench, TOPIC)
    else:
        bench.machine.apply(TopicDelete(NS, TOPIC))
    bench.machine.clock_ms += pause_ms
    bench.machine.apply(TopicCreate(NS, TOPIC, Retention(max_messages=1)))
    for has_gap in (False, True):
        bench.publish(TOPIC)
        for request in requests:
            assert (api._read(bench.machine, request).gap is not None) == has_gap
