"""Long messages hold up nothing else: suspects, order across patterns, and full work queues."""

from __future__ import annotations

import random

import pytest

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import records, suspects
from coordinator.wire import features
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessagesTaken, MessageTake
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate
from tests.domains.topics.billing import GROUP, NS, Billing, places
from tests.domains.topics.quotas.shop import Shop


def with_suspects(count: int, tries: int) -> Billing:
    billing = Billing()
    billing.set(tries=tries)
    for _ in range(count):
        billing.publish()
    for session in (8, 9):
        while billing.take(session).token:
            pass
        billing.end_session(session)
    return billing


def test_suspects_hold_up_no_other_message() -> None:
    billing = with_suspects(250, tries=3)
    assert len(billing.take().deliveries) == 1
    new = [billing.publish() for _ in range(3)]
    assert billing.drain() == new
    assert len(billing.drain(session=1)) == 0
    assert len(billing.take(2).deliveries) == 1


@pytest.mark.parametrize(("tries", "together"), [(3, False), (5, True)])
def test_long_suspects_run_side_by_side_except_on_their_last_try(tries: int, together: bool):
    billing = with_suspects(2, tries)
    assert billing.take().token
    assert not billing.take().token
    billing.clock_ms += suspects.APART_MS
    assert bool(billing.take().token) == together


def test_a_session_keeps_the_suspects_of_all_groups_apart() -> None:
    billing = with_suspects(1, tries=3)
    billing.apply(ConsumerGroupSet(NS, "mail", "orders.>", tries=2))
    billing.apply(MessageTake(NS, "mail", 2, begin=1))
    billing.end_session(2)
    running = billing.take()
    assert not billing.apply(MessageTake(NS, "mail", 1)).token
    billing.settle(running, done=[0])
    assert billing.apply(MessageTake(NS, "mail", 1)).token
    billing.end_session(1)
    assert suspects.KIND not in billing.kinds()


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(12))
def test_the_order_holds_across_patterns(seed: int) -> None:
    rng, billing = random.Random(seed), Billing()
    patterns = ["a", "b.*", rng.choice(["c", ">"]), "b.1"]
    for pattern in patterns:
        billing.set(pattern, joins=True, ordered_by="customer")
    unsettled: dict[tuple[str, int], str] = {}
    batches: list[MessagesTaken] = []
    for step in range(3000):
        if step < 400 and rng.random() < 0.6:
            topic, customer = rng.choice(["a", "b.1", "b.2", "c"]), rng.choice("uvwxyz")
            unsettled[billing.publish(topic, customer=customer)] = customer
        elif batches and rng.random() < 0.5:
            taken = batches.pop(rng.randrange(len(batches)))
            billing.settle(taken, done=[each.number for each in taken.deliveries])
            for place in places(taken):
                del unsettled[place]
        elif (taken := billing.take(limit=3, pattern=(pattern := rng.choice(patterns)))).token:
            batches.append(taken)
            for place in places(taken):
                assert model.matches(pattern, place[0])
                assert place == next(p for p, one in unsettled.items() if one == unsettled[place])
        elif step >= 400 and not unsettled:
            break
    assert (unsettled, billing.group.waiting) == ({}, 0)


def test_a_pattern_whose_consumer_is_busy_does_not_become_dormant() -> None:
    billing = Billing()
    for pattern in "ab":
        billing.set(pattern, joins=True, ordered_by="customer")
    billing.publish("a", customer="slow")
    billing.take(2, pattern="a")
    for topic in "ab":
        billing.publish(topic, customer="1")
    for _ in range(5):
        assert billing.drain(pattern="b") == []
        billing.fire("attendance")


def test_an_idle_pattern_does_not_fetch_the_backlog_of_another() -> None:
    billing = Billing()
    for pattern in "ab":
        billing.set(pattern, joins=True, ordered_by="customer")
    billing.publish("b", customer="1")
    assert (billing.drain(pattern="a"), billing.group.waiting) == ([], 0)


def queue_with_a_slow_task(limit: str, format: int) -> Billing:
    """Return a work queue with room for about ten messages, of which session 2 has the first."""
    billing = Shop()
    billing.format = format
    retention = Retention(0, 10 * (limit == "messages"), 10_500 * (limit == "bytes"))
    billing.apply(TopicCreate(NS, GROUP, retention))
    billing.set(GROUP, hold=True)
    if limit == "namespace":
        billing.apply(QuotaPut(namespace=NS, max_bytes=14_000))
    elif limit == "cluster":
        billing.state.quota_bytes = billing.state.keyspace.live_bytes + 14_000
    billing.publish(GROUP, 1000)
    billing.take(2)
    return billing


def fill(billing: Billing, *, acknowledges: bool) -> int:
    """Return how many of 50 messages the queue accepts."""
    for count in range(50):
        try:
            message = billing.publish(GROUP, 1000)
        except (TopicFull, NoSpace):
            return count
        assert not acknowledges or billing.drain() == [message]
    return 50


FORMATS = pytest.mark.parametrize("format", [features.SHARED_QUOTAS - 1, FORMAT])
LIMITS = pytest.mark.parametrize("limit", ["messages", "bytes", "namespace", "cluster"])


@LIMITS
@FORMATS
def test_only_unsettled_messages_fill_a_work_queue(limit: str, format: int) -> None:
    billing = queue_with_a_slow_task(limit, format)
    assert fill(billing, acknowledges=True) == 50
    assert len(billing.scan(*model.messages(NS, GROUP))) >= 7, "no more are removed than needed"
    accepted = fill(billing, acknowledges=False)
    assert accepted == 9 if limit == "messages" else 7 <= accepted <= 12
    billing.end_session(2)
    assert records.find_message(billing, NS, GROUP, billing.group, GROUP, 1) is not None
    assert [sequence for _, sequence in billing.drain()] == [1, *range(52, 52 + accepted)]
    assert (billing.group.missed, {"kept", "held"} & {*billing.kinds()}) == (0, set())


@LIMITS
@FORMATS
def test_a_work_queue_removes_nothing_that_another_group_holds(limit: str, format: int) -> None:
    billing = queue_with_a_slow_task(limit, format)
    billing.apply(ConsumerGroupSet(NS, "audit", GROUP, hold=True))
    accepted = fill(billing, acknowledges=True)
    assert len(billing.apply(MessageTake(NS, "audit", 3, 100)).deliveries) == accepted + 1 < 14


@FORMATS
@pytest.mark.parametrize("limit", ["namespace", "cluster"])
def test_acknowledged_messages_leave_the_quota_to_other_writes(limit: str, format: int) -> None:
    billing = queue_with_a_slow_task(limit, format)
    billing.apply(ConsumerGroupSet(NS, "other", "other", hold=True))
    fill(billing, acknowledges=True)
    for _ in range(3):
        billing.publish("results")
    assert [billing.publish("other", 1000) for _ in range(5)][-1] == ("other", 5)
