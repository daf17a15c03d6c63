"""Each sentence of the rule for messages under a quota, with each kind of quota."""

from contextlib import suppress

import pytest

from coordinator.domains.topics.delayed.commands import DelayedMessagesPublish
from coordinator.domains.topics.quotas.commands import TopicsCut
from coordinator.state.quotas.kinds import CLUSTER
from coordinator.wire import features
from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    GivenBack,
    MessageComplete,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove
from coordinator_sdk.protocol.topics import Retention, RetentionRuleSet, TopicCreate, TopicPublish
from tests.domains.topics.billing import GROUP, NS
from tests.domains.topics.quotas.shop import OBJECTS, QUOTA, QUOTAS, TOPIC, Shop

pytestmark = pytest.mark.medium

LIMITS = ["max_age_ms", "max_messages", "max_bytes"]
FLOOR = OBJECTS // 16


@pytest.fixture(params=QUOTAS)
def limited(request):
    shop = Shop()
    shop.set_quota(request.param)
    return shop


@pytest.fixture
def shop():
    shop = Shop()
    shop.set_quota("namespace")
    return shop


def refusal(shop, topic=TOPIC, **headers):
    with pytest.raises(NoSpace) as refused:
        shop.publish(topic, 1000, **headers)
    return refused.value


def group(shop, name, pattern, **settings):
    shop.apply(ConsumerGroupSet(NS, name, pattern, **settings))


# ---------------------------------------------------------------- backlogs


@pytest.mark.parametrize("is_leader_prompt", [True, False])
@pytest.mark.parametrize("topic", [TOPIC, "orders.{}"])
def test_a_backlog_harms_only_its_own_topics(limited, topic, is_leader_prompt):
    limited.is_leader_prompt = is_leader_prompt
    limited.fill(5, "payments", size=10)
    limited.apply(TopicCreate(NS, "archive", Retention()))
    group(limited, "healthy", "mail")
    limited.set()
    assert OBJECTS // 3 < limited.fill(1000, topic) < 1000
    assert 0.7 < limited.used_share < 0.9
    limited.lead()
    assert refusal(limited, "orders.new").details["group"] == GROUP
    assert [limited.fill(3, each) for each in ("alarms", "archive", "mail")] == [3, 3, 3]
    assert limited.kept("payments") == 5


@pytest.mark.parametrize("topic", [TOPIC, "orders.{}"])
def test_a_group_with_a_few_messages_in_flight_does_not_lag_while_the_leader_is_late(
    limited, topic
):
    limited.is_leader_prompt = False
    limited.put_keys(OBJECTS * 7 // 8)
    limited.set()
    assert limited.fill(4, topic) == 4
    assert limited.fill(100, topic.replace("{}", "x{}")) < 15


def test_a_group_at_work_is_not_marked_for_a_few_messages_beside_a_backlog(limited):
    limited.put_keys(OBJECTS // 2)
    group(limited, "stopped", "clicks")
    limited.fill(1000, "clicks")
    limited.set()
    limited.fill(1)
    limited.take()
    for _ in range(8):
        assert limited.fill(1) == 1
        limited.lead()


def test_many_groups_with_hung_handlers_leave_room(shop):
    shop.put_keys(OBJECTS * 6 // 10)
    names = [f"hung-{number}" for number in range(14)]
    for name in names:
        group(shop, name, name)
        shop.fill(1, name)
        shop.apply(MessageTake(NS, name, 1, 1))
    for name in names * 12:
        shop.fill(1, name)
    assert (shop.used_share < 0.97, shop.fill(1, "alarms")) == (True, 1)


def test_the_error_has_the_details_of_a_full_quota(shop):
    shop.set()
    shop.fill(1000)
    details = {"limit": "namespace", "namespace": NS, "kind": "messages", "max_bytes": QUOTA}
    assert refusal(shop).details == details | {"group": GROUP}


def test_tiny_messages_in_ever_new_topics_leave_room_in_the_allowance_for_overhead():
    shop = Shop()
    shop.set_quota("namespace", 1 << 20)
    shop.is_leader_prompt = False
    shop.set()
    group(shop, "healthy", "mail.>")
    for first in range(0, 10_000, 100):
        if shop.fill(100, f"orders.{first}.{{}}", size=0) < 100:
            break
        shop.lead()
    shop.lead()
    assert refusal(shop, "orders.new").details["group"] == GROUP
    assert shop.fill(10, "mail.{}") == 10


@pytest.mark.parametrize("order", ["in turn", "together"])
def test_several_abandoned_groups_leave_room(limited, order):
    names = [f"lost-{number}" for number in range(8)]
    for name in names:
        group(limited, name, name)
    for _ in range(1 if order == "in turn" else 60):
        for name in names:
            limited.fill(1000 if order == "in turn" else 1, name)
    assert [refusal(limited, name).details["group"] for name in names] == names
    assert limited.used_share < 0.95
    assert limited.fill(100, "alarms") == 100


@pytest.mark.parametrize(
    "remedy",
    [
        ConsumerGroupRemove(NS, GROUP),
        ConsumerGroupRewind(NS, GROUP, "latest"),
        ConsumerGroupSet(NS, GROUP, hold=False),
        QuotaRemove(NS),
        QuotaPut(NS, "", 2 * QUOTA),
        "consume",
    ],
    ids=lambda remedy: type(remedy).__name__,
)
def test_publishing_resumes_without_waiting_for_the_leader(shop, remedy):
    shop.set()
    shop.fill(1000)
    shop.is_leader_prompt = False
    shop.drain() if remedy == "consume" else shop.apply(remedy)
    assert shop.fill(20) == 20
    shop.lead()
    assert "lagging" not in shop.kinds()


def test_a_group_that_takes_messages_and_never_settles_them_lags(limited):
    limited.set()
    while limited.fill(1):
        limited.settle(limited.take(), back=[GivenBack(0, delay_ms=1000)])
    assert limited.used_share < 0.9


def test_a_message_that_a_lagging_group_does_not_want_passes_unless_it_would_be_pinned(shop):
    shop.set(headers={"region": "eu"})
    with suppress(NoSpace):
        while True:
            shop.publish(size=1000, region="eu")
    shop.publish("orders.b", region="us")
    refusal(shop, "orders.b", region="eu")
    refusal(shop, region="us")


def test_a_retry_and_a_delayed_message_are_not_refused_for_a_backlog(shop):
    shop.set()
    first = TopicPublish(NS, TOPIC, b"", id="first")
    shop.apply(first)
    shop.apply(TopicPublish(NS, TOPIC, b"", delay_ms=1000))
    accepted = shop.fill(1000)
    assert not shop.apply(first).changed
    with pytest.raises(NoSpace):
        shop.apply(TopicPublish(NS, TOPIC, b"", delay_ms=1000))
    shop.apply(DelayedMessagesPublish(shop.clock_ms + 1000))
    assert shop.kept() == accepted + 2


# ---------------------------------------------------------------- histories


def test_default_retention_never_stops_publishing(limited):
    """Each topic in turn gets more than the quota, and a quiet one keeps its messages."""
    limited.set()
    limited.fill(3, "quiet")
    for topic in ("orders.a", "orders.b", "other", "orders.c"):
        for _ in range(8):
            assert limited.fill(50, topic) == 50
            limited.drain()
        assert limited.kept(topic) > 30
    assert (limited.kept("quiet"), limited.group.missed) == (3, 0)
    assert limited.apply(TopicPublishMany(NS, [MessageDraft("new", bytes(1000))] * 250))


def test_a_large_topic_makes_its_own_room_while_the_leader_is_late(limited):
    limited.is_leader_prompt = False
    limited.fill(FLOOR // 2, "quiet")
    assert limited.fill(1000) == 1000
    assert limited.fill(3, "quiet") == 3
    assert (limited.kept("quiet"), limited.used_share < 0.9) == (FLOOR // 2 + 3, True)
    assert limited.info().removed_by_quota == 1000 - limited.kept()


def test_small_topics_that_the_leader_has_cut_make_their_own_room_while_it_is_late(limited):
    for _ in range(12):
        limited.fill(40, "readings.{}")
    limited.is_leader_prompt = False
    assert [limited.fill(40, "readings.{}") for _ in range(10)] == [40] * 10


def test_a_burst_over_many_topics_leaves_room_while_the_leader_is_late(shop):
    shop.is_leader_prompt = False
    assert [shop.fill(20, "readings.{}") for _ in range(30)] == [20] * 30
    assert shop.fill(1, "new") == 1


def test_a_burst_over_small_topics_harms_neither_a_small_neighbor_nor_keys(shop):
    shop.is_leader_prompt = False
    shop.put_keys(200)
    shop.fill(4, "orders")
    assert [shop.fill(60, "readings.{}") for _ in range(4)][-1] == 0
    assert shop.fill(1, "orders") + 4 == shop.kept("orders")
    shop.apply(Put(b"shop/stock", b"12"))
    shop.lead()
    assert (shop.fill(10, "readings.{}"), shop.kept("orders")) == (10, 4)


def test_batches_for_many_small_topics_never_stop_while_the_leader_is_late(shop):
    shop.is_leader_prompt = False
    shop.fill(4, "orders")
    drafts = [MessageDraft(f"readings.{number}", bytes(300)) for number in range(100)]
    for _ in range(10):
        shop.apply(TopicPublishMany(NS, drafts))
    assert (shop.kept("orders"), shop.used_share < 1.05) == (4, True)


def test_the_largest_topics_shrink_first(limited):
    for topic, count in (("a", 40), ("b", 200), ("c", 200)):
        limited.fill(count, topic)
    assert limited.kept("a") == 40
    assert 95 < limited.kept("b") < 115
    assert 95 < limited.kept("c") < 115


def test_very_many_small_topics_do_not_erase_a_neighbor_that_is_larger_than_each():
    shop = Shop()
    shop.set_quota("namespace")
    shop.is_leader_prompt = False
    shop.fill(4, "orders")
    for _ in range(6):
        for first in range(0, 150, 10):
            assert shop.fill(10, f"readings.{first}.{{}}", size=500) == 10
            shop.lead()
    assert (shop.kept("orders"), shop.kept("readings.0.0") <= 3) == (4, True)


@pytest.mark.parametrize("rest", ["keys", "archive", "backlog"])
def test_default_topics_keep_a_sixteenth_and_go_on_whatever_fills_the_rest(limited, rest):
    limited.fill(3, "small", size=10)
    limited.fill(100, "logs")
    if rest == "keys":
        for count in range(0, 2 * OBJECTS, 40):
            limited.put_keys(count)
            limited.lead()
    else:
        group(limited, GROUP, "rest") if rest == "backlog" else None
        limited.apply(TopicCreate(NS, "rest", Retention()))
        limited.fill(1000, "rest")
    assert FLOOR - 3 <= limited.kept("logs") <= FLOOR + 3
    assert (limited.fill(100, "logs"), limited.fill(1, "small")) == (100, 1)
    assert (limited.kept("logs") >= FLOOR - 3, limited.kept("small")) == (True, 4)
    assert limited.used_share < 1.125


def test_default_topics_use_the_room_that_others_leave(limited):
    limited.apply(TopicCreate(NS, "archive", Retention(max_age_ms=0)))
    limited.fill(270, "archive")
    assert limited.fill(200) == 200
    assert limited.kept("archive") == 270
    assert limited.kept() > 30


@pytest.mark.parametrize(
    "setting",
    [
        TopicCreate(NS, TOPIC, Retention(max_age_ms=7 * 86_400_000), keep=LIMITS[1:]),
        TopicCreate(NS, TOPIC, Retention(), keep=LIMITS[1:]),
        RetentionRuleSet(NS, "orders.>", max_messages=Retention().max_messages),
    ],
)
def test_a_set_retention_is_never_cut_and_leaves_room(limited, setting):
    limited.apply(setting)
    limited.fill(1, "logs")
    accepted = limited.fill(1000)
    assert 300 < accepted == limited.kept() < 1000
    with pytest.raises(NoSpace):
        limited.apply(TopicPublishMany(NS, [MessageDraft(TOPIC, b""), MessageDraft("logs", b"")]))
    limited.apply(Put(b"shop/stock", b"12"))


def test_a_retention_that_is_reset_yields_again(limited):
    limited.apply(TopicCreate(NS, TOPIC, Retention(max_messages=999), keep=LIMITS[::2]))
    assert limited.fill(500) < 500
    limited.apply(TopicCreate(NS, TOPIC, Retention(), keep=LIMITS[::2], reset=LIMITS[1:2]))
    assert limited.fill(100) == 100


@pytest.mark.parametrize(
    "change", [TopicCreate(NS, TOPIC, Retention()), ConsumerGroupSet(NS, GROUP, TOPIC), None]
)
def test_a_stale_cut_deletes_nothing_that_must_be_kept(shop, change):
    shop.fill(10)
    if change is not None:
        shop.apply(change)
    shop.apply(TopicsCut(NS, [(TOPIC, 10, 10)]))
    assert shop.kept() == (1 if change is None else 10)


def test_the_clusters_quota_cuts_the_largest_topic_of_any_namespace():
    shop = Shop()
    shop.set_quota("cluster")
    for _ in range(240):
        shop.apply(TopicPublish("other", "logs", bytes(1000)))
    assert shop.fill(100) == 100
    assert (shop.kept(), shop.info("logs", "other").messages < 160) == (100, True)
    assert shop.state.gauges(CLUSTER)[0].used < 0.8 * QUOTA


@pytest.mark.parametrize("full_of", ["history", "backlog"])
def test_a_quota_that_is_full_at_the_upgrade_recovers(limited, full_of):
    limited.format = features.RETENTION_FITS_QUOTA - 1
    if full_of == "backlog":
        limited.set(hold=True)
    accepted = limited.fill(1000)
    limited.format = features.SHARED_QUOTAS
    limited.lead()
    if full_of == "backlog":
        assert refusal(limited).details["group"] == GROUP
        assert len(limited.drain()) == accepted
        limited.lead()
    assert limited.fill(50, "alarms") == 50


# ---------------------------------------------------------------- catching up


def test_a_lagging_group_can_catch_up(limited):
    """Its first message becomes a dead letter, and the handlers publish more than they consume."""
    limited.set()
    accepted = limited.fill(1000)
    limited.settle(limited.take(limit=1), back=[GivenBack(0, is_dead=True)])
    assert limited.group.dead == 1
    for _ in range(accepted - 1):
        bills = [TopicPublish(NS, "bills", bytes(3000))] * 2
        token = limited.take(limit=1).token
        limited.apply(MessageComplete(NS, GROUP, 1, token, 0, publishes=bills))
    assert (limited.group.missed, limited.fill(50)) == (0, 50)


def test_consumers_catch_up_although_keys_have_filled_the_quota(limited):
    limited.set()
    limited.fill(20)
    limited.put_keys(1000)
    limited.settle(limited.take(limit=1), back=[GivenBack(0, is_dead=True)])
    while limited.forward(GROUP, "bills"):
        pass
    assert (limited.group.dead, limited.info("bills").last_sequence) == (1, 19)


def test_a_backlog_can_move_to_a_group_that_is_stopped(limited):
    group(limited, "first", "in")
    group(limited, "second", "out")
    accepted = limited.fill(1000, "in")
    while limited.forward("first", "out"):
        pass
    assert limited.kept("out") == accepted


def test_a_healthy_group_does_not_fill_the_quota_with_the_backlog_of_another(limited):
    group(limited, "first", "in")
    group(limited, "second", "out")
    with pytest.raises(NoSpace) as refused:  # noqa: PT012
        for _ in range(1000):
            limited.publish("in", 1000)
            limited.forward("first", "out")
    assert refused.value.details["group"] == "second"
    assert (limited.used_share < 0.96, limited.fill(3, "alarms")) == (True, 3)
    limited.is_leader_prompt = False
    limited.state.quota_bytes *= 2
    limited.apply(QuotaPut(NS, "", 2 * QUOTA, 2 * OBJECTS))
    limited.publish("in")
    assert limited.forward("first", "out")


@pytest.mark.parametrize("targets", [{"a": "a"}, {"a": "b", "b": "a"}])
def test_groups_that_feed_each_other_never_wait_for_each_other(shop, targets):
    shop.format = features.SHARED_QUOTAS - 1
    for name in targets:
        group(shop, name, name)
        shop.fill(OBJECTS * 15 // 16 // len(targets), name)
    shop.format = features.SHARED_QUOTAS
    shop.lead()
    for name, target in targets.items():  # The first refusals show the leader the cycle.
        with suppress(NoSpace):
            shop.forward(name, target)
    for name, target in targets.items():
        assert shop.forward(name, target)


def test_one_slow_task_does_not_make_a_work_queue_lag(limited):
    limited.apply(TopicCreate(NS, GROUP, Retention(max_age_ms=7 * 86_400_000)))
    limited.set(GROUP, hold=True)
    limited.fill(1, GROUP)
    limited.apply(MessageTake(NS, GROUP, 2, 1))
    for _ in range(50):
        assert limited.fill(10, GROUP) == 10
        limited.drain()
    limited.end_session(2)
    assert limited.drain() == [(GROUP, 1)]


# ---------------------------------------------------------------- full topics


@pytest.mark.parametrize("limit", ["max_messages", "max_bytes"])
def test_a_full_topic_names_its_limit_and_no_command(limit):
    shop = Shop()
    shop.apply(TopicCreate(NS, TOPIC, Retention(**{limit: 1})))
    group(shop, "a'b;$(x)", TOPIC)
    shop.publish()
    with pytest.raises(TopicFull, match=f"{limit}=1,") as refused:
        shop.publish()
    assert "coordctl" not in refused.value.message
