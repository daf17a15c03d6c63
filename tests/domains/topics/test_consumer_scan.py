"""When exactly a consumer group is reported, and with which figures."""

from __future__ import annotations

import pytest

from coordinator.domains.topics.consumers.findings import ConsumerScan
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate
from tests.domains.scanned import Scanned
from tests.domains.topics.billing import GROUP, NS, Billing

HUNG, PEER = 1, 2


class Group(Scanned):
    """A member with one group, whose messages time out after 30 s."""

    def __init__(self) -> None:
        self.billing = Billing()
        self.billing.set()
        super().__init__(self.billing, ConsumerScan)

    def publish(self, count: int = 1) -> None:
        self.call(TopicPublishMany(NS, [MessageDraft("orders.a", b"")] * count))

    def take(self, session: int, count: int = 1) -> int:
        return int(self.call(MessageTake(NS, GROUP, session, count, begin=count)).token)

    def handle(self, session: int = PEER, count: int = 1) -> None:
        token = self.take(session, count)
        self.call(MessageSettle(NS, GROUP, session, token, done=[*range(count)]))

    def fail(self, back: GivenBack) -> None:
        self.call(MessageSettle(NS, GROUP, PEER, self.take(PEER), back=[back]))

    def follow(self, sizes: list[int]) -> None:
        """Keep the backlog at each size for one interval, while a consumer makes progress."""
        self.publish(sizes[0])
        self.wait(4)
        for before, size in zip([sizes[0], *sizes], sizes, strict=False):
            self.publish(1 + max(0, size - before))
            self.handle(count=1 + max(0, before - size))
            self.wait(10)


@pytest.fixture
def group() -> Group:
    return Group()


@pytest.mark.parametrize(
    ("count", "backlog"),
    [
        (1, "One message has been waiting for 30 s"),
        (3, "3 messages are pending, and the oldest has been waiting for 30 s"),
    ],
)
@pytest.mark.parametrize("state", ["unread", "prefetched", "returned"])
def test_messages_that_nobody_starts_are_a_stall(
    group: Group, state: str, count: int, backlog: str
) -> None:
    assert group.wait(40, step=10) == []
    group.publish(count)
    if state == "prefetched":
        group.call(MessageTake(NS, GROUP, PEER, count, begin=0))
    elif state == "returned":
        group.fail(GivenBack(0, is_unused=True))
    finding = group.found_after(30)
    assert finding.found.endswith(f"is stalled: no consumer is handling its messages. {backlog}")
    assert (finding.kind, group.second_of(finding)) == ("consumer_stalled", 40)


def test_a_stall_counts_from_the_last_acknowledgement_of_that_group(group: Group) -> None:
    group.publish(2)
    group.wait(20)
    group.handle()
    assert group.wait(10) == []
    group.call(ConsumerGroupSet(NS, "other", "mail"))
    group.call(TopicPublishMany(NS, [MessageDraft("mail", b"")]))
    token = group.call(MessageTake(NS, "other", PEER, 1, begin=1)).token
    group.call(MessageSettle(NS, "other", PEER, token, done=[0]))
    assert group.second_of(group.found_after(20)) == 20
    group.handle()
    assert group.wait(1) == []


def test_a_message_between_two_consumers_is_no_stall_at_once(group: Group) -> None:
    group.call(ConsumerGroupSet(NS, GROUP, ack_within_ms=600_000))
    group.publish()
    group.take(HUNG)
    assert group.wait(60, step=5) == []
    group.billing.end_session(HUNG)
    group.billing.fire("later")
    assert group.found_after(4).kind == "consumer_stalled"


@pytest.mark.parametrize(("ack_within", "seconds"), [(10, 33), (30, 33), (50, 53)])
def test_a_silent_consumer_is_hung_soon_after_its_timeout(
    group: Group, ack_within: int, seconds: int
) -> None:
    group.call(ConsumerGroupSet(NS, GROUP, ack_within_ms=1000 * ack_within))
    group.wait(7)
    group.publish(2)
    group.take(HUNG, 2)
    finding = group.found_after(seconds)
    assert finding.found.endswith(
        f"started message 1 of topic 'orders.a' {seconds} s ago and has acknowledged nothing "
        "since. The group has 2 unacknowledged messages"
    )
    assert group.second_of(finding) == 7


@pytest.mark.parametrize("end", ["acknowledges", "exits", "is replaced"])
def test_a_consumer_stays_hung_after_its_message_has_timed_out(group: Group, end: str) -> None:
    """The finding ends when it shows progress, exits, or has taken nothing for two timeouts."""
    group.publish()
    group.take(HUNG)
    group.wait(30)
    group.billing.fire("within")
    group.billing.fire("later")
    group.take(PEER)
    assert "hung consumer" in group.found_after(3).found
    if end == "exits":
        group.billing.end_session(HUNG)
    elif end == "acknowledges":
        group.publish()
        group.handle(HUNG)
    else:
        for _ in range(58):
            group.publish()
            group.handle()
            assert len(group.wait(1)) == 1
        group.publish()
        group.handle()
    assert group.wait(1) == []


def test_a_consumer_that_extends_at_the_last_moment_is_not_hung(group: Group) -> None:
    group.publish()
    token = group.take(HUNG)
    for _ in range(3):
        for _ in range(29):
            assert group.wait(1) == []
        group.call(MessageSettle(NS, GROUP, HUNG, token, extend=[0]))
    assert group.second_of(group.found_after(33)) == 87


def test_a_consumer_that_takes_its_timed_out_message_again_is_still_hung(group: Group) -> None:
    group.publish()
    group.take(HUNG)
    group.wait(30)
    group.billing.fire("within")
    group.billing.fire("later")
    assert group.take(HUNG)
    assert group.second_of(group.found_after(3)) == 0


@pytest.mark.parametrize(
    ("sizes", "is_reported"),
    [
        ([7, 8, 9, 10], True),
        ([6, 7, 8, 9], False),
        ([20, 21, 22], False),
        ([20, 21, 21, 22], False),
        ([22, 20, 21, 22], False),
        ([22, 20, 21, 22, 23], True),
        ([20, 22, 24, 26, 25], True),
        ([20, 22, 24, 26, 24], False),
        ([20, 22, 24, 26, 23], False),
    ],
)
def test_a_backlog_grows_if_it_rises_in_three_intervals(
    group: Group, sizes: list[int], is_reported: bool
) -> None:
    """Once it is reported, a small dip does not end the finding."""
    group.follow(sizes)
    assert [each.kind for each in group.wait(0)] == ["backlog_growing"] * is_reported


def test_a_growing_backlog_is_reported_with_its_gain(group: Group) -> None:
    group.follow([12, 15, 18, 21])
    [finding] = group.wait(0)
    assert finding.found.endswith(
        "is growing: it has gained 9 messages in 39 s. "
        "21 messages are pending, and the oldest has been waiting for 44 s"
    )
    assert group.second_of(finding) == 5


def test_ever_larger_bursts_are_no_growth_if_they_are_worked_off(group: Group) -> None:
    group.publish(10)
    group.wait(4)
    for burst in (2, 4, 6, 8):
        group.publish(burst)
        assert group.wait(5) == []
        group.handle(count=burst)
        assert group.wait(5) == []


def test_a_backlog_that_grows_behind_a_hung_consumer_is_reported_as_the_stall(
    group: Group,
) -> None:
    group.call(ConsumerGroupSet(NS, GROUP, ack_within_ms=40_000))
    group.publish(10)
    group.take(HUNG)
    for _ in range(42):
        group.publish()
        assert group.wait(1) == []
    assert group.found_after(1).kind == "consumer_stalled"


def test_a_shrinking_backlog_is_reported_after_ten_minutes(group: Group) -> None:
    group.publish(30)
    for _ in range(24):
        group.handle()
        assert group.wait(25, step=25) == []
    group.handle()
    finding = group.found_after(1)
    assert "is old. 5 messages are pending" in finding.found
    assert group.second_of(finding) == 0


@pytest.mark.parametrize("acknowledges_some", [False, True])
def test_postponed_messages_are_a_backlog_only_without_acknowledgements(
    group: Group, acknowledges_some: bool
) -> None:
    for _ in range(12):
        group.publish(1 + acknowledges_some)
        group.fail(GivenBack(0, delay_ms=100_000))
        if acknowledges_some:
            group.handle()
        findings = group.wait(5, step=5)
    causes = [each.found.rpartition(". ")[2] for each in findings]
    expected = "Its consumers fail or postpone messages and acknowledge none"
    assert causes == ([] if acknowledges_some else [expected])


def test_dead_letters_are_counted_for_fifteen_minutes(group: Group) -> None:
    for count in (1, 2):
        group.wait(300, step=300)
        group.publish(count)
        for _ in range(count):
            group.fail(GivenBack(0, "no such user", is_dead=True))
    latest = "The latest is message 3 of topic 'orders.a': no such user"
    [finding] = group.wait(599, step=599)
    assert finding.found.endswith(f"has 3 new dead letters. {latest}")
    assert group.second_of(finding) == 300
    [finding] = group.wait(300, step=300)
    assert finding.found.endswith(f"has 2 new dead letters. {latest}")
    assert group.wait(1) == group.wait(5) == []


@pytest.mark.parametrize(("messages", "seconds"), [(1, 603), (2, 63)])
def test_a_message_that_is_extended_for_long_is_named(
    group: Group, messages: int, seconds: int
) -> None:
    group.publish(messages)
    token = group.take(HUNG)
    for _ in range(seconds // 10):
        assert group.wait(10, step=5) == []
        group.call(MessageSettle(NS, GROUP, HUNG, token, extend=[0]))
    finding = group.found_after(3)
    assert finding.kind == "consumer_stalled"
    assert "message 1 of topic 'orders.a'" in finding.found


def test_one_slow_message_does_not_count_as_filling_its_topic(group: Group) -> None:
    group.call(TopicCreate(NS, "orders.a", Retention(max_messages=100)))
    group.publish(90)
    group.call(MessageSettle(NS, GROUP, PEER, group.take(PEER, 90), done=[*range(1, 90)]))
    assert group.wait(6) == []


@pytest.mark.parametrize("state", ["unread", "in flight"])
@pytest.mark.parametrize(
    "limit", [TopicCreate(NS, "orders.a", Retention(max_messages=100)), QuotaPut(NS, "", None, 100)]
)
def test_a_group_that_holds_half_of_a_limit_is_named(group: Group, limit, state: str) -> None:
    group.call(limit)
    group.publish(49)
    if state == "in flight":
        group.take(PEER, 49)
    assert group.wait(6) == []
    group.publish()
    assert [(each.kind, each.name) for each in group.wait(6)] == [("backlog_filling", GROUP)]
    group.call(ConsumerGroupSet(NS, GROUP, hold=False))
    assert group.wait(6) == []
