"""A group's deliveries against a list of what was published, while indexing runs in slices.

The batches are large enough to reach `deferred.WRITES_PER_ENTRY`, which the simulator's are not.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

import pytest

from coordinator.domains.topics import model
from coordinator.domains.topics.commands import DOMAIN, on_return
from coordinator.domains.topics.consumers import backlog, deferred
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    MessageTake,
)
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicDelete
from tests.domains.fake_txn import FakeMachine

NS, GROUP, PATTERN = "default", "billing", "orders.>"
OTHER_GROUPS = 30
WRITES_MAX = deferred.WRITES_PER_ENTRY + 4 * OTHER_GROUPS
"""An entry finishes the message with which it reaches its limit."""
ROUNDS = 2
STEPS_PER_SLICE = 4
Message = tuple[str, int]


class Trial:
    """A state machine, and the messages that one of its groups has yet to get or report as lost."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.headers = {"kind": "x"} if seed % 2 else {}
        self.machine = FakeMachine(DOMAIN, sessions=1)
        self.topics = ["orders.0"]
        self.wanted: list[Message] = []
        """All messages that pass the group's filter, in publish order."""
        self.owed: list[Message] = []
        self.gaps: list[Any] = []
        for number in range(OTHER_GROUPS):
            self.machine.apply(ConsumerGroupSet(NS, f"other-{number}", PATTERN, hold=False))
        self.machine.apply(ConsumerGroupSet(NS, GROUP, PATTERN, headers=self.headers, hold=False))

    @property
    def is_deferring(self) -> bool:
        return backlog.first_deferred(self.machine, NS) is not None

    def is_stored(self, message: Message) -> bool:
        return self.machine.get(model.message_key(NS, *message)) is not None

    def fire(self, kind: str) -> bool:
        """Fire the timers of a kind, and return whether there were any."""
        keys = [key for key in self.machine.timers if systemkey.unpack(key)[2] == kind]
        for key in keys:
            self.machine.run_timer(key)
        return bool(keys)

    def recent_topic(self) -> str:
        return self.chance.choice(self.topics[-self.chance.choice((5, 100)) :])

    def publish(self, count: int = 1, share_of_new_topics: float = 0.2) -> None:
        drafts = []
        for _ in range(count):
            if self.chance.random() < share_of_new_topics:
                self.topics.append(topic := f"orders.{len(self.topics)}")
            else:
                topic = self.recent_topic()
            drafts.append(MessageDraft(topic, b"", {"kind": self.chance.choice("xxy")}))
        results = self.machine.apply(TopicPublishMany(NS, drafts)).messages
        for draft, result in zip(drafts, results, strict=True):
            if self.headers.items() <= draft.headers.items():
                self.wanted.append((draft.topic, result.sequence))
                self.owed.append(self.wanted[-1])

    def take(self) -> bool:
        """Take some messages, and return whether there may be more."""
        limit = self.chance.choice((1, 10, 100))
        taken = self.machine.apply(MessageTake(NS, GROUP, 1, limit, pattern=PATTERN))
        self.gaps += taken.gaps
        for delivery in taken.deliveries:
            position = self.owed.index((delivery.message.topic, delivery.message.sequence))
            assert not any(map(self.is_stored, self.owed[:position])), "a message was overtaken"
            del self.owed[position]
        return bool(taken.deliveries or taken.has_more)

    def delete_topic(self) -> None:
        self.machine.apply(TopicDelete(NS, self.recent_topic()))

    def shorten_retention(self) -> None:
        self.machine.apply(TopicCreate(NS, self.recent_topic(), Retention(0, 1, 0)))

    def add_pattern(self) -> None:
        pattern = self.chance.choice(("orders.*", ">"))
        self.machine.apply(ConsumerGroupSet(NS, GROUP, pattern, joins=True))

    def start_again(self) -> None:
        """Rewind the group, or remove it and create it again."""
        start = self.chance.choice(("earliest", "latest"))
        if self.chance.random() < 0.5:
            self.machine.apply(ConsumerGroupRewind(NS, GROUP, start))
        else:
            self.machine.apply(ConsumerGroupRemove(NS, GROUP))
            self.machine.apply(
                ConsumerGroupSet(NS, GROUP, PATTERN, start=start, headers=self.headers, hold=False)
            )
        # A group has no position in a topic, and so can miss nothing, before the survey reaches it.
        while self.fire("tidy"):
            pass
        self.owed = [*filter(self.is_stored, self.wanted)] if start == "earliest" else []
        self.gaps = []

    def restore(self) -> None:
        """Lose all timers, as a restore does, and let the records restart them."""
        machine = self.machine
        machine.state.timers.records.clear()
        with machine.entry() as txn:
            for stored in machine.scan(*systemkey.children(NS, "topics")):
                if b"cursor" not in stored.key and b"ready" not in stored.key:  # They have none.
                    on_return(txn, stored)

    def disturb(self) -> None:
        steps: list[Callable[[], object]]
        steps = [self.publish, self.take, self.delete_topic, self.shorten_retention] * 3
        self.chance.choice([*steps, self.add_pattern, self.start_again, self.restore])()

    def check_nothing_is_lost(self) -> None:
        while self.take():
            pass
        for topic, sequence in self.owed:
            assert not self.is_stored((topic, sequence)), "a message was not delivered"
            assert any(
                gap.topic == topic and gap.after_sequence < sequence < gap.first_sequence
                for gap in self.gaps
            ), "a removed message was not reported"


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(4))
def test_order_and_accounting_hold_whatever_falls_between_two_slices(seed: int) -> None:
    """Each message is delivered once and in publish order, or removed and reported as a gap."""
    trial = Trial(seed)
    for _ in range(ROUNDS):
        trial.publish(130, share_of_new_topics=0.7)
        assert trial.is_deferring
        while trial.is_deferring:
            for _ in range(STEPS_PER_SLICE):
                trial.disturb()
            if trial.is_deferring:
                assert trial.fire(deferred.KIND)
                assert len(trial.machine.log[trial.machine.published]) < WRITES_MAX
        if trial.chance.random() < 0.5:
            trial.check_nothing_is_lost()
    trial.check_nothing_is_lost()
