"""Publishers that fill the quota stop neither other writes nor a change of retention."""

from __future__ import annotations

import pytest

from coordinator.state import growth
from coordinator.wire import features
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessageSettle, MessageTake
from coordinator_sdk.protocol.kv import Put, Txn
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.state.machine.small_quota import ANA, NS, QUOTA, Cluster
from tests.state.permissions.people import ROOT

PAYLOAD = bytes(20_000)
ROOM = growth.reserve_bytes(QUOTA) // growth.BESIDE_MESSAGES_RESERVE_SHARE


def filled_by_messages():
    cluster = Cluster()
    cluster.do(TopicCreate(NS, "events", Retention()))
    while cluster.size < QUOTA:
        cluster.do(TopicPublish(NS, "events", PAYLOAD))
    return cluster


def put_until_refused(cluster):
    for number in range(100):
        try:
            cluster.do(Put(b"%d" % number, PAYLOAD))
        except NoSpace:
            return
    pytest.fail("the puts were never refused")


def test_publishing_stops_at_the_quota_and_other_writes_go_on():
    cluster = filled_by_messages()
    for command in (
        TopicPublish(NS, "events", b"x"),
        TopicPublish(NS, "events", b"x", delay_ms=1000),
        TopicPublishMany(NS, [MessageDraft("events", b"x")]),
        TopicCreate(NS, "new"),
    ):
        with pytest.raises(NoSpace):
            cluster.do(command)
    for write in (
        Put(b"a", b"1"),
        Txn(success=[Put(b"b", b"1")]),
        ConsumerGroupSet(NS, "g", "t"),
    ):
        size = cluster.size
        cluster.do(write)
        assert cluster.size > size


@pytest.mark.medium
@pytest.mark.parametrize("quota", [QUOTA, QUOTA // 2], ids=["reached", "lowered"])
def test_the_room_is_bounded_and_leaves_the_reserve_to_consumers(quota):
    cluster = filled_by_messages()
    cluster.do(ConsumerGroupSet(NS, "g", "events"))
    cluster.set_quota(quota)
    size = cluster.size
    put_until_refused(cluster)
    assert cluster.size - size == pytest.approx(ROOM, abs=2 * len(PAYLOAD))
    assert cluster.do(MessageTake(NS, "g", ANA, 1)).token


@pytest.mark.medium
def test_the_progress_of_consumer_groups_counts_as_messages():
    cluster, quota, groups = Cluster(), QUOTA // 8, "abcde"
    cluster.set_quota(quota)
    for group in groups:
        cluster.do(ConsumerGroupSet(NS, group, "users.>"))
    while cluster.size < quota:
        cluster.do(TopicPublish(NS, f"users.{cluster.size}", b"x"))
        for group in groups:
            token = cluster.do(MessageTake(NS, group, ANA, 1)).token
            cluster.do(MessageSettle(NS, group, ANA, token, done=[0]))
    cluster.member.machine.format = features.ROOM_BESIDE_GROUPS - 1
    with pytest.raises(NoSpace):
        cluster.do(Put(b"a", b"1"))
    cluster.member.machine.format = features.ROOM_BESIDE_GROUPS
    put_until_refused(cluster)
    assert cluster.size - quota == pytest.approx(ROOM, abs=2 * len(PAYLOAD))


def test_there_is_no_room_if_keys_take_most_of_the_quota():
    cluster = Cluster()
    cluster.do(TopicPublish(NS, "events", bytes(QUOTA // 3)))
    cluster.fill()
    with pytest.raises(NoSpace):
        cluster.do(Put(b"a", b"1"))


def test_retention_can_be_shortened_when_everything_else_is_refused():
    cluster = filled_by_messages()
    cluster.do(QuotaPut(namespace=NS, max_bytes=1000), ROOT)
    put_until_refused(cluster)
    assert cluster.do(TopicCreate(NS, "events", Retention(max_age_ms=1000))).changed
    cluster.do(TopicCreate(NS, "events", Retention(max_messages=1)))
    assert cluster.size < QUOTA


def test_format_7_refuses_both():
    """Its members do, so all members of their cluster must."""
    cluster = filled_by_messages()
    cluster.member.machine.format = 7
    for command in (Put(b"a", b"1"), TopicCreate(NS, "events", Retention(max_messages=1))):
        with pytest.raises(NoSpace):
            cluster.do(command)
