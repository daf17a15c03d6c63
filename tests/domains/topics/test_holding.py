"""Consumer groups that select messages, begin with a time, or hold retention."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.topics import model
from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import holding, records
from coordinator.domains.topics.planned.commands import PlannedMessagesPublish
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
from tests.steps import steps_of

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


def test_a_full_topic_takes_nothing_that_would_push_out_held_messages(machine) -> None:
    """The error names the group; each message that is handled makes room for one."""
    make(machine, hold=True)
    publish(machine, 3)
    before = dict(machine.live)
    with pytest.raises(TopicFull) as refused:
        publish(machine)
    assert refused.value.details == {"topic": "orders", "group": GROUP, "sequence": 1}
    assert machine.live == before
    with machine.entry(), pytest.raises(TopicFull):
        machine.perform(TopicPublish(NS, "orders", b""))
    assert machine.live == before, "also as a part of an entry that goes on"
    taken = take(machine, limit=1)
    with pytest.raises(TopicFull):
        publish(machine)
    settle(machine, taken.token, done=[0])
    publish(machine)
    assert kept(machine) == [2, 3, 4]
    with pytest.raises(TopicFull):
        publish(machine)


def test_what_comes_again_is_still_there(machine) -> None:
    """Whether its member was lost, gave it back, or rejected it: a dead letter has its own copy."""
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


def test_a_message_makes_room_for_what_it_publishes(machine) -> None:
    """A handler may answer in the same topic, though that was full."""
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
    until_ms = machine.meta.clock_ms + 1000
    for _ in range(3):
        machine.apply(PlannedMessagesPublish(until_ms))
        until_ms += 60_000
    assert kept(machine) == [1, 2, 3]
    settle(machine, take(machine, limit=1).token, done=[0])
    for _ in range(3):
        machine.apply(PlannedMessagesPublish(until_ms))
        until_ms += 60_000
    assert kept(machine) == [2, 3, 4]


@pytest.mark.parametrize("way", ["remove", "hold", "pattern"])
def test_a_group_that_is_removed_or_changed_lets_go(machine, way: str) -> None:
    """At once: publishers go on."""
    make(machine, hold=True)
    publish(machine, 3)
    take(machine, limit=1)
    if way == "remove":
        machine.apply(ConsumerGroupRemove(NS, GROUP))
    elif way == "hold":
        make(machine, hold=False)
    else:
        machine.apply(ConsumerGroupSet(NS, GROUP, "others", hold=True))
    publish(machine, 2)
    assert kept(machine) == [3, 4, 5]


def test_a_group_can_begin_to_hold_later(machine) -> None:
    """What comes again from then on stays as well."""
    make(machine)
    publish(machine, 3)
    taken = take(machine, limit=1)
    make(machine, hold=True)
    settle(machine, taken.token, back=[GivenBack(0, "again")])
    with pytest.raises(TopicFull):
        publish(machine)


def test_messages_that_are_too_old_stay_until_they_are_handled(machine) -> None:
    """Age refuses no publication; what is old goes soon after the group has handled it."""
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
    tick(machine, "age", 12)
    assert kept(machine) == []
    publish(machine)
    (message,) = machine.scan(*model.messages(NS, "orders"))
    assert model.sequence_of(message.key) == 6
    assert model.decode_head(message.value).revision_before > 0


def test_what_a_group_does_not_want_it_does_not_hold(machine) -> None:
    """It has only messages with its headers, and retention takes the others."""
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


def test_a_group_moves_over_what_it_does_not_want(machine) -> None:
    """A thousand messages cost one entry, and it has the next of its own then."""
    machine.apply(TopicCreate(NS, "orders", Retention(0, 0, 0)))
    make(machine, headers={"region": "eu"})
    publish(machine, FILTER_SCAN_MAX, region="us")
    publish(machine, 3, region="eu")
    nothing = take(machine)
    assert (nothing.token, nothing.has_more) == (0, True)
    assert sequences(take(machine, limit=2)) == [FILTER_SCAN_MAX + 1, FILTER_SCAN_MAX + 2]
    last = take(machine, limit=2)
    assert (sequences(last), last.has_more) == ([FILTER_SCAN_MAX + 3], False)


def test_a_group_lacks_only_what_it_wants(machine) -> None:
    """What others publish in the same topics is nothing that it has left alone."""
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


def test_a_group_can_begin_with_a_time(machine) -> None:
    """Also with one that is to come by a wrong clock: it has all that is published later."""
    times = []
    for _ in range(3):
        machine.meta.clock_ms += 1000
        times.append(machine.meta.clock_ms)
        publish(machine)
    make(machine, start="time", since_ms=times[1])
    machine.apply(ConsumerGroupSet(NS, "later", "orders", "time", since_ms=times[2] + 60_000))
    machine.apply(TopicCreate(NS, "orders", Retention(0, 9, 0)))
    publish(machine)
    assert sequences(take(machine)) == [2, 3, 4]
    taken = machine.apply(MessageTake(NS, "later", 1, 10, ["orders"]))
    assert sequences(taken) == [4]


def test_no_more_groups_hold_than_can_be_looked_at(machine) -> None:
    """The next one is refused; one that lets go makes room."""
    for number in range(holding.HOLDERS_MAX):
        make(machine, f"holder{number}", hold=True)
    with pytest.raises(Exhausted):
        make(machine, hold=True)
    make(machine)
    make(machine, "holder7", hold=False)
    make(machine, hold=True)


def test_holding_costs_publishers_nothing_until_the_topic_is_full(machine) -> None:
    """Nobody looks for groups before a message has to go."""
    machine.apply(TopicCreate(NS, "orders", Retention(0, 1000, 0)))
    publish(machine, 5)
    before = steps_of(lambda: publish(machine))
    make(machine, hold=True)
    assert steps_of(lambda: publish(machine)) == before
