"""Retention rules and the deletion of idle topics, applied to an in-memory state machine."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.api.reading import NowView
from coordinator.domains.topics import message_ids, model, traces
from coordinator.domains.topics.retention import AGE_TICK_MIN_MS, AGE_TICKS
from coordinator.domains.topics.retention_rules import idle, records
from coordinator.domains.topics.retention_rules.commands import RULES_MAX
from coordinator.domains.topics.retention_rules.operations import with_rule
from coordinator.state.machine.namespaces.records import REMOVAL
from coordinator_sdk.errors import Exhausted, InvalidRequest
from coordinator_sdk.protocol.namespaces import NamespaceRemove
from coordinator_sdk.protocol.publishing import MessageDraft, PlannedMessageCancel, TopicPublishMany
from coordinator_sdk.protocol.topics import (
    Retention,
    RetentionRule,
    RetentionRuleDelete,
    RetentionRuleSet,
    TopicCreate,
    TopicGap,
    TopicInfo,
    TopicPublish,
)
from tests.domains.fake_txn import FakeMachine
from tests.domains.small_node import Small
from tests.domains.topics.bench import Bench
from tests.domains.topics.billing import NS, Billing

PATTERN, TOPIC, IDLE_MS = "orders.>", "orders.a", 80_000
RULE = RetentionRuleSet(NS, PATTERN, max_messages=5, max_idle_ms=IDLE_MS)


@pytest.fixture
def billing() -> Billing:
    billing = Billing()
    billing.apply(RULE)
    return billing


def wait(machine: FakeMachine, ticks: int = AGE_TICKS + 1) -> None:
    """Let ticks pass; by default, as many as an idle topic can survive."""
    tick, next_slice = (model.key_of(kind, NS, PATTERN) for kind in (idle.KIND, idle.PASS))
    for _ in range(ticks):
        if tick in machine.timers:
            machine.run_timer(tick)
        while next_slice in machine.timers:
            machine.run_timer(next_slice)


def limits(machine: FakeMachine, topic: str = TOPIC) -> Retention | None:
    """Return the limits of a topic; None if it does not exist."""
    record = model.read_topic(machine, NS, topic)
    return None if record is None or record.is_deleted else record.retention


@pytest.mark.parametrize(
    "command",
    [
        TopicCreate(NS, TOPIC),
        TopicCreate(NS, TOPIC, Retention(), ["max_age_ms", "max_messages"]),
        TopicPublish(NS, TOPIC, b""),
        TopicPublishMany(NS, [MessageDraft(TOPIC, b"")]),
    ],
)
def test_a_new_topic_follows_its_rule(billing: Billing, command: Any):
    """It gets the limits, and is deleted no sooner than after the idle time."""
    wait(billing)
    assert not billing.timers
    billing.apply(command)
    wait(billing, AGE_TICKS - 1)
    assert limits(billing) == Retention(max_messages=5)
    wait(billing, 1)
    assert not limits(billing)


def test_a_publish_restarts_the_idle_time(billing: Billing):
    """A topic in use is never deleted."""
    for _ in range(3):
        billing.publish()
        wait(billing, AGE_TICKS)
        assert limits(billing)


def test_the_most_specific_rule_applies(billing: Billing):
    """Only that rule counts, and the next one takes over when it is deleted."""
    for pattern in (">", "*.a", "orders.*", TOPIC):
        billing.apply(RetentionRuleSet(NS, pattern))
    assert list(records.read(billing, NS)) == [TOPIC, "orders.*", PATTERN, "*.a", ">"]
    wait(billing)
    billing.publish("orders.b")
    wait(billing)
    assert limits(billing, "orders.b") == Retention()
    billing.apply(RetentionRuleDelete(NS, "orders.*"))
    wait(billing)
    assert not limits(billing, "orders.b")


def test_an_omitted_limit_is_unchanged(billing: Billing):
    """Repeating a rule changes nothing either."""
    billing.apply(RetentionRuleSet(NS, PATTERN, max_bytes=0))
    assert not billing.apply(RULE).changed
    expected = RetentionRule(PATTERN, Retention(max_messages=5, max_bytes=0), IDLE_MS)
    assert records.read(billing, NS) == {PATTERN: expected}


def test_the_number_of_rules_is_bounded(billing: Billing):
    """Existing rules can still be changed."""
    for number in range(1, RULES_MAX):
        billing.apply(RetentionRuleSet(NS, f"t{number}"))
    with pytest.raises(Exhausted):
        billing.apply(RetentionRuleSet(NS, "more"))
    assert billing.apply(RetentionRuleSet(NS, PATTERN, max_bytes=1)).changed


@pytest.mark.parametrize("age_ms", [0, Retention().max_age_ms])
@pytest.mark.parametrize("exists", [False, True])
def test_a_topic_with_its_own_age_stays(billing: Billing, age_ms: int, exists: bool):
    """That holds even if the age equals the rule's."""
    if exists:
        billing.publish()
    billing.apply(TopicCreate(NS, TOPIC, Retention(age_ms), ["max_messages"]))
    wait(billing)
    assert limits(billing) == Retention(age_ms, 5)


def test_a_planned_message_keeps_its_topic(billing: Billing):
    """Deleting the topic would cancel it."""
    billing.apply(TopicPublish(NS, TOPIC, b"", id="later", delay_ms=10 * IDLE_MS))
    wait(billing)
    assert limits(billing) == Retention(max_messages=5)
    billing.apply(PlannedMessageCancel(NS, TOPIC, "later"))
    wait(billing, 1)
    assert not limits(billing)


@pytest.mark.parametrize("pattern", [PATTERN, TOPIC])
@pytest.mark.parametrize("headers", [{}, {"kind": "paid"}])
def test_a_hold_keeps_a_topic(billing: Billing, pattern: str, headers: dict[str, str]):
    """Unread and unsettled messages keep it; those that the group filters out do not."""
    billing.set(pattern, hold=True, headers=headers)
    billing.publish(kind="paid")
    billing.publish()
    wait(billing)
    taken = billing.take()
    if headers:
        billing.publish()
    wait(billing)
    assert limits(billing)
    billing.settle(taken, done=[each.number for each in taken.deliveries])
    wait(billing, 1)
    assert not limits(billing)
    assert billing.group.missed == 0


@pytest.mark.parametrize("pattern", [PATTERN, TOPIC])
def test_a_group_continues_in_a_recreated_topic(billing: Billing, pattern: str):
    """It gets each message once, whether or not the old topic was forgotten."""
    billing.set(pattern)
    for periods in (1, 2, 0):
        published = billing.publish()
        for _ in range(3):
            billing.publish("orders.b")
        assert [each for each in billing.drain() if each[0] == TOPIC] == [published]
        wait(billing, periods * (AGE_TICKS + 1))
    assert billing.group.missed == 0


@pytest.mark.parametrize(("periods", "seen", "gaps"), [(1, 2, 0), (2, 2, 0), (1, 1, 1), (2, 1, 1)])
def test_a_subscriber_continues_in_a_recreated_topic(periods: int, seen: int, gaps: int):
    """A jump in the sequences is no gap, but a missed message is."""
    bench = Bench()
    bench.machine.apply(RULE)
    live = bench.subscribe(TOPIC)
    bench.settle()
    for topic in [TOPIC] * 2 + ["orders.b"] * 4:
        bench.publish(topic)
    bench.settle()
    wait(bench.machine, periods * (AGE_TICKS + 1))
    sequence = bench.machine.apply(TopicPublish(NS, TOPIC, b"")).sequence
    resumed = bench.subscribe(TOPIC, after={TOPIC: seen})
    bench.settle()
    assert bench.seen(live) == [(TOPIC, 1), (TOPIC, 2), (TOPIC, sequence)]
    assert not bench.gaps(live)
    assert bench.seen(resumed) == [(TOPIC, sequence)]
    assert len(bench.gaps(resumed)) == gaps


@pytest.mark.parametrize("after", [{}, {TOPIC: 1}])
def test_a_gap_names_only_messages_that_existed(after: dict[str, int]):
    """A topic starts above the sequences of all forgotten ones."""
    bench = Bench()
    bench.machine.apply(RULE)
    for topic in [TOPIC] + ["orders.b"] * 4:
        revision = bench.publish(topic)
    wait(bench.machine, 2 * (AGE_TICKS + 1))
    sequence = bench.machine.apply(TopicPublish(NS, TOPIC, b"")).sequence
    wait(bench.machine)
    resumed = bench.subscribe(start="revision", position=revision, after=after)
    bench.settle()
    assert bench.gaps(resumed) == [TopicGap(TOPIC, sequence + 1, sequence - 1)]


def test_idle_topics_leave_only_a_bounded_number_of_traces(billing: Billing):
    """Their records, ids, timers and cursors go, in entries of a bounded size."""
    billing.set()
    for number in range(300):
        billing.apply(TopicPublish(NS, f"orders.{number}", b"", id="" if number % 30 else "once"))
    billing.drain()
    while keys := billing.timers_of(message_ids.KIND):
        for key in keys:
            billing.run_timer(key)
    before = billing.published
    wait(billing, 3 * AGE_TICKS)
    others = sorted(kind for kind in billing.kinds() if kind != traces.KIND)
    assert others == ["floor", "group", "holding", "holds_changed", "indexed", "rules", "summaries"]
    assert len(traces.matching(billing, NS, ">")) < traces.TRACES_MAX
    assert not [key for key in billing.timers if b"orders" in key]
    sizes = [len(billing.log[revision + 1]) for revision in range(before, billing.published)]
    assert max(sizes) <= idle.WORK_MAX


@pytest.mark.medium
def test_the_number_of_topics_levels_off_while_new_ones_arrive(billing: Billing):
    """A pass needs no pause in the writes."""
    counts = []
    for tick in range(4 * AGE_TICKS):
        drafts = [MessageDraft(f"orders.{tick:02}.{number}", b"") for number in range(40)]
        billing.apply(TopicPublishMany(NS, drafts))
        billing.run_timer(model.key_of(idle.KIND, NS, PATTERN))
        counts.append(billing.count(*model.topics(NS)))
    assert counts[-1] == counts[-AGE_TICKS]


def test_the_age_ticks_of_small_topics_share_a_batch(billing: Billing):
    """Each counts with its messages, not with a whole slice."""
    billing.publish()
    [key] = billing.timers_of("age")
    assert billing.state.timer_work(key, billing.state.timers.records[key]) == 1


def test_rules_are_removed_with_their_namespace():
    """Their timers go too."""
    billing = Billing()
    billing.apply(RetentionRuleSet("shop", PATTERN, max_idle_ms=IDLE_MS))
    billing.apply(NamespaceRemove("shop"))
    while billing.timers_of(REMOVAL):
        billing.fire(REMOVAL)
    assert not billing.kinds()
    assert not billing.timers


def test_only_a_change_of_the_rules_makes_a_revision(billing: Billing):
    """Repeating a command reports the current revision, and that nothing has changed."""
    for command in (
        RetentionRuleSet(NS, "mail.>", max_messages=1),
        RetentionRuleDelete(NS, "mail.>"),
    ):
        revision = billing.published + 1
        results = [billing.apply(command) for _ in range(2)]
        assert [(each.revision, each.changed) for each in results] == [
            (revision, True),
            (revision, False),
        ]
    assert list(records.read(billing, NS)) == [PATTERN]


async def test_a_topic_is_shown_with_its_rule(small: Small):
    """An age or idle time below the shortest tick is rejected."""
    connection = small.connect()
    connection.ask(RULE)
    for field in ("max_age_ms", "max_idle_ms"):
        for accepted in (0, AGE_TICK_MIN_MS):
            connection.ask(RetentionRuleSet(NS, "mail.>", **{field: accepted}))
        for rejected in (1, AGE_TICK_MIN_MS - 1):
            with pytest.raises(InvalidRequest, match=f"{field}: must be at least"):
                connection.ask(RetentionRuleSet(NS, "mail.>", **{field: rejected}))
    connection.ask(TopicCreate(NS, TOPIC))
    info = with_rule(NowView(small.node.keyspace), TopicInfo(NS, TOPIC, Retention()))
    assert (info.rule, info.max_idle_ms) == (PATTERN, IDLE_MS)
