"""How format 10 fits topics into a quota; stored logs are still replayed by this rule."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import pytest

from coordinator.api.error_wording import for_client
from coordinator.domains.topics.quotas import before_11
from coordinator.wire import features
from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import ConsumerGroupSet, GivenBack, MessageComplete
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, RetentionRuleSet, TopicCreate, TopicPublish
from tests.domains.topics.billing import GROUP, NS
from tests.domains.topics.quotas.shop import QUOTA, QUOTAS, TOPIC, Shop

pytestmark = pytest.mark.medium

LIMITS = ["max_age_ms", "max_messages", "max_bytes"]


@pytest.fixture
def shop() -> Shop:
    shop = Shop()
    shop.format = features.RETENTION_FITS_QUOTA
    return shop


@pytest.fixture(params=QUOTAS)
def limited(request: pytest.FixtureRequest, shop: Shop) -> Shop:
    shop.set_quota(request.param)
    return shop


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
    for number in range(5 * before_11.PAGE_TOPICS):
        assert shop.fill(1, f"device.{number}", size=500) == 1


def test_a_namespace_that_is_full_at_the_upgrade_recovers(shop: Shop) -> None:
    shop.format = features.RETENTION_FITS_QUOTA - 1
    shop.apply(QuotaPut(NS, "", QUOTA))
    for number in range(2 * before_11.PAGE_TOPICS):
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
    calls, shrink = list[object](), before_11._shrink
    monkeypatch.setattr(before_11, "_shrink", lambda *all: calls.append(all) or shrink(*all))
    with pytest.raises(NoSpace):
        limited.apply(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * 250))
    assert len(calls) == 1


@pytest.mark.parametrize("error", [NoSpace, TopicFull])
def test_the_stored_errors_reach_clients_without_a_command(limited: Shop, error: Any) -> None:
    name = "a'b;$(x)"
    if error is TopicFull:
        limited.limit(3)
    limited.apply(ConsumerGroupSet(NS, name, TOPIC))
    limited.fill(1000)
    with pytest.raises(error) as refused:
        limited.apply(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * 2))
    message = for_client(refused.value).message
    assert (repr(name) in message, "coordctl" in message) == (True, False)
