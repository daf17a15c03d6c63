"""Consumer groups that filter messages, start at a time, or hold retention."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.topics import model
from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import holding, records
from coordinator.domains.topics.delayed.commands import DelayedMessagesPublish
from coordinator.domains.topics.selection import FILTER_SCAN_MAX
from coordinator.wire import systemkey
from coordinator_sdk.errors import Exhausted, TopicFull
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupSet,
    ConsumerPosition,
    GivenBack,
    MessageComplete,
    MessageSettle,
    MessagesTaken,
    MessageTake,
)
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.domains.fake_txn import FakeMachine, whole
from tests.support.steps import steps_of

NS, GROUP = "default", "billing"


@pytest.fixture
def machine() -> FakeMachine:
    """Make one with a topic that keeps three messages."""
    made = FakeMachine(DOMAIN, sessions=3)
    made.apply(TopicCreate(NS, "orders", Retention(0, 3, 0)))
    return made


def make(machine: FakeMachine, name: str = GROUP, **options: Any) -> None:
    machine.apply(ConsumerGroupSet(NS, name, "orders", **options))


def publish(machine: FakeMachine, count: int = 1, **headers: str) -> None:
    for _ in range(count):
        machine.apply(TopicPublish(NS, "orders", b"", headers))


def take(machine: FakeMachine, session: int = 1, limit: int = 10) -> MessagesTaken:
    taken: MessagesTaken = machine.apply(MessageTake(NS, GROUP, session, limit, ["orders"]))
    return taken


def settle(machine: FakeMachine, token: int, session: int = 1, **fates: Any) -> None:
    machine.apply(MessageSettle(NS, GROUP, session, token, **fates))


def sequences(taken: MessagesTaken) -> list[int]:
    return [delivery.message.sequence for delivery in taken.deliveries]


def kept(machine: FakeMachine) -> list[int]:
    return [model.sequence_of(m.key) for m in machine.scan(*model.messages(NS, "orders"))]


def tick(machine: FakeMachine, kind: str, count: int = 1) -> None:
    """Let the timers of a kind run out."""
    for _ in range(count):
        for key in [key for key in machine.timers if systemkey.unpack(key)[2] == kind]:
            machine.run_timer(key)


def test_a_full_topic_rejects_rather_than_evicts_held_messages(machine) -> None:
    """The error names the group; each message that is handled makes room for one."""
    make(machine, hold=True)
    publish(machine, 3)
    before = machine.live
    with pytest.raises(TopicFull) as refused:
        publish(machine)
    assert refused.value.details == {"topic": "orders", "group": GROUP, "sequence": 1}
    assert machine.live == before
    with machine.entry() as txn, pytest.raises(TopicFull):
        txn.perform(TopicPublish(NS, "orders", b""))
    assert machine.live == before, "also as a part of an entry that goes on"
    taken = take(machine, limit=1)
    with pytest.raises(TopicFull):
        publish(machine)
    settle(machine, taken.token, done=[0])
    publish(machine)
    assert kept(machine) == [2, 3, 4]
    with pytest.raises(TopicFull):
        publish(machine)


def test_messages_awaiting_redelivery_are_retained(machine) -> None:
    """The message stays whether its member was lost, returned it or rejected it; a dead letter has
    its own copy."""
    make(machine, hold=True)
    publish(machine, 3)
    first = take(machine, 1, 1)
    second = take(machine, 2, 1)
    settle(machine, second.token, 2, back=[GivenBack(0, "later", 60_000)])
    machine.end_session(1)
    with pytest.raises(TopicFull):
        publish(machine)
    again = take(machine, 3, 1)
    assert sequences(again) == sequences(first) == [1]
    settle(machine, again.token, 3, back=[GivenBack(0, "no", is_dead=True)])
    publish(machine)
    with pytest.raises(TopicFull) as refused:
        publish(machine)
    assert refused.value.details["sequence"] == 2
    tick(machine, "later")
    assert sequences(take(machine, 3)) == [2, 3, 4]


def test_an_acknowledgement_makes_room_for_its_publishes(machine) -> None:
    """A handler may publish to the same topic, even if that was full."""
    make(machine, hold=True)
    publish(machine, 3)
    taken = take(machine, limit=1)
    answer = TopicPublish(NS, "orders", b"answer")
    machine.apply(MessageComplete(NS, GROUP, 1, taken.token, 0, publishes=[answer]))
    assert kept(machine) == [2, 3, 4]


def test_a_planned_message_waits_for_room(machine) -> None:
    """It is published once, when the group has handled enough."""
    make(machine, hold=True)
    machine.apply(TopicPublish(NS, "orders", b"planned", delay_ms=1000))
    publish(machine, 3)
    until_ms = machine.clock_ms + 1000
    for _ in range(3):
        machine.apply(DelayedMessagesPublish(until_ms))
        until_ms += 60_000
    assert kept(machine) == [1, 2, 3]
    settle(machine, take(machine, limit=1).token, done=[0])
    tick(machine, "overdue")
    machine.apply(DelayedMessagesPublish(until_ms))
    assert kept(machine) == [2, 3, 4]


@pytest.mark.parametrize("way", ["remove", "hold", "pattern"])
def test_removing_or_changing_a_group_releases_its_hold(machine, way: str) -> None:
    """The hold ends at once, and publishers continue."""
    make(machine, hold=True)
    publish(machine, 3)
    take(machine, limit=1)
    if way == "remove":
        machine.apply(ConsumerGroupRemove(NS, GROUP))
    elif way == "hold":
        make(machine, hold=False)
    else:
        machine.apply(ConsumerGroupSet(NS, GROUP, "others", hold=True, discard=True))
    publish(machine, 2)
    assert kept(machine) == [3, 4, 5]


def test_an_existing_group_can_start_to_hold(machine) -> None:
    """From then on, messages that await redelivery are retained as well."""
    make(machine)
    publish(machine, 3)
    taken = take(machine, limit=1)
    make(machine, hold=True)
    settle(machine, taken.token, back=[GivenBack(0, "again")])
    with pytest.raises(TopicFull):
        publish(machine)


def test_expired_messages_stay_until_they_are_handled(machine) -> None:
    """Age rejects no publish; an expired message is deleted soon after the group has handled it."""
    machine.apply(TopicCreate(NS, "orders", Retention(8000, 0, 0)))
    make(machine, hold=True)
    publish(machine, 4)
    tick(machine, "age", 12)
    assert kept(machine) == [1, 2, 3, 4]
    publish(machine)
    taken = take(machine, limit=2)
    settle(machine, taken.token, done=[0, 1])
    tick(machine, "age")
    assert kept(machine) == [3, 4, 5]
    taken = take(machine)
    settle(machine, taken.token, done=[0, 1, 2])
    while model.key_of("age", NS, "orders") in machine.timers:
        tick(machine, "age")
    assert kept(machine) == [5]
    publish(machine)
    (message,) = machine.scan(*model.messages(NS, "orders"))
    assert model.sequence_of(message.key) == 6
    assert model.decode_head(message.value).revision_before > 0


def test_a_group_does_not_hold_filtered_out_messages(machine) -> None:
    """It holds only messages with its headers, and retention removes the others."""
    make(machine, hold=True, headers={"region": "eu"})
    publish(machine, 10, region="us")
    publish(machine, region="eu")
    publish(machine, 2, region="us")
    with pytest.raises(TopicFull):
        publish(machine, region="us")
    taken = take(machine)
    assert (sequences(taken), taken.gaps) == ([11], [])
    settle(machine, taken.token, done=[0])
    publish(machine, 10, region="us")
    publish(machine, region="eu")
    taken = take(machine)
    assert (sequences(taken), taken.gaps) == ([24], []), "it lacks nothing that it wants"


@pytest.mark.parametrize("format", [5, 6])
def test_a_group_skips_filtered_out_messages(machine, format: int) -> None:
    """Skipping a thousand messages costs at most one entry, and the group gets its next match."""
    machine.apply(TopicCreate(NS, "orders", Retention(0, 0, 0)))
    machine.format = format
    make(machine, headers={"region": "eu"})
    publish(machine, FILTER_SCAN_MAX, region="us")
    publish(machine, 3, region="eu")
    if format == 5:
        nothing = take(machine)
        assert (nothing.token, nothing.has_more) == (0, True)
    assert sequences(take(machine, limit=2)) == [FILTER_SCAN_MAX + 1, FILTER_SCAN_MAX + 2]
    last = take(machine, limit=2)
    assert (sequences(last), last.has_more) == ([FILTER_SCAN_MAX + 3], False)


def test_a_backlog_counts_only_matching_messages(machine) -> None:
    """Messages in the same topics that the group filters out do not count as its backlog."""
    machine.apply(TopicCreate(NS, "orders", Retention(0, 0, 0)))
    make(machine, headers={"region": "eu"})
    publish(machine, 5, region="us")

    def position() -> ConsumerPosition:
        group = records.group_record(machine, NS, GROUP)
        assert group is not None
        (found,) = whole(records.position_list(machine, NS, GROUP, group, ""))
        return found

    assert position() == ConsumerPosition("orders", 6, 0)
    publish(machine, 1, region="eu")
    assert position() == ConsumerPosition("orders", 6, 1)


def test_a_group_can_start_at_a_time(machine) -> None:
    """Even with a future time from a wrong clock, it gets everything that is published later."""
    times = []
    for _ in range(3):
        machine.clock_ms += 1000
        times.append(machine.clock_ms)
        publish(machine)
    make(machine, start="time", since_ms=times[1])
    machine.apply(ConsumerGroupSet(NS, "later", "orders", "time", since_ms=times[2] + 60_000))
    machine.apply(TopicCreate(NS, "orders", Retention(0, 9, 0)))
    publish(machine)
    assert sequences(take(machine)) == [2, 3, 4]
    taken = machine.apply(MessageTake(NS, "later", 1, 10, ["orders"]))
    assert sequences(taken) == [4]


def test_the_number_of_holding_groups_is_limited_before_format_10(machine) -> None:
    """The next group is rejected; one that releases its hold makes room."""
    machine.format = 9
    for number in range(holding.HOLDERS_MAX):
        make(machine, f"holder{number}", hold=True)
    with pytest.raises(Exhausted):
        make(machine, hold=True)
    make(machine)
    make(machine, "holder7", hold=False)
    make(machine, hold=True)


def test_holding_is_free_until_the_topic_is_full(machine) -> None:
    """Groups are not looked up before a message has to be evicted."""
    machine.apply(TopicCreate(NS, "orders", Retention(0, 1000, 0)))
    publish(machine, 5)
    before = steps_of(lambda: publish(machine))
    make(machine, hold=True)
    assert steps_of(lambda: publish(machine)) == before
