"""Which members are notified that their group has messages, and how often the server checks."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import feed, records
from coordinator.domains.topics.consumers.feed import (
    GROUPS_AT_ONCE,
    FollowedGroup,
    Follower,
)
from coordinator.domains.topics.selection import FILTER_SCAN_MAX
from coordinator.wire.command import FORMAT
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupFollow,
    ConsumerGroupSet,
    GivenBack,
    MessageSettle,
    MessagesReady,
    MessageTake,
)
from coordinator_sdk.protocol.topics import TopicPublish
from tests.domains.fake_txn import FakeMachine
from tests.domains.small_node import Small, turns

NS, GROUP = "default", "billing"


class Followed:
    """A group on an in-memory state machine, whose followers record their notifications."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, topics: int) -> None:
        self.machine = FakeMachine(DOMAIN, sessions=1)
        self.machine.apply(ConsumerGroupSet(NS, GROUP, "orders.>"))
        self.topics = [f"orders.{number:03}" for number in range(topics)]
        for topic in self.topics:
            self.machine.apply(TopicPublish(NS, topic, b""))
        self.later: list[Any] = []
        self.notified: list[tuple[int, list[str]]] = []
        record = records.group_record(self.machine, NS, GROUP)
        assert record is not None
        monkeypatch.setattr(feed, "NowView", lambda keyspace: keyspace)
        monkeypatch.setattr(feed, "authorize", lambda node, caller, request: None)
        node = SimpleNamespace(keyspace=self.machine, turns=SimpleNamespace(soon=self.later.append))
        served = SimpleNamespace(
            namespace=NS,
            node=node,
            forget=lambda group: None,
            schedule_check=lambda group: asyncio.get_running_loop().call_soon(group.check_now),
        )
        self.group = FollowedGroup(cast("Any", served), GROUP, record)

    def join(self, id: int) -> Follower:
        connection = SimpleNamespace(
            node=None, caller=None, send=lambda ids, item: self.notified.append((id, item.topics))
        )
        request = ConsumerGroupFollow(NS, GROUP, id)
        follower = Follower(cast("Any", connection), id, 1, self.group, request)
        self.group.join(follower)
        return follower

    async def turn(self) -> int:
        """Let everything happen that is due; returns how often it looked once more."""
        looks = 0
        await asyncio.sleep(0)
        while self.later and looks < 10:
            self.later.pop(0)()
            looks += 1
            await asyncio.sleep(0)
        return looks


async def test_announced_messages_are_not_checked_for_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A member that waits beside a slow one costs nothing until something happens."""
    followed = Followed(monkeypatch, 1)
    followed.group.mark()
    first, second = followed.join(1), followed.join(2)
    assert await followed.turn() == 0
    followed.group.check_soon()
    assert await followed.turn() == 0
    assert followed.notified == [(1, followed.topics)]
    followed.group.recheck()
    await followed.turn()
    assert followed.notified == [(1, followed.topics), (2, followed.topics)]
    first.cancel()
    second.cancel()


async def test_in_format_5_each_consumer_is_notified_once_of_each_change() -> None:
    small = Small(format=5)
    session = small.node.open_session(1)
    small.node.execute(ConsumerGroupSet(NS, GROUP, "orders.>"))
    member = small.connect()
    streams = [member.send_request(ConsumerGroupFollow(NS, GROUP, 9)) for _ in range(2)]

    async def expect(count: int, command: Any) -> Any:
        result = small.node.execute(command)
        await turns()
        assert [len(member.items(stream, MessagesReady)) for stream in streams] == [count] * 2
        return result

    await expect(1, MessageTake(NS, GROUP, session))
    await expect(1, TopicPublish(NS, "other", b""))
    await expect(2, TopicPublish(NS, "orders.new", b""))
    taken = await expect(3, MessageTake(NS, GROUP, session))
    await expect(3, MessageTake(NS, GROUP, session))
    await expect(4, MessageSettle(NS, GROUP, session, taken.token, back=[GivenBack(0)]))


@pytest.mark.parametrize("gives_credit", [True, False])
async def test_remaining_messages_wake_the_next_member(gives_credit: bool) -> None:
    """A waiting member is notified as soon as another has taken its message, or returned one.

    A member that can't signal that it waits again, as over HTTP, gets every notification.
    """
    small = Small()
    session = small.node.open_session(1)
    small.node.execute(ConsumerGroupSet(NS, GROUP, "orders.new"))
    member = small.connect()
    member.gives_credit = gives_credit
    streams = [member.send_request(ConsumerGroupFollow(NS, GROUP)) for _ in range(3)]

    async def notification_count() -> int:
        """Count how often the members were told something."""
        await turns()
        return sum(len(member.items(stream, MessagesReady)) for stream in streams)

    assert await notification_count() == 0
    small.node.execute(TopicPublish(NS, "orders.new", b"1"))
    assert await notification_count() == 1
    small.node.execute(TopicPublish(NS, "orders.new", b"2"))
    assert await notification_count() == 1
    taken = small.node.execute(MessageTake(NS, GROUP, session, 1))
    assert await notification_count() == 2
    small.node.execute(MessageTake(NS, GROUP, session, 1))
    small.node.execute(
        MessageSettle(NS, GROUP, session, taken.token, back=[GivenBack(0, is_unused=True)])
    )
    assert await notification_count() == 3
    taken = small.node.execute(MessageTake(NS, GROUP, session, 1))
    small.node.execute(
        MessageSettle(NS, GROUP, session, taken.token, back=[GivenBack(0, is_unused=True)])
    )
    assert await notification_count() == (3 if gives_credit else 4)
    for stream in streams:
        member.cancel_stream(stream)


async def test_many_groups_are_notified_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Of very many waiting groups some are notified, and the next ones when those have taken the
    message, or have not for a while."""
    monkeypatch.setattr(feed, "TAKE_SECONDS", 0)
    small = Small()
    session = small.node.open_session(1)
    names = [f"group-{number:02}" for number in range(2 * GROUPS_AT_ONCE + 1)]
    for name in names:
        small.node.execute(ConsumerGroupSet(NS, name, "orders.new"))
    member = small.connect()
    streams = [member.send_request(ConsumerGroupFollow(NS, name)) for name in names]

    async def notification_count() -> int:
        await turns()
        return sum(len(member.items(stream, MessagesReady)) for stream in streams)

    assert await notification_count() == 0
    monkeypatch.setattr(feed, "TAKE_SECONDS", 3600)
    small.node.execute(TopicPublish(NS, "orders.new", b"1"))
    assert await notification_count() == GROUPS_AT_ONCE
    small.node.execute(MessageTake(NS, names[0], session))
    assert await notification_count() == GROUPS_AT_ONCE + 1
    feed._FEEDS[cast("Any", small.node)][NS]._on_take_timeout()
    assert await notification_count() == 2 * GROUPS_AT_ONCE + 1


async def test_many_groups_are_marked_over_several_loop_turns(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The event loop is not blocked until all groups have been marked as having a message."""
    monkeypatch.setattr(feed, "GROUPS_PER_TURN", 2)
    small, noted = Small(), list[str]()
    member, names = small.connect(), [f"group-{number}" for number in range(5)]
    for name in names:
        small.node.execute(ConsumerGroupSet(NS, name, "orders.new"))
        member.send_request(ConsumerGroupFollow(NS, name))
    await turns()
    monkeypatch.setattr(FollowedGroup, "mark", lambda group: noted.append(group.name))
    follow = feed._FEEDS[cast("Any", small.node)][NS]
    follow._mark(iter(follow._groups.values()))
    assert noted == names[:2]
    await turns()
    assert noted == names


async def test_no_message_is_missed_within_one_loop_turn() -> None:
    """A member that starts waiting between two messages of a topic is notified of the second."""
    small = Small()
    small.node.execute(ConsumerGroupSet(NS, GROUP, "orders.>", start="latest"))
    member = small.connect()
    first = member.send_request(ConsumerGroupFollow(NS, GROUP))
    await turns()
    small.node.execute(TopicPublish(NS, "orders.new", b"1"))
    small.node.execute(ConsumerGroupSet(NS, "late", "orders.>", start="latest"))
    second = member.send_request(ConsumerGroupFollow(NS, "late"))
    small.node.execute(TopicPublish(NS, "orders.new", b"2"))
    await turns()
    assert [len(member.items(stream, MessagesReady)) for stream in (first, second)] == [1, 1]


async def test_a_filtering_group_is_woken_only_by_its_messages(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Other messages wake no member."""
    followed = Followed(monkeypatch, 0)
    followed.machine.apply(ConsumerGroupSet(NS, GROUP, "orders.>", headers={"kind": "x"}))
    topic = "orders.new"

    async def publish(count: int, kind: str) -> list[tuple[int, list[str]]]:
        followed.notified.clear()
        for _ in range(count):
            followed.machine.apply(TopicPublish(NS, topic, b"", {"kind": kind}))
        followed.group.mark()
        await followed.turn()
        return followed.notified

    followed.join(1)
    assert await publish(FILTER_SCAN_MAX - 1, "y") == []
    assert await publish(1, "y") == []
    assert await publish(1, "x") == [(1, [topic])]


async def test_a_follower_is_woken_only_for_its_pattern() -> None:
    """It is also woken to show that its pattern is still in use."""
    small = Small(format=FORMAT)
    session = small.node.open_session(1)
    patterns = ["orders.>", "refunds.>"]
    for pattern in patterns:
        small.node.execute(ConsumerGroupSet(NS, GROUP, pattern, joins=True))
    member = small.connect()
    streams = [member.send_request(ConsumerGroupFollow(NS, GROUP, 9, each)) for each in patterns]

    async def notification_counts() -> list[int]:
        await turns()
        return [len(member.items(stream, MessagesReady)) for stream in streams]

    small.node.execute(TopicPublish(NS, "refunds.new", b"1"))
    assert await notification_counts() == [0, 1]
    small.node.execute(MessageTake(NS, GROUP, session, pattern="refunds.>"))
    small.node.execute(ConsumerGroupSet(NS, GROUP, "refunds.>"))
    assert await notification_counts() == [1, 1]
    for stream in streams:
        member.cancel_stream(stream)
