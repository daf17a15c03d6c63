"""Order, patterns, backoff, timeouts and accounting of consumer groups, from format 6 on."""

from __future__ import annotations

import random
from typing import Any
from unittest import mock

import msgspec
import pytest

from coordinator.domains.topics import model
from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import (
    deferred,
    deleted_topics,
    open_group,
    progress,
    records,
)
from coordinator.domains.topics.consumers.backlog import TOPICS_PER_SURVEY
from coordinator.domains.topics.consumers.group_patterns import ABSENCES_MAX, PATTERNS_MAX
from coordinator.domains.topics.consumers.open_group import DEAD_QUOTA_SHARE, PARKED_MAX
from coordinator.domains.topics.consumers.taking import PARKED_PER_TAKE
from coordinator.domains.topics.selection import FILTER_SCAN_MAX
from coordinator.state import growth
from coordinator.state.machine.entry import EntryTxn
from coordinator_sdk.errors import Exhausted, NoSpace, NotFound, TopicFull
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    DeadLetterDrop,
    DeadLetterReplay,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicDelete
from tests.domains.fake_txn import whole
from tests.domains.topics.billing import GROUP, NS, Billing, Message, places


def counted_reads() -> Any:
    """Return a context that counts the records that commands read by key."""
    return mock.patch.object(EntryTxn, "get", autospec=True, side_effect=EntryTxn.get)


def ranges(gaps: list[Any]) -> list[tuple[int, int]]:
    return [(gap.after_sequence + 1, gap.first_sequence - 1) for gap in gaps]


@pytest.fixture
def billing() -> Billing:
    return Billing()


# ---------------------------------------------------------------- order


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(4))
def test_delivery_follows_the_order_of_publishing(billing: Billing, seed: int) -> None:
    """This holds for a backlog in many topics, later publishes, a filter, and misleading hints."""
    chance, wanted = random.Random(seed), {"kind": "x"} if seed % 2 else {}
    published: list[Message] = []

    def publish(count: int) -> None:
        for _ in range(count):
            topic, kind = f"orders.{chance.randrange(chance.choice((3, 400)))}", chance.choice("xy")
            message = billing.publish(topic, kind=kind)
            if kind == "x" or not wanted:
                published.append(message)

    publish(400)
    billing.set(headers=wanted)
    seen: list[Message] = []
    for _ in range(40):
        publish(chance.randrange(10))
        seen += places(billing.take(limit=chance.randint(1, 60), topics=["orders.2"]))
    assert seen + billing.drain() == published
    assert "ready" not in billing.kinds()


def test_messages_of_one_revision_keep_their_order(billing: Billing) -> None:
    """The order of a batch counts, not the names of its topics."""
    billing.set()
    names = [f"orders.{name}" for name in "cbacab"]
    billing.apply(TopicPublishMany(NS, [MessageDraft(name, b"") for name in names]))
    assert [topic for topic, _ in billing.drain(limit=2)] == names


def test_a_take_reads_no_more_with_more_topics() -> None:
    """Neither idle topics nor those with later messages are read."""

    def reads(topics: int) -> int:
        billing = Billing()
        billing.set()
        for number in range(topics):
            billing.publish(f"orders.{number}")
        with counted_reads() as get:
            assert len(billing.take(limit=5).deliveries) == 5
        return int(get.call_count)

    assert reads(10) == reads(300) > 0


@pytest.mark.medium
def test_no_message_overtakes_one_behind_a_full_parking_queue(
    billing: Billing, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another topic may have a later message with the same ordering value."""
    monkeypatch.setattr(open_group, "WAITING_MAX", PARKED_MAX)
    billing.set(ordered_by="customer")
    for _ in range(PARKED_MAX + 2):
        billing.publish(customer="a")
    expected = [billing.publish(customer="b"), billing.publish("orders.b", customer="b")]
    first = billing.take(2, limit=1)
    assert billing.drain() == []
    billing.settle(first, 2, done=[0])
    assert [message for message in billing.drain() if message in expected] == expected


def test_a_hot_ordering_value_does_not_stall_the_others(billing: Billing) -> None:
    """Takes pass its messages in slices, even if they ask for a single message."""
    billing.set(ordered_by="customer")
    for _ in range(PARKED_MAX + 2):
        billing.publish(customer="a")
    other = billing.publish(customer="b")
    billing.take(2, limit=1)
    assert billing.take(limit=1).has_more
    assert billing.group.waiting == PARKED_PER_TAKE
    assert billing.drain(limit=1) == [other]


def test_turning_the_order_off_releases_parked_messages(billing: Billing) -> None:
    """They no longer wait for the message before them, which can still be acknowledged."""
    billing.set(ordered_by="customer")
    published = [billing.publish(customer="a") for _ in range(150)]
    first = billing.take(2, limit=1)
    assert billing.drain() == []
    billing.set(ordered_by="")
    billing.fire("tidy")
    assert billing.drain() == published[1:]
    billing.settle(first, 2, done=[0])
    assert billing.group.waiting == 0
    assert not {"parked", "busy"} & {*billing.kinds()}


def test_letters_that_are_replayed_without_an_order_do_not_wait(billing: Billing) -> None:
    """They died while the group was ordered."""
    billing.set(ordered_by="customer")
    published = [billing.publish(customer="a") for _ in range(3)]
    for _ in published:
        billing.settle(billing.take(), back=[GivenBack(0, "no", is_dead=True)])
    billing.set(ordered_by="")
    billing.apply(DeadLetterReplay(NS, GROUP))
    assert places(billing.take()) == published


def test_a_publish_reads_no_cursors_of_groups_that_filter_it_out() -> None:
    """With a group for each tenant, a batch would read every cursor for every message."""

    def reads(groups: int) -> int:
        billing = Billing()
        for name in map(str, range(groups)):
            billing.apply(ConsumerGroupSet(NS, name, "orders.>", headers={"tenant": name}))
        with counted_reads() as get:
            billing.publish(tenant="1")
        return int(get.call_count)

    assert reads(3) == reads(50) > 0


@pytest.mark.parametrize("cause", ["deletion", "retention"])
def test_a_group_that_holds_and_filters_reports_what_it_has_lost(
    billing: Billing, cause: str
) -> None:
    """The topic was deleted and created again, or retention came before the hold."""
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 1, 0)))
    billing.set(headers={"kind": "x"}, hold=cause == "deletion")
    billing.publish(kind="x")
    if cause == "deletion":
        billing.apply(TopicDelete(NS, "orders.a"))
    later = billing.publish(kind="x")
    billing.set(hold=True)
    assert billing.drain() == [later]
    assert billing.group.missed == 1


@pytest.mark.parametrize("unwanted", [1, FILTER_SCAN_MAX + 50])
def test_a_group_that_holds_misses_nothing_that_its_new_filter_rejects(
    billing: Billing, unwanted: int
) -> None:
    """Its cursor may still be among those messages when retention removes them."""
    billing.set(hold=True)
    billing.apply(TopicPublishMany(NS, [MessageDraft("orders.a", b"")] * unwanted))
    wanted = billing.publish(kind="x")
    billing.set(headers={"kind": "x"})
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 1, 0)))
    while billing.timers_of("trim"):
        billing.fire("trim")
    assert billing.drain() == [wanted]
    assert billing.group.missed == 0


@pytest.mark.medium
@pytest.mark.parametrize("cause", ["deletion", "recreation", "retention"])
def test_a_lost_message_is_reported_however_many_unwanted_ones_precede_it(
    billing: Billing, cause: str
) -> None:
    """The cursor has not reached it when its topic is deleted, or trimmed before the hold."""
    billing.set(headers={"kind": "x"}, hold=cause != "retention")
    first = billing.publish(kind="x")
    billing.apply(
        TopicPublishMany(NS, [MessageDraft("orders.a", b"")] * (FILTER_SCAN_MAX * 2 + 50))
    )
    _, lost = billing.publish(kind="x")
    assert places(billing.take(2, limit=1)) == [first]
    if cause == "retention":
        billing.apply(TopicCreate(NS, "orders.a", Retention(0, 1, 0)))
    else:
        billing.apply(TopicDelete(NS, "orders.a"))
    if cause != "deletion":
        billing.publish()
    while billing.timers_of("trim"):
        billing.fire("trim")
    billing.set(hold=True)
    [(start, end)] = ranges(billing.take().gaps)
    assert start <= lost <= end
    assert billing.group.missed == end - start + 1


@pytest.mark.parametrize("cause", ["publish", "trim", "age", "deletion"])
def test_a_new_filter_applies_to_gaps_in_topics_that_are_not_surveyed_yet(
    billing: Billing, cause: str
) -> None:
    """Retention removes only unwanted messages there, but must not hide an earlier deletion."""
    billing.set(hold=True)
    billing.apply(TopicCreate(NS, "orders.z", Retention(1000 * (cause == "age"), 3, 0)))
    for number in range(TOPICS_PER_SURVEY):
        billing.publish(f"orders.{number}")
    if cause == "deletion":
        billing.publish("orders.z", kind="x")
        billing.apply(TopicDelete(NS, "orders.z"))
    billing.publish("orders.z")
    billing.publish("orders.z")
    wanted = [billing.publish("orders.z", kind="x")]
    billing.set(headers={"kind": "x"})
    assert not records.is_surveyed(billing.group, "orders.z")
    if cause == "publish":
        wanted += [billing.publish("orders.z", kind="x") for _ in range(2)]
    elif cause == "age":
        billing.fire("age")
        billing.fire("age")
    else:
        billing.apply(TopicCreate(NS, "orders.z", Retention(0, 1, 0)))
    assert len(billing.scan(*model.messages(NS, "orders.z"))) == len(wanted)
    assert billing.drain() == wanted
    assert bool(billing.group.missed) == (cause == "deletion")


@pytest.mark.parametrize("pattern", ["orders.z", "orders.>", "orders.*"])
@pytest.mark.parametrize("hold", [True, False])
@pytest.mark.parametrize("headers", [{}, {"kind": "y"}], ids=["dropped", "changed"])
@pytest.mark.parametrize("publishes", [True, False])
def test_a_new_filter_makes_no_gap_of_what_the_old_one_rejected(
    billing: Billing, pattern: str, hold: bool, headers: dict[str, str], publishes: bool
) -> None:
    """The group had caught up. A publish may reach the topic before the survey does."""
    billing.apply(TopicCreate(NS, "orders.z", Retention(0, 2, 0)))
    for number in range(TOPICS_PER_SURVEY if pattern == "orders.*" else 0):
        billing.apply(TopicCreate(NS, f"orders.{number}"))
    billing.set(pattern, headers={"kind": "x"}, hold=hold)
    wanted = billing.publish("orders.z", kind="x")
    assert billing.drain() == [wanted]
    billing.fire("tidy")
    kept = [billing.publish("orders.z", kind="y") for _ in range(5)][-2:]
    billing.set(pattern, headers=headers)
    billing.apply(TopicCreate(NS, "orders.z", Retention(0, 3, 0)))
    if publishes:
        kept.append(billing.publish("orders.z", kind="y"))
    assert billing.drain() == kept
    assert billing.group.missed == 0


@pytest.mark.parametrize("pattern", ["orders.a", "orders.>"])
def test_dropping_the_filter_hides_no_loss(billing: Billing, pattern: str) -> None:
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 1, 0)))
    billing.set(pattern, headers={"kind": "x"}, hold=False)
    billing.publish(kind="x")
    kept = billing.publish()
    billing.set(pattern, headers={})
    assert billing.drain() == [kept]
    assert billing.group.missed == 1


def publish_to_many_groups(billing: Billing, names: list[str]) -> list[Message]:
    """Publish a batch for so many groups that its last messages are deferred."""
    for number in range(20):
        billing.apply(ConsumerGroupSet(NS, f"other-{number}", "orders.>", hold=False))
    before = len(billing.keys)
    drafts = [MessageDraft(name, b"", {"kind": "x"}) for name in names]
    results = billing.apply(TopicPublishMany(NS, drafts)).messages
    assert len(billing.keys) - before < deferred.WRITES_PER_ENTRY + 4 * len(names)
    assert deferred.KIND in billing.kinds()
    return [(name, result.sequence) for name, result in zip(names, results, strict=True)]


def finish_deferred(billing: Billing) -> None:
    while billing.timers_of(deferred.KIND) or billing.timers_of("tidy"):
        billing.fire(deferred.KIND)
        billing.fire("tidy")
    assert deferred.KIND not in billing.kinds()


@pytest.mark.parametrize("headers", [{}, {"kind": "x"}])
def test_a_batch_for_many_groups_is_indexed_in_slices(
    billing: Billing, headers: dict[str, str]
) -> None:
    """Meanwhile nothing overtakes a deferred message, neither from its topic nor from another."""
    billing.set(headers=headers)
    names = [f"orders.{number}" for number in (*range(120), 0, 119)]
    published = publish_to_many_groups(billing, names)
    seen = billing.drain()
    assert 0 < len(seen) < len(published)
    for topic in ("orders.1", "orders.118", "orders.new"):
        published.append(billing.publish(topic, kind="x"))
        seen += billing.drain()
    finish_deferred(billing)
    assert seen + billing.drain() == published
    assert billing.group.missed == 0


@pytest.mark.parametrize("passed_by", ["rewind", "take"])
def test_a_deferred_message_is_not_queued_for_a_group_that_has_passed_it(
    billing: Billing, passed_by: str
) -> None:
    """The group still gets the next message of that topic."""
    billing.set()
    published = publish_to_many_groups(billing, [f"orders.{number}" for number in range(90)])
    if passed_by == "rewind":
        billing.apply(ConsumerGroupRewind(NS, GROUP, "latest"))
    else:
        billing.set("orders.89", joins=True)
        assert billing.drain(pattern="orders.89") == published[-1:]
    finish_deferred(billing)
    assert billing.drain() == ([] if passed_by == "rewind" else published[:-1])
    later = billing.publish("orders.89")
    assert billing.drain() == [later]


def test_a_deferred_message_that_is_removed_is_a_gap(billing: Billing) -> None:
    """Its record outlives it."""
    billing.set(hold=False)
    billing.apply(TopicCreate(NS, "orders.89", Retention(0, 1, 0)))
    published = publish_to_many_groups(billing, [f"orders.{number}" for number in range(90)])
    later = billing.publish("orders.89")
    finish_deferred(billing)
    assert billing.drain() == [*published[:-1], later]
    assert billing.group.missed == 1


def test_unstarted_messages_return_to_the_front(billing: Billing) -> None:
    """A consumer that returns what it has prefetched still sees the order of publishing."""
    billing.set()
    messages = [billing.publish(f"orders.{name}") for name in "edcba"]
    for limit in (5, 3):
        taken = billing.take(limit=limit, begin=0)
        for number in reversed(range(limit)):
            billing.settle(taken, back=[GivenBack(number, is_unused=True)])
    assert billing.drain() == messages


def test_a_batch_is_bounded_in_bytes(billing: Billing) -> None:
    """This applies to redeliveries too, and a larger message comes by itself."""
    billing.set()
    for size in (400, 400, 400, 5000):
        billing.publish(size=size)
    first = billing.take(max_bytes=1000)
    assert (len(first.deliveries), first.has_more) == (2, True)
    billing.settle(first, back=[GivenBack(number, is_unused=True) for number in (0, 1)])
    assert [len(billing.take(max_bytes=500).deliveries) for _ in range(5)] == [1, 1, 1, 1, 0]


# ---------------------------------------------------------------- backoff and timeouts


def fail(billing: Billing, **options: Any) -> int:
    """Fail the next message, wait for its redelivery, and return the delay."""
    billing.settle(billing.take(limit=1), **{"back": [GivenBack(0)]} | options)
    delay_ms = sum(billing.timers_of("later").values())
    billing.fire("later")
    return delay_ms


def test_retries_back_off_with_jitter(billing: Billing) -> None:
    """The default tries outlast a minute, and no delay exceeds the maximum."""
    billing.set(tries=20)
    billing.publish()
    delays = [fail(billing) for _ in range(12)]
    for delay_ms, least in zip(delays, (1000, 4000, 16_000, 64_000), strict=False):
        assert least <= delay_ms <= least * 1.25
    assert all(240_000 <= delay_ms <= 300_000 for delay_ms in delays[4:])
    assert len(set(delays[4:])) > 1


def test_an_explicit_delay_replaces_the_backoff(billing: Billing) -> None:
    """An unused message never waits, nor does any in a group without backoff."""
    billing.set(tries=20)
    billing.publish()
    assert fail(billing, back=[GivenBack(0, delay_ms=7)]) == 7
    assert fail(billing, at_once=[0]) == 0
    assert fail(billing, back=[GivenBack(0, is_unused=True)]) == 0
    billing.set(backoff_ms=0)
    assert fail(billing) == 0


def test_order_holds_during_a_backoff(billing: Billing) -> None:
    """Only messages with other ordering values go first."""
    billing.set(ordered_by="customer")
    first, second = billing.publish("orders.b", customer="a"), billing.publish(customer="a")
    other = billing.publish(customer="b")
    billing.settle(billing.take(limit=1), back=[GivenBack(0)])
    assert billing.drain() == [other]
    billing.fire("later")
    assert billing.drain() == [first, second]


def test_each_message_has_its_own_timeout(billing: Billing) -> None:
    """A neighbour's extension does not help a hung message, whose late report is named."""
    billing.set(ack_within_ms=2000)
    hung, _, _ = (billing.publish() for _ in range(3))
    taken = billing.take(begin=2)
    billing.clock_ms += 1500
    billing.settle(taken, extend=[1])
    assert list(billing.timers_of("within").values()) == [500]
    billing.clock_ms += 500
    billing.fire("within")
    assert list(billing.timers_of("within").values()) == [1500]
    assert billing.settle(taken, done=[0], extend=[]).missing == [0]
    assert billing.drain() == [hung]
    billing.fire("within")
    assert [each.tries for each in billing.take().deliveries] == [1, 0]


def test_a_request_without_extend_renews_the_whole_batch(billing: Billing) -> None:
    """Earlier clients extend a message by an empty request."""
    billing.set(ack_within_ms=2000)
    billing.publish()
    taken = billing.take()
    billing.clock_ms += 1500
    billing.settle(taken)
    assert list(billing.timers_of("within").values()) == [2000]


@pytest.mark.parametrize("format", [6, 7])
@pytest.mark.parametrize("tries", [2, 3, 5])
def test_a_fatal_message_takes_no_others_along(billing: Billing, tries: int, format: int) -> None:
    """This holds for a consumer that knows nothing of it, and takes as much as it can."""
    billing.format = format
    billing.set(tries=tries)
    messages = [billing.publish() for _ in range(5)]
    session, handled = 1, []
    while batches := [taken for _ in range(3) if (taken := billing.take(session)).token]:
        if any(messages[2] in places(taken) for taken in batches):
            billing.end_session(session)
            session += 1
            continue
        for taken in batches:
            assert taken.is_alone == (format == 6) or format >= 10
            handled += places(taken)
            billing.settle(taken, session, done=[0])
    assert handled == messages[:2] + messages[3:]
    assert (billing.group.dead, billing.group.alone) == (1, [])


def test_a_busy_consumer_gets_no_suspect_in_format_6(billing: Billing) -> None:
    """It would run beside the consumer's other messages."""
    billing.format = 6
    billing.set(tries=2)
    suspect = billing.publish()
    billing.take(2)
    billing.publish()
    busy = billing.take()
    billing.end_session(2)
    assert not billing.take().token
    billing.settle(busy, done=[0])
    assert places(billing.take()) == [suspect]


@pytest.mark.parametrize(("idle", "other"), [(3, 4), (4, 3)])
def test_a_suspect_concerns_only_its_own_consumer_in_format_6(
    billing: Billing, idle: int, other: int
) -> None:
    """An idle consumer gets it while another is busy, and the other one keeps getting messages."""
    billing.format = 6
    billing.set(tries=2)
    suspect = billing.publish()
    billing.take(2)
    billing.publish()
    billing.take(other)
    billing.end_session(2)
    assert places(billing.take(idle)) == [suspect]
    later = billing.publish()
    assert not billing.take(idle).token
    assert places(billing.take(other)) == [later]


# ---------------------------------------------------------------- dead letters and gaps


def reject_all(billing: Billing, **options: Any) -> Any:
    taken = billing.take()
    back = [GivenBack(each.number, "no", is_dead=True) for each in taken.deliveries]
    return billing.settle(taken, back=back, **options)


@pytest.mark.parametrize("extend", [None, []])
def test_dead_letters_are_bounded_in_bytes(billing: Billing, extend: list[int] | None) -> None:
    """The oldest are dropped, counted, and reported once: in the answer or by the next take."""
    billing.state.quota_bytes = 25_000 * DEAD_QUOTA_SHARE
    billing.set(hold=False)
    for _ in range(5):
        billing.publish(size=10_000)
    gaps = reject_all(billing, extend=extend).gaps, billing.take().gaps
    assert [ranges(each) for each in gaps] == ([[], [(1, 3)]] if extend is None else [[(1, 3)], []])
    assert [each.sequence for each in whole(records.dead_list(billing, NS, GROUP, ""))] == [4, 5]
    assert billing.group.dropped == 3
    billing.apply(DeadLetterDrop(NS, GROUP))
    assert billing.group.dead_bytes == 0


@pytest.mark.parametrize(("size", "kept"), [(12_000, 2), (12_600, 1)])
def test_dead_letters_may_use_a_sixteenth_of_the_quota(
    billing: Billing, size: int, kept: int
) -> None:
    """Members of two releases must drop the same letters."""
    billing.state.quota_bytes = 16 * 25_000
    billing.set()
    for _ in range(2):
        billing.publish(size=size)
    reject_all(billing)
    assert billing.group.dead == kept


def test_dead_letters_do_not_grow_in_a_full_cluster(billing: Billing) -> None:
    """A new one displaces as many old ones as it needs room."""
    billing.set(hold=False)
    for _ in range(3):
        billing.publish(size=1000)
    reject_all(billing)
    billing.publish(size=2000)
    taken, before, quota = billing.take(), billing.group.dead_bytes, 400_000
    billing.apply(Put(b"filler", bytes(quota + growth.reserve_bytes(quota) // 2)))
    billing.state.quota_bytes = quota
    billing.settle(taken, back=[GivenBack(0, "no", is_dead=True)])
    assert (billing.group.dead, billing.group.dropped) == (2, 2)
    assert billing.group.dead_bytes <= before


def test_a_full_batch_and_its_settlement_are_reported(billing: Billing) -> None:
    """More may wait behind a batch that has reached its limit."""
    billing.set()
    billing.publish()
    assert not (taken := billing.take(limit=2)).has_more
    settled = billing.settle(taken, back=[GivenBack(0, is_unused=True)])
    assert (settled.revision, settled.changed) == (billing.published, True)
    assert billing.take(limit=1).has_more


def test_the_dead_letters_of_a_namespace_are_bounded_together(billing: Billing) -> None:
    """Each group keeps at least one, and a group that is removed frees its share."""
    billing.state.quota_bytes = 25_000 * DEAD_QUOTA_SHARE
    for _ in range(2):
        billing.publish(size=12_000)

    def letters_kept(name: str) -> int:
        billing.apply(ConsumerGroupSet(NS, name, "orders.>", hold=False))
        token = billing.apply(MessageTake(NS, name, 1, 2)).token
        back = [GivenBack(number, "no", is_dead=True) for number in range(2)]
        billing.apply(MessageSettle(NS, name, 1, token, back=back))
        group = records.group_record(billing, NS, name)
        assert group is not None
        assert group.dead + group.dropped == 2
        return group.dead

    assert [letters_kept(name) for name in "abcde"] == [2, 2, 2, 2, 1]
    billing.apply(ConsumerGroupRemove(NS, "a"))
    billing.apply(DeadLetterDrop(NS, "e"))
    assert letters_kept("f") == 2
    for name in "bcdf":
        billing.apply(ConsumerGroupRemove(NS, name))
    assert "dead_bytes" not in billing.kinds()


def reject(billing: Billing, name: str, sizes: list[int], **settings: Any) -> tuple[int, int, int]:
    """Reject new messages in a group; return how many are dead, dropped and without room."""
    billing.apply(ConsumerGroupSet(NS, name, name, **{"hold": False} | settings))
    for size in sizes:
        billing.publish(name, size)
        token = billing.apply(MessageTake(NS, name, 1, 1)).token
        billing.apply(MessageSettle(NS, name, 1, token, back=[GivenBack(0, "no", is_dead=True)]))
    group = records.group_record(billing, NS, name)
    assert group is not None
    return group.dead, group.dropped, group.overflow


@pytest.mark.parametrize("hold", [False, True])
def test_groups_with_many_dead_letters_leave_room_for_those_with_few(
    billing: Billing, hold: bool
) -> None:
    """A few failing groups neither make the others drop their letters nor stop them."""
    billing.state.quota_bytes = 1 << 22
    for name in "abcde":
        reject(billing, name, [billing.state.quota_bytes // DEAD_QUOTA_SHARE // 2 - 500] * 2)
    assert reject(billing, "few", [0] * 10, hold=hold) == (10, 0, 0)


def test_a_full_namespace_does_not_shrink_the_dead_letters_of_a_group(billing: Billing) -> None:
    """A new letter replaces only as many old ones as its own size requires."""
    billing.state.quota_bytes = 1 << 22
    assert reject(billing, "early", [1000] * 20) == (20, 0, 0)
    for name in "abcdef":
        reject(billing, name, [billing.state.quota_bytes // DEAD_QUOTA_SHARE])
    assert reject(billing, "early", [900]) == (20, 1, 0)


def test_a_group_keeps_its_room_while_its_dead_letters_are_replaced(billing: Billing) -> None:
    """The space that a smaller letter leaves is kept for a larger one."""
    billing.state.quota_bytes = 1 << 22
    reject(billing, "early", [1000] * 20)
    for name in "abcdef":
        reject(billing, name, [billing.state.quota_bytes // DEAD_QUOTA_SHARE])
    assert reject(billing, "early", [900, 1090] * 20) == (20, 40, 0)


def test_a_stopped_group_can_use_the_room_of_a_letter_that_it_drops(billing: Billing) -> None:
    """This holds even while other groups fill the namespace."""
    billing.state.quota_bytes = 1 << 22
    reject(billing, GROUP, [1000] * 20, hold=True)
    for name in "abcdef":
        reject(billing, name, [billing.state.quota_bytes // DEAD_QUOTA_SHARE])
    assert reject(billing, GROUP, [900], hold=True) == (20, 0, 1)
    oldest, *_ = next(records.dead_list(billing, NS, GROUP, ""))
    billing.apply(DeadLetterDrop(NS, GROUP, [oldest.id]))
    assert (billing.group.dead, billing.group.overflow) == (20, 0)


def test_a_holding_group_stops_when_its_dead_letters_are_full(billing: Billing) -> None:
    """The failed message stays held, and the group continues once there is room for it."""
    billing.state.quota_bytes = 25_000 * DEAD_QUOTA_SHARE
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 3, 0)))
    billing.set(hold=True)
    for _ in range(3):
        billing.publish(size=10_000)
    reject_all(billing)
    later = [billing.publish(), billing.publish()]
    with pytest.raises(TopicFull):
        billing.publish()
    info = records.group_view(billing, NS, GROUP, billing.group)
    assert (info.dead, info.waiting, info.dropped, info.is_stopped) == (2, 1, 0, True)
    assert billing.drain() == []
    assert billing.apply(DeadLetterDrop(NS, GROUP)).left == 1
    assert billing.drain() == later


@pytest.mark.parametrize("pattern", ["orders.>", "orders.a"])
@pytest.mark.parametrize("before", [None, 0, 2])
def test_a_gap_before_the_first_take_is_reported(
    billing: Billing, pattern: str, before: int | None
) -> None:
    """The topic may be newer than the group, or older, and may start above the floor."""
    billing.publish("old")
    billing.apply(TopicDelete(NS, "old"))
    billing.fire("forget")
    if before is None:
        billing.set(pattern, hold=False)
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 3, 0)))
    for count in range(7):
        if count == before:
            billing.set(pattern, hold=False)
        billing.publish()
    assert (ranges(billing.take().gaps), billing.group.missed) == ([(2, 5)], 4)


@pytest.mark.parametrize("is_dead", [True, False])
def test_a_message_removed_in_flight_is_a_gap(billing: Billing, is_dead: bool) -> None:
    """It can be neither a dead letter nor redelivered."""
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 1, 0)))
    billing.set(backoff_ms=0, hold=False)
    billing.publish()
    taken = billing.take()
    following = billing.publish()
    billing.settle(taken, back=[GivenBack(0, is_dead=is_dead)])
    taken = billing.take()
    assert (ranges(taken.gaps), places(taken), billing.group.missed) == ([(1, 1)], [following], 1)


@pytest.mark.parametrize("pattern", ["orders.>", "orders.a"])
def test_a_filtering_group_reports_only_real_gaps(billing: Billing, pattern: str) -> None:
    """Removed messages that it would have skipped are no gap."""
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 3, 0)))
    billing.set(pattern, headers={"kind": "x"}, hold=False)
    for kinds, has_gap in (("yx", False), ("yyyyyyxy", False), ("yyyyx", False), ("xyyyx", True)):
        for kind in kinds:
            billing.publish(kind=kind)
        taken = billing.take()
        assert (len(taken.deliveries), bool(taken.gaps)) == (1, has_gap)


def test_cursors_do_not_outlive_a_deleted_topic(billing: Billing) -> None:
    """What was unread is reported, and a later topic of that name is read without a gap."""
    billing.set(hold=False)
    for number in range(deleted_topics.GROUPS_PER_ENTRY):
        billing.apply(ConsumerGroupSet(NS, f"audit-{number}", "orders.>", hold=False))
    billing.publish()
    billing.apply(TopicDelete(NS, "orders.a"))
    billing.fire("forget")
    billing.fire(deleted_topics.KIND)
    assert set(billing.kinds()) == {"group", "indexed", "floor", "trace"}
    assert ranges(billing.take().gaps) == [(1, 1)]
    message = billing.publish()
    taken = billing.take()
    assert (places(taken), taken.gaps) == ([message], [])


def test_the_error_for_a_removed_group_says_so(billing: Billing) -> None:
    """A consumer whose group is gone learns the likely cause."""
    billing.set()
    billing.apply(ConsumerGroupRemove(NS, GROUP))
    with pytest.raises(NotFound, match="may have been removed"):
        billing.take()


# ---------------------------------------------------------------- patterns


def test_each_consumer_gets_only_its_own_pattern(billing: Billing) -> None:
    """This includes redeliveries, and consumers of earlier releases that name no pattern."""
    billing.set("orders.>", backoff_ms=0)
    billing.set("refunds.>", joins=True)
    orders = [billing.publish() for _ in range(2)]
    refunds = [billing.publish("refunds.a") for _ in range(2)]
    billing.settle(billing.take(limit=1, pattern="refunds.>"), back=[GivenBack(0)])
    assert billing.drain() == orders
    assert billing.drain(pattern="refunds.>") == refunds
    assert billing.group.waiting == 0


def test_overlapping_patterns_share_their_messages(billing: Billing) -> None:
    """Two versions of a program handle each message once."""
    billing.set("orders.a", joins=True)
    messages = [billing.publish(f"orders.{name}") for name in "abab"]
    billing.set("orders.>", joins=True)
    assert places(billing.take(limit=1, pattern="orders.a")) == messages[:1]
    assert places(billing.take(limit=2, pattern="orders.>")) == messages[1:3]
    assert billing.drain(pattern="orders.a") == []
    assert billing.drain(pattern="orders.>") == messages[3:]


@pytest.mark.medium
@pytest.mark.parametrize("checks", [3, ABSENCES_MAX + 1])
def test_an_abandoned_pattern_blocks_nothing_and_loses_nothing(
    billing: Billing, checks: int
) -> None:
    """Its messages give up their ordering values, and are delivered in order if it returns."""
    billing.set("orders.>", joins=True, ordered_by="customer", hold=checks < ABSENCES_MAX)
    billing.set("refunds.>", joins=True, hold=checks < ABSENCES_MAX)
    orders = [billing.publish(customer="a") for _ in range(2)]
    refund = billing.publish("refunds.a", customer="a")
    billing.take(2, pattern="orders.>")
    billing.end_session(2)
    seen = []
    for _ in range(checks):
        billing.fire("attendance")
        seen += billing.drain(pattern="refunds.>")
    assert seen == [refund]
    assert len(billing.group.patterns) == (2 if checks < ABSENCES_MAX else 1)
    orders.append(billing.publish(customer="a"))
    assert billing.drain(pattern="orders.>") == orders
    assert billing.group.waiting == 0


def test_an_abandoned_pattern_is_removed_after_a_day(billing: Billing) -> None:
    billing.set("orders.>", joins=True)
    billing.set("refunds.>", joins=True)
    [interval_ms] = billing.timers_of("attendance").values()
    assert ABSENCES_MAX * interval_ms == 24 * 3_600_000


def test_a_wider_pattern_reports_what_the_group_has_already_missed(billing: Billing) -> None:
    """The gap begins after the last message that the group has read."""
    billing.apply(TopicCreate(NS, "orders.a", Retention(0, 2, 0)))
    billing.set("orders.a", hold=False)
    for _ in range(2):
        billing.publish()
    billing.drain()
    messages = [billing.publish() for _ in range(4)]
    billing.set("orders.>")
    billing.fire("tidy")
    taken = billing.take()
    assert (places(taken), ranges(taken.gaps)) == (messages[2:], [(3, 4)])
    assert billing.group.missed == 2


def test_setting_the_pattern_replaces_all_others(billing: Billing) -> None:
    """Their holds and index records go; the number of patterns is bounded."""
    billing.apply(TopicCreate(NS, "t0.a", Retention(0, 1, 0)))
    for number in range(PATTERNS_MAX):
        billing.set(f"t{number}.>", joins=True, hold=True)
    with pytest.raises(Exhausted, match="patterns"):
        billing.set(joins=True)
    billing.publish("t0.a")
    with pytest.raises(TopicFull):
        billing.publish("t0.a")
    billing.set("orders.>", discard=True)
    billing.publish("t0.a")
    assert (records.patterns_of(billing.group), billing.drain()) == (["orders.>"], [])
    assert "ready" not in billing.kinds()
    assert not billing.timers_of("attendance")


# ---------------------------------------------------------------- upgrades and views


def test_a_group_of_format_5_carries_on(billing: Billing) -> None:
    """Its batches, parked messages and backlog survive, and it gets the default backoff."""
    billing.format = 5
    billing.set(ordered_by="customer")
    first, parked = (billing.publish(customer="a") for _ in range(2))
    taken = billing.take()
    unread = [billing.publish(f"orders.{name}") for name in "cb"]
    billing.format = 6
    billing.settle(taken, back=[GivenBack(0)], extend=[])
    assert billing.drain(pattern="orders.>") == unread
    billing.fire("later")
    assert billing.drain(pattern="orders.>") == [first, parked]


def test_format_5_stores_messages_with_the_ten_fields_of_its_release(billing: Billing) -> None:
    """Members of that release must compute the same records."""
    billing.format = 5
    billing.set()
    billing.publish()
    billing.take()
    [batch] = billing.scan(*records.all_of("batch", NS, GROUP, billing.group.created_revision))
    assert [len(item) for item in msgspec.msgpack.decode(batch.value)] == [10]


def test_a_removed_group_leaves_no_timer_of_its_batches(billing: Billing) -> None:
    billing.set()
    billing.publish()
    billing.take()
    assert billing.timers_of("within")
    billing.apply(ConsumerGroupRemove(NS, GROUP))
    billing.fire("remove")
    assert not billing.timers_of("within")


def test_a_restored_group_resumes_its_checks_and_retries(billing: Billing) -> None:
    """Timers are not part of the history."""
    billing.set("orders.>", joins=True)
    billing.set("refunds.>", joins=True)
    message = billing.publish()
    billing.settle(billing.take(pattern="orders.>"), back=[GivenBack(0, delay_ms=60_000)])
    kinds = dict(
        zip(billing.kinds(), [key for key in billing.keys if b"topics" in key], strict=True)
    )
    assert DOMAIN.on_return is not None
    with billing.entry() as txn:
        for key in billing.timers:
            txn.cancel_timer(key)
        for kind in ("group", "later"):
            DOMAIN.on_return(txn, billing.live[kinds[kind]])
    assert billing.timers_of("attendance")
    billing.fire("later")
    assert billing.drain(pattern="orders.>") == [message]


def test_operators_see_what_is_in_flight_and_what_waits(billing: Billing) -> None:
    """The oldest waiting message may be unread or await its redelivery."""

    def oldest() -> Message:
        found = progress.oldest_waiting(billing, NS, GROUP, billing.group)
        return found.topic, found.sequence

    billing.set()
    assert oldest() == ("", 0)
    messages = [billing.publish(f"orders.{name}") for name in "cba"]
    taken = billing.take(limit=2, begin=1)
    started, prefetched = whole(progress.in_flight(billing, NS, GROUP, billing.group, ""))
    assert (started.host, started.session, started.started_ms) == ("host", 1, billing.clock_ms)
    assert (prefetched.is_started, prefetched.topic) == (False, "orders.b")
    assert whole(progress.in_flight(billing, NS, GROUP, billing.group, started.id)) == [prefetched]
    assert oldest() == messages[2]
    billing.settle(taken, back=[GivenBack(0)])
    assert oldest() == messages[0]


def test_a_used_up_allowance_refuses_only_a_new_pattern(billing: Billing) -> None:
    """It would need an index, while the known one works off the backlog."""
    billing.set(joins=True)
    message = billing.publish()
    with mock.patch.object(EntryTxn, "quota_refusal", return_value=NoSpace("no allowance left")):
        with pytest.raises(NoSpace):
            billing.take(pattern="refunds.>")
        assert places(billing.take(pattern="orders.>")) == [message]
