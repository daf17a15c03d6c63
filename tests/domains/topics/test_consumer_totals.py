"""Consumer group totals match the groups' listings, at a cost proportional to the changes."""

from __future__ import annotations

import random
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import records, totals
from coordinator.domains.topics.consumers.totals import PAIRS_PER_CALL, ConsumerTally
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupList,
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    DeadLetterDrop,
    DeadLetterReplay,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicDelete, TopicPublish
from tests.domains.fake_txn import FakeMachine, whole

NS = "default"
STATES = ("unread", "under_way", "waiting", "dead")


class Counted(FakeMachine):
    """A machine whose changes a tally follows."""

    def __init__(self) -> None:
        super().__init__(DOMAIN, sessions=2)
        self.tally = ConsumerTally()
        self.watchers.append(self._follow)

    def _follow(self, revision: int, events: list[Any]) -> None:
        kinds = (*self.tally.kinds, *self.tally.followed)
        for event in events:
            domain, kind = event.kv.key.split(b"\0", 3)[1:3]
            if domain[1:] == b"topics" and kind[1:].decode() in kinds:
                after = event.kv if event.kv.version else None
                self.tally.change(kind[1:].decode(), event.prev_kv, after)

    def counted(self) -> dict[str, int]:
        """Give what the tally has counted, once it has looked at everything."""
        while not self.tally.refine(self):
            pass
        return {labels[0][1]: int(number) for labels, number in self.tally.by_state()}

    def shown(self) -> tuple[dict[str, int], int]:
        """Give the same as the pages of the groups show it, and when the oldest message came."""
        counts, times = dict.fromkeys(STATES, 0), []
        for group in whole(records.group_list(self, ConsumerGroupList(NS))):
            counts["under_way"] += group.under_way
            counts["waiting"] += group.waiting
            counts["dead"] += group.dead
            record = records.group_record(self, NS, group.name)
            assert record is not None
            for place in whole(records.position_list(self, NS, group.name, record, "")):
                counts["unread"] += place.behind
                first = topics.decode_topic(self.live[topics.topic_key(NS, place.topic)].value)
                start = max(place.next_sequence, first.first_sequence)
                if place.behind:
                    oldest = topics.first_message(self, NS, place.topic, start)
                    assert oldest is not None
                    times.append(topics.decode_head(oldest.value).timestamp_ms)
        return counts, min(times, default=0)


def change(draw: random.Random, batches: list[tuple[str, int, int]]) -> Any:
    """Choose what somebody does next, with names that others use as well."""
    group, topic = draw.choice("gh"), draw.choice(("a.x", "a.y", "b"))
    batch = draw.choice(batches or [("g", 1, 0)])
    retention = Retention(max_messages=draw.choice((0, 3)))
    return draw.choice(
        [
            *3 * [lambda: TopicPublish(NS, topic, b"x")],
            *3 * [lambda: MessageTake(NS, group, draw.choice((1, 2)), draw.choice((1, 4)))],
            lambda: MessageSettle(NS, *batch, done=[0, 1]),
            lambda: MessageSettle(NS, *batch, back=[GivenBack(0, is_dead=True)]),
            lambda: MessageSettle(NS, *batch, back=[GivenBack(0)]),
            lambda: ConsumerGroupSet(
                NS, group, draw.choice(("a.*", ">", "b")), draw.choice(("earliest", "latest"))
            ),
            lambda: ConsumerGroupRemove(NS, group),
            lambda: DeadLetterReplay(NS, group),
            lambda: DeadLetterDrop(NS, group),
            lambda: TopicCreate(NS, topic, retention),
            lambda: TopicDelete(NS, topic),
        ]
    )()


@pytest.mark.parametrize("seed", range(5))
def test_totals_match_the_group_listings(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """After anything that members and publishers do, a group's counted backlog matches its listing,
    even if there were too many changes to remember."""
    monkeypatch.setattr(totals, "CHANGED_MAX", seed)
    draw, machine, batches = random.Random(seed), Counted(), list[tuple[str, int, int]]()
    most = dict.fromkeys(STATES, 0)
    for step in range(300):
        machine.clock_ms += 1
        command = change(draw, batches) if step % 50 else ConsumerGroupRewind(NS, "g")
        try:
            done = machine.apply(command)
        except CoordinatorError:
            continue  # Much of it can't be had.
        if isinstance(command, MessageTake) and done.token:
            batches = [*batches, (command.name, command.session, done.token)][-4:]
        if step % 5 == 0:
            counts, oldest_ms = machine.shown()
            assert (machine.counted(), machine.tally.oldest_ms) == (counts, oldest_ms)
            most = {state: max(most[state], counts[state]) for state in STATES}
    assert all(most.values()), most


def test_the_groups_furthest_behind_are_named() -> None:
    """Of many groups, those with the largest backlog come first."""
    machine = Counted()
    for number, pattern in enumerate((">", "a", "b")):
        machine.apply(ConsumerGroupSet(NS, f"g{number}", pattern))
    for topic in "aab":
        machine.apply(TopicPublish(NS, topic, b"x"))
    machine.counted()
    assert machine.tally.largest(2) == [(NS, "g0", 3), (NS, "g1", 2)]


@pytest.mark.medium
def test_a_change_recounts_only_the_affected_group() -> None:
    """With thousands of groups, recounting after a change costs as little as with one."""
    machine = Counted()
    recount = machine.tally._recount = Mock(wraps=machine.tally._recount)
    with machine.entry() as txn:
        for number in range(2000):
            txn.perform(TopicPublish(NS, f"t{number}", b"x"))
            txn.perform(ConsumerGroupSet(NS, f"g{number}", f"t{number}"))
    assert not machine.tally.refine(machine)
    assert recount.call_count <= PAIRS_PER_CALL
    assert machine.counted()["unread"] == 2000
    looked = recount.call_count
    machine.apply(TopicPublish(NS, "t500", b"x"))
    assert machine.counted()["unread"] == 2001
    assert recount.call_count - looked == 1


def test_unread_metrics_take_bounded_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """While nobody reads the metrics, few changes are remembered, and none is lost."""
    monkeypatch.setattr(totals, "CHANGED_MAX", 10)
    machine = Counted()
    machine.apply(ConsumerGroupSet(NS, "g", ">"))
    for number in range(50):
        machine.apply(TopicPublish(NS, f"t{number}", b"x"))
        assert len(machine.tally.changed) <= 11
    assert machine.counted()["unread"] == 50


def test_lost_messages_are_counted_beyond_the_life_of_their_group() -> None:
    """A counter that fell with the removal of a group would hide the losses of others."""
    machine = Counted()
    machine.apply(TopicCreate(NS, "orders", Retention(0, 2, 0)))
    machine.apply(ConsumerGroupSet(NS, "billing", "orders", hold=False))
    for _ in range(5):
        machine.apply(TopicPublish(NS, "orders", b"x"))
    token = machine.apply(MessageTake(NS, "billing", 1, 2)).token
    back = [GivenBack(number, "no", is_dead=True) for number in range(2)]
    machine.state.quota_bytes = 1
    machine.apply(MessageSettle(NS, "billing", 1, token, back=back))
    machine.apply(ConsumerGroupRemove(NS, "billing"))
    assert machine.tally.lost == {"missed": 3, "dropped": 1}


@pytest.mark.parametrize("pattern", ["orders", ">"])
def test_missed_messages_are_counted_once_and_without_a_consumer(pattern: str) -> None:
    machine = Counted()
    machine.apply(TopicCreate(NS, "orders", Retention(0, 2, 0)))
    machine.apply(ConsumerGroupSet(NS, "billing", pattern, hold=False))
    publish, take = TopicPublish(NS, "orders", b"x"), MessageTake(NS, "billing", 1, 2)
    for commands, missed in (([publish] * 5, 3), ([publish], 4), ([publish, take], 5)):
        for command in commands:
            machine.apply(command)
        machine.counted()
        (group,) = whole(records.group_list(machine, ConsumerGroupList(NS)))
        assert group.missed == machine.tally.lost["missed"] == missed


def test_the_age_of_the_oldest_unread_message_is_in_seconds() -> None:
    machine = Counted()
    node: Any = SimpleNamespace(
        machine=machine.state, replica=SimpleNamespace(wall_ms=machine.clock_ms + 2500)
    )
    machine.apply(ConsumerGroupSet(NS, "billing", "orders"))
    machine.counted()
    assert machine.tally._oldest_seconds(node) == 0
    machine.apply(TopicPublish(NS, "orders", b""))
    machine.counted()
    assert machine.tally._oldest_seconds(node) == 2.5
