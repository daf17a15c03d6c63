"""A state machine with one consumer group, for the tests of its commands."""

from __future__ import annotations

from typing import Any

from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import (
    records,
)
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.topics import TopicPublish
from tests.domains.fake_txn import FakeMachine

NS, GROUP = "default", "billing"
Message = tuple[str, int]


class Billing(FakeMachine):
    """A state machine with shorthands for one group."""

    def __init__(self) -> None:
        super().__init__(DOMAIN, sessions=9)

    @property
    def group(self) -> records.ConsumerGroupRecord:
        group = records.group_record(self, NS, GROUP)
        assert group is not None
        return group

    def set(self, pattern: str = "orders.>", **settings: Any) -> None:
        self.apply(ConsumerGroupSet(NS, GROUP, pattern, **settings))

    def publish(self, topic: str = "orders.a", size: int = 0, **headers: str) -> Message:
        return topic, self.apply(TopicPublish(NS, topic, bytes(size), headers)).sequence

    def take(self, session: int = 1, limit: int = 100, **options: Any) -> Any:
        return self.apply(MessageTake(NS, GROUP, session, limit, **{"begin": limit} | options))

    def settle(self, taken: Any, session: int = 1, **fates: Any) -> Any:
        return self.apply(MessageSettle(NS, GROUP, session, taken.token, **fates))

    def drain(self, **options: Any) -> list[Message]:
        """Take and acknowledge all that is available."""
        seen: list[Message] = []
        while (taken := self.take(**options)).token or taken.has_more:
            seen += places(taken)
            if taken.token:
                self.settle(taken, done=[each.number for each in taken.deliveries])
        return seen

    def timers_of(self, kind: str) -> dict[bytes, int]:
        return {key: ms for key, ms in self.timers.items() if systemkey.unpack(key)[2] == kind}

    def fire(self, kind: str) -> None:
        for key in self.timers_of(kind):
            self.run_timer(key)

    def kinds(self) -> list[Any]:
        return [parts[2] for key in self.keys if (parts := systemkey.unpack(key))[1] == "topics"]


def places(taken: Any) -> list[Message]:
    return [(each.message.topic, each.message.sequence) for each in taken.deliveries]
