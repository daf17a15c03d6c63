"""What a consumer group keeps by default, and how topics share a quota with it."""

from __future__ import annotations

import random
from contextlib import suppress
from typing import Any

import pytest

from coordinator.api.error_wording import for_client
from coordinator.domains.topics import model, quota_retention, retention
from coordinator.domains.topics.consumers import group_patterns, holding, operations, records
from coordinator.wire import features
from coordinator_sdk.errors import Conflict, Exhausted, NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    DeadLetterReplay,
    GivenBack,
    MessageComplete,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import (
    Retention,
    RetentionRuleSet,
    TopicCreate,
    TopicDelete,
    TopicPublish,
)
from tests.domains.topics.billing import GROUP, NS, Billing, places

TOPIC = "orders.a"
QUOTA = 400_000
LIMITS = ["max_age_ms", "max_messages", "max_bytes"]


class Shop(Billing):
    """Adds shorthands for filling topics."""

    def limit(self, messages: int) -> None:
        self.apply(TopicCreate(NS, TOPIC, Retention(max_messages=messages)))

    def fill(self, count: int, topic: str = TOPIC, size: int = 1000) -> int:
        """Publish up to some number of messages, and return how many were accepted."""
        for accepted in range(count):
            try:
                self.publish(topic, size)
            except (NoSpace, TopicFull):
                return accepted
        return count

    def kept(self, topic: str = TOPIC) -> int:
        record = model.read_topic(self, NS, topic)
        assert record is not None
        return model.topic_view(self, NS, topic, record).messages


@pytest.fixture
def shop() -> Shop:
    return Shop()


@pytest.fixture(params=["namespace", "objects", "cluster"])
def limited(request: pytest.FixtureRequest, shop: Shop) -> Shop:
    """A machine with a quota that has room for about 340 messages."""
    if request.param == "cluster":
        shop.state.quota_bytes = QUOTA
    else:
        limits = (QUOTA, None) if request.param == "namespace" else (None, 340)
        shop.apply(QuotaPut(NS, "", *limits))
        shop.apply(QuotaPut(NS, "shop/"))
    return shop


# ---------------------------------------------------------------- holding


@pytest.mark.parametrize("pattern", [TOPIC, "orders.*", ">"])
def test_a_new_group_holds_and_is_named_to_publishers(shop: Shop, pattern: str) -> None:
    shop.limit(3)
    shop.set(pattern)
    assert shop.fill(5) == 3
    with pytest.raises(TopicFull) as refused:
        shop.apply(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * 2))
    assert refused.value.details["group"] == GROUP
    assert "coordctl consumer show" in for_client(refused.value).message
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


# ---------------------------------------------------------------- quotas


def test_default_retention_never_stops_publishing(limited: Shop) -> None:
    """Each topic in turn gets more than the quota, and a quiet one keeps its messages."""
    limited.set()
    limited.fill(3, "quiet")
    for topic in ("orders.a", "orders.b", "other", "orders.c"):
        for _ in range(10):
            assert limited.fill(50, topic) == 50
            limited.drain()
        assert limited.kept(topic) > 30
    assert (limited.kept("quiet"), limited.group.missed) == (3, 0)
    assert limited.apply(TopicPublishMany(NS, [MessageDraft("new", bytes(1000))] * 250))


def test_the_largest_of_very_many_topics_is_found(shop: Shop) -> None:
    shop.apply(QuotaPut(NS, "", 2 * QUOTA))
    assert shop.fill(30, "z", size=20_000) == 30
    for number in range(5 * quota_retention.PAGE_TOPICS):
        assert shop.fill(1, f"device.{number}", size=500) == 1


def test_a_namespace_that_is_full_at_the_upgrade_recovers(shop: Shop) -> None:
    shop.format = features.RETENTION_FITS_QUOTA - 1
    shop.apply(QuotaPut(NS, "", QUOTA))
    for number in range(2 * quota_retention.PAGE_TOPICS):
        shop.fill(1, f"device.{number}", size=10)
    assert shop.fill(1000, "logs") < 1000
    shop.format = features.RETENTION_FITS_QUOTA
    for _ in range(3):
        shop.clock_ms += 1
        shop.fill(1, "device.1")
    assert shop.fill(50, "device.1") == 50


def test_held_messages_leave_room_although_keys_take_most_of_the_quota(shop: Shop) -> None:
    shop.apply(QuotaPut(NS, "", QUOTA))
    shop.apply(QuotaPut(NS, "shop/"))
    shop.set()
    for number in range(250):
        shop.apply(Put(b"shop/%d" % number, bytes(1000)))
    assert shop.fill(1000) < 1000
    shop.apply(Put(b"shop/stock", b"12"))


def test_default_topics_use_the_room_that_others_leave(limited: Shop) -> None:
    limited.apply(TopicCreate(NS, "archive", Retention(max_age_ms=0)))
    limited.fill(270, "archive")
    assert limited.fill(500) == 500
    assert limited.kept("archive") == 270
    assert limited.kept() > 30


@pytest.mark.parametrize(
    "setting",
    [
        TopicCreate(NS, TOPIC, Retention(max_age_ms=7 * 86_400_000), keep=LIMITS[1:]),
        TopicCreate(NS, TOPIC, Retention(), keep=LIMITS[1:]),
        RetentionRuleSet(NS, "orders.>", max_messages=Retention().max_messages),
        ConsumerGroupSet(NS, GROUP, "orders.>"),
    ],
)
def test_set_retention_and_held_messages_stay_and_leave_room(limited: Shop, setting: Any) -> None:
    limited.apply(setting)
    accepted = limited.fill(1000)
    assert 300 < accepted == limited.kept() < 1000
    limited.apply(Put(b"shop/stock", b"12"))
    limited.apply(ConsumerGroupSet(NS, "new", "mail"))
    with limited.entry() as txn:
        assert txn.quota_refusal(NS) is None  # Jobs can start.
    with suppress(NoSpace):
        for number in range(1000):
            limited.apply(Put(b"shop/%d" % number, bytes(1000)))
        pytest.fail("the room is not bounded")


def test_a_retention_that_is_reset_yields_again(limited: Shop) -> None:
    limited.apply(TopicCreate(NS, TOPIC, Retention(max_messages=999), keep=LIMITS[::2]))
    assert limited.fill(500) < 500
    limited.apply(TopicCreate(NS, TOPIC, Retention(), keep=LIMITS[::2], reset=LIMITS[1:2]))
    assert limited.fill(500) == 500


def test_a_backlog_that_fills_the_quota_is_named_and_can_be_drained(limited: Shop) -> None:
    """Its first message becomes a dead letter, and the handlers publish more than they consume."""
    limited.set()
    accepted = limited.fill(1000)
    with pytest.raises(NoSpace) as refused:
        limited.publish(size=1000)
    assert refused.value.details["group"] == GROUP
    limited.settle(limited.take(limit=1), back=[GivenBack(0, is_dead=True)])
    assert limited.group.dead == 1
    for _ in range(accepted - 1):
        bills = [TopicPublish(NS, "bills", bytes(3000))] * 2
        limited.apply(
            MessageComplete(NS, GROUP, 1, limited.take(limit=1).token, 0, publishes=bills)
        )
    assert (limited.group.missed, limited.fill(50)) == (0, 50)


def test_a_refused_batch_looks_for_room_only_once(
    limited: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    limited.set()
    limited.fill(1000)
    calls, shrink = list[object](), quota_retention._shrink
    monkeypatch.setattr(quota_retention, "_shrink", lambda *all: calls.append(all) or shrink(*all))
    with pytest.raises(NoSpace):
        limited.apply(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * 250))
    assert len(calls) == 1


def test_a_late_answer_reports_no_gap_for_what_others_have_handled(shop: Shop) -> None:
    shop.limit(1)
    shop.set()
    shop.publish()
    late = shop.take(session=2)
    shop.end_session(2)
    shop.drain()
    shop.publish()
    assert operations._with_messages(shop, MessageTake(NS, GROUP, 2), late).gaps == []
