"""What a consumer group keeps by default."""

from __future__ import annotations

import random
from contextlib import suppress

import pytest

from coordinator.domains.topics import model, retention
from coordinator.domains.topics.consumers import group_patterns, holding, operations, records
from coordinator.wire import features
from coordinator_sdk.errors import Conflict, Exhausted, TopicFull
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    DeadLetterReplay,
    GivenBack,
    MessageComplete,
    MessageTake,
)
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicPublish,
)
from tests.domains.topics.billing import GROUP, NS, places
from tests.domains.topics.quotas.shop import QUOTA, TOPIC, Shop


@pytest.fixture
def shop() -> Shop:
    return Shop()


# ---------------------------------------------------------------- holding


@pytest.mark.parametrize("pattern", [TOPIC, "orders.*", ">"])
def test_a_new_group_holds_and_is_named_to_publishers(shop: Shop, pattern: str) -> None:
    shop.limit(3)
    shop.set(pattern)
    assert shop.fill(5) == 3
    with pytest.raises(TopicFull) as refused:
        shop.apply(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * 2))
    assert refused.value.details["group"] == GROUP
    assert len(shop.drain()) == 3
    assert shop.fill(5) == 3


def test_an_explicit_choice_to_lose_messages_outlasts_joins(shop: Shop) -> None:
    shop.limit(3)
    shop.set(hold=False)
    shop.set(joins=True)
    shop.take()
    assert (shop.group.hold, shop.fill(9)) == (False, 9)


@pytest.mark.parametrize("join", ["set", "take", "take with a pattern"])
def test_a_stored_group_starts_to_hold_when_a_consumer_joins(shop: Shop, join: str) -> None:
    shop.format = features.SAFE_GROUPS - 1
    shop.limit(3)
    shop.set(joins=True)
    shop.format = features.SAFE_GROUPS
    shop.set(tries=2)
    assert (shop.group.hold, shop.fill(9)) == (False, 9)
    shop.format = features.SAFE_GROUPS - 1
    assert len(shop.take().deliveries) == 3
    shop.format = features.SAFE_GROUPS
    if join == "set":
        shop.set(joins=True)
    else:
        shop.take(pattern="" if join == "take" else "orders.>")
    assert (shop.group.hold, shop.fill(1)) == (True, 0)  # It holds the messages in flight.


def test_a_default_group_with_the_name_of_its_topic_is_no_work_queue(shop: Shop) -> None:
    shop.apply(ConsumerGroupSet(NS, TOPIC, TOPIC))
    with shop.entry() as txn:
        assert holding.work_queues(txn, NS) == []
    shop.apply(ConsumerGroupSet(NS, TOPIC, TOPIC, hold=True))
    with shop.entry() as txn:
        assert holding.work_queues(txn, NS) == [TOPIC]


def test_a_publish_reads_no_group_that_has_caught_up(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop.limit(50)
    shop.fill(50)
    for number in range(3 * holding.HOLDERS_MAX):
        shop.apply(ConsumerGroupSet(NS, f"group-{number}", TOPIC, start="latest"))
    shop.publish()
    with monkeypatch.context() as patch:
        patch.setattr(records, "group_record", None)
        assert shop.fill(49) == 49
    assert shop.fill(1) == 0


@pytest.mark.parametrize("change", ["joins", "rewinds", "widens its filter"])
def test_a_topic_asks_again_after_a_group_has_changed(shop: Shop, change: str) -> None:
    shop.limit(5)
    shop.set(headers={"region": "eu"})
    assert shop.fill(7) == 7
    if change == "joins":
        shop.apply(ConsumerGroupSet(NS, "late", "orders.*"))
    else:
        shop.set(headers={})
    if change == "rewinds":
        shop.drain()
        assert shop.fill(1) == 1
        shop.apply(ConsumerGroupRewind(NS, GROUP))
    assert shop.fill(1) == 0


@pytest.mark.parametrize("seed", range(10))
def test_no_message_of_a_batch_is_deleted_before_it_is_settled(shop: Shop, seed: int) -> None:
    rng, published, handled = random.Random(seed), [], []
    shop.limit(6)
    shop.set(tries=1000, backoff_ms=0)
    for _ in range(30):
        with suppress(TopicFull):
            while True:
                published.append(shop.publish())
        taken = shop.take(limit=rng.randint(1, 6))
        for each, place in rng.sample([*enumerate(places(taken))], len(taken.deliveries)):
            assert records.find_message(shop, NS, GROUP, shop.group, *place) is not None
            if rng.random() < 0.3:
                shop.settle(taken, back=[GivenBack(each)])
                continue
            handled.append(place)
            effects = [TopicPublish(NS, TOPIC, b"")] * 2
            with pytest.raises(TopicFull):
                shop.apply(MessageComplete(NS, GROUP, 1, taken.token, each, publishes=effects * 4))
            shop.settle(taken, done=[each])
            with suppress(TopicFull):
                published.append(shop.publish())
    assert sorted(handled + shop.drain()) == published
    shop.apply(ConsumerGroupRemove(NS, GROUP))
    assert {*shop.kinds()} <= {"topic", "message", "queued"}


@pytest.mark.parametrize("headers", [{}, {"region": "eu"}])
@pytest.mark.parametrize("limit", ["topic", "quota"])
@pytest.mark.parametrize("state", ["delayed", "in flight"])
def test_slow_messages_of_a_group_that_keeps_up_stop_no_publisher(
    shop: Shop, state: str, limit: str, headers: dict[str, str]
) -> None:
    if limit == "topic":
        shop.limit(30)
    else:
        shop.apply(QuotaPut(NS, "", QUOTA))
    shop.set(headers=headers)
    slow = [shop.publish(region="eu") for _ in range(3)]
    taken = shop.take(session=2)
    if state == "delayed":
        shop.settle(taken, session=2, back=[GivenBack(each, delay_ms=1000) for each in range(3)])
    for _ in range(50):
        assert shop.fill(10) == 10
        shop.drain()
    assert shop.get(model.message_key(NS, *slow[-1])) is None
    shop.end_session(2)
    shop.fire("later")
    assert (shop.drain(), shop.group.missed) == (slow, 0)
    assert not {"held", "kept"} & {*shop.kinds()}


def test_the_copies_of_a_failing_group_are_bounded(shop: Shop) -> None:
    shop.limit(10)
    shop.set()
    for _ in range(30):
        if shop.fill(2) < 2:
            break
        shop.settle(shop.take(), done=[1], back=[GivenBack(0, delay_ms=1000)])
    assert shop.kinds().count("kept") <= 10


def test_a_rewind_loses_no_copy_unless_it_skips_everything(shop: Shop) -> None:
    shop.limit(10)
    shop.set()
    shop.fill(1)
    shop.settle(shop.take(), back=[GivenBack(0, delay_ms=1000)])
    for _ in range(15):
        shop.fill(1)
        shop.drain()
    assert "kept" in shop.kinds()
    with pytest.raises(Conflict):
        shop.apply(ConsumerGroupRewind(NS, GROUP, "earliest"))
    for start in ("latest", "earliest"):
        shop.apply(ConsumerGroupRewind(NS, GROUP, start))


def test_a_group_is_rewound_after_its_dead_letters_were_replayed(shop: Shop) -> None:
    shop.set(tries=1)
    shop.fill(2)
    shop.settle(shop.take(), done=[1], back=[GivenBack(0)])
    shop.apply(DeadLetterReplay(NS, GROUP))
    assert "kept" in shop.kinds()
    shop.apply(ConsumerGroupRewind(NS, GROUP, "earliest"))
    assert len(shop.drain()) == 2


def test_a_rewind_loses_no_copy_while_its_topic_is_being_deleted(shop: Shop) -> None:
    shop.set(tries=1)
    shop.fill(2 * retention.SLICE_MAX, size=1)
    shop.drain()
    shop.fill(1)
    shop.settle(shop.take(), back=[GivenBack(0)])
    shop.apply(DeadLetterReplay(NS, GROUP))
    shop.apply(TopicDelete(NS, TOPIC))
    with pytest.raises(Conflict):
        shop.apply(ConsumerGroupRewind(NS, GROUP, "earliest"))


def test_a_batch_in_flight_survives_when_its_group_becomes_a_work_queue(shop: Shop) -> None:
    shop.apply(TopicCreate(NS, GROUP, Retention(max_messages=20)))
    shop.set(GROUP, joins=True)
    for _ in range(10):
        shop.apply(TopicPublish(NS, GROUP, b""))
    taken = shop.take()
    shop.set(GROUP, hold=True)
    for _ in range(30):
        shop.apply(TopicPublish(NS, GROUP, b""))
        shop.drain()
    shop.settle(taken, back=[GivenBack(number, is_unused=True) for number in range(10)])
    assert len(shop.drain()) == 10


def test_an_acknowledgement_can_push_the_rest_of_its_batch_out(shop: Shop) -> None:
    shop.limit(10)
    shop.set(TOPIC)
    shop.fill(10)
    taken = shop.take(limit=4)
    shop.drain()
    publishes = [TopicPublish(NS, TOPIC, b"")] * 4
    shop.apply(MessageComplete(NS, GROUP, 1, taken.token, 0, publishes=publishes))
    assert shop.kinds().count("kept") == 3
    shop.settle(taken, done=[1, 2, 3])
    assert not {"held", "kept"} & {*shop.kinds()}


def test_a_pattern_without_consumers_keeps_its_messages(shop: Shop) -> None:
    shop.limit(5)
    shop.set(TOPIC, joins=True)
    shop.fill(5)
    for _ in range(group_patterns.ABSENCES_MAX + 5):
        shop.take(pattern="refunds")
        shop.fire("attendance")
    for number in range(group_patterns.PATTERNS_MAX - 2):
        shop.set(f"other.{number}", joins=True)
    with pytest.raises(Exhausted):
        shop.set("one.more", joins=True)
    assert shop.fill(1) == 0
    shop.set("refunds", discard=True)
    assert shop.fill(1) == 1


# ---------------------------------------------------------------- joining and failing


@pytest.mark.parametrize("first", [{"region": "eu"}, {}])
def test_joining_does_not_replace_the_filter(shop: Shop, first: dict[str, str]) -> None:
    shop.set(headers=first, joins=True)
    with pytest.raises(Conflict):
        shop.set(headers={"region": "us"}, joins=True)
    shop.set(headers=first, joins=True)
    assert shop.group.headers == first
    shop.set(headers={"region": "us"})
    shop.set(headers={"region": "us"}, joins=True)


@pytest.mark.parametrize("tries", [1, 2, 5])
def test_messages_that_keep_failing_together_are_tried_alone(shop: Shop, tries: int) -> None:
    shop.set(tries=tries, backoff_ms=0)
    shop.fill(3)
    for _ in range(max(2, tries - 1)):
        assert len((taken := shop.take()).deliveries) == 3
        shop.settle(taken, back=[*map(GivenBack, range(3))], together=[0, 1, 2])
    while (taken := shop.take()).token:
        assert taken.is_alone
        if places(taken) == [(TOPIC, 2)]:
            shop.settle(taken, back=[GivenBack(0)], together=[0])
        else:
            shop.settle(taken, done=[0])
    assert (shop.group.dead, shop.group.waiting) == (1, 0)


@pytest.mark.parametrize("tries", [1, 2, 5])
def test_one_crash_does_not_end_a_message_that_has_only_failed_with_others(
    shop: Shop, tries: int
) -> None:
    shop.set(tries=tries, backoff_ms=0)
    shop.fill(2)
    for _ in range(max(2, tries - 1)):
        shop.settle(shop.take(), back=[*map(GivenBack, range(2))], together=[0, 1])
    shop.settle(shop.take(), done=[0])
    for session, dead in ((1, 0), (2, 1)):
        assert shop.take(session).is_alone
        shop.end_session(session)
        assert shop.group.dead == dead


def test_a_late_answer_reports_no_gap_for_what_others_have_handled(shop: Shop) -> None:
    shop.limit(1)
    shop.set()
    shop.publish()
    late = shop.take(session=2)
    shop.end_session(2)
    shop.drain()
    shop.publish()
    assert operations._with_messages(shop, MessageTake(NS, GROUP, 2), late).gaps == []
