"""A state machine with topics under a quota, and a leader that a test can hold back."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers.holding import SlowGroup
from coordinator.domains.topics.quotas import policy
from coordinator.domains.topics.quotas.admission import Activity, Forwarding
from coordinator.domains.topics.quotas.commands import SlowestGroupSet
from coordinator.state.quotas.kinds import CLUSTER
from coordinator.wire import features
from coordinator_sdk.errors import NoSpace, TopicFull
from coordinator_sdk.protocol.consumers import MessageComplete, MessageTake
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicInfo, TopicPublish
from tests.domains.topics.billing import NS, Billing

TOPIC = "orders.a"
QUOTA = 400_000
OBJECTS = 340
"""About how many messages of 1,000 bytes the quota has room for."""
QUOTAS = ["namespace", "objects", "cluster"]


def _fail(error: Exception, key: bytes) -> None:
    raise error


class Shop(Billing):
    """Adds shorthands for filling topics.

    Attributes:
        is_leader_prompt: Whether the leader task runs whenever the usage has changed a little.
    """

    def __init__(self) -> None:
        self.is_leader_prompt = True
        self._forwardings: set[Forwarding] = set()
        self._surveyed_share = 0.0
        super().__init__()

    def set_quota(self, kind: str, size: int = QUOTA) -> None:
        """Set one of `QUOTAS`."""
        if kind == "cluster":
            self.state.quota_bytes = size
        else:
            limits = (size, None) if kind == "namespace" else (None, size * OBJECTS // QUOTA)
            self.apply(QuotaPut(NS, "", *limits))
            self.apply(QuotaPut(NS, "shop/"))

    def apply(self, command: Any) -> Any:
        try:
            return super().apply(command)
        finally:
            kinds = {type(note) for note in self.state.notes}
            has_changed = Activity in kinds and abs(self.used_share - self._surveyed_share) > 1 / 64
            if self.is_leader_prompt and (has_changed or kinds & {SlowGroup, Forwarding}):
                self.lead()

    def lead(self) -> None:
        """Run the leader task."""
        for _ in self.leading():
            pass

    def leading(self) -> Iterator[None]:
        """Run the leader task in steps."""
        notes, self.state.notes = self.state.notes, {}
        if self.format < features.SHARED_QUOTAS:
            return
        self._forwardings.update(note for note in notes if type(note) is Forwarding)
        for note in notes:
            if type(note) is SlowGroup:
                super().apply(SlowestGroupSet(note.namespace, note.topic, note.group))
        for scope in (NS, CLUSTER):
            for command in policy.run(self, self.state, scope, self._forwardings, _fail):
                yield
                if command is not None:
                    super().apply(command)
        self._surveyed_share = self.used_share

    @property
    def used_share(self) -> float:
        """How full the fullest limit is."""
        gauges = [*self.state.gauges(NS), *self.state.gauges(CLUSTER)]
        return max(gauge.used / gauge.limit for gauge in gauges)

    def limit(self, messages: int) -> None:
        self.apply(TopicCreate(NS, TOPIC, Retention(max_messages=messages)))

    def fill(self, count: int, topic: str = TOPIC, size: int = 1000) -> int:
        """Publish up to some number of messages, and return how many were accepted.

        ``{}`` in the topic's name stands for the message's number.
        """
        for accepted in range(count):
            try:
                self.publish(topic.format(accepted), size)
            except (NoSpace, TopicFull):
                return accepted
        return count

    def put_keys(self, count: int) -> None:
        """Put keys of the size of a message, as far as they fit."""
        with suppress(NoSpace):
            for number in range(count):
                self.apply(Put(b"shop/%d" % number, bytes(1060)))

    def forward(self, group: str, topic: str, size: int = 1000) -> bool:
        """Acknowledge a group's next message with a publish; False if it has none."""
        token = self.apply(MessageTake(NS, group, 1, 1, begin=1)).token
        if token:
            publishes = [TopicPublish(NS, topic, bytes(size))]
            self.apply(MessageComplete(NS, group, 1, token, 0, publishes=publishes))
        return bool(token)

    def info(self, topic: str = TOPIC, namespace: str = NS) -> TopicInfo:
        record = model.read_topic(self, namespace, topic)
        assert record is not None
        return model.topic_view(self, namespace, topic, record)

    def kept(self, topic: str = TOPIC) -> int:
        return self.info(topic).messages
