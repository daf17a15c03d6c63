"""Counts topics, and the messages that are published."""

from __future__ import annotations

from heapq import nlargest
from typing import TYPE_CHECKING

from coordinator.api.totals.grants import name_of
from coordinator.api.totals.tally import Named, NamedTally
from coordinator.domains.topics import model
from coordinator.domains.topics.quotas.findings import shortest_histories
from coordinator.domains.topics.signals.exchange import exchange_of
from coordinator.domains.topics.subscriptions import feeds
from coordinator.metrics import by_label
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.metrics import Metrics, Sample
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

_SEQUENCE_BYTES = len(systemkey.pack(0))


class TopicTally(NamedTally):
    """Counts topics and messages.

    Attributes:
        topics: How many topics there are.
        published: How many messages have been published.
        removed_by_quota: How many a quota has deleted before their age.
    """

    domain = model.DOMAIN
    kinds = ("topic",)
    followed = ("message",)
    unit = "messages"

    def __init__(self) -> None:
        self.topics = 0
        self.published = self.removed_by_quota = 0
        self._by_topic: dict[bytes, int] = {}
        """The messages published in each topic, by the prefix of their keys."""

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metrics of topics, and of this member's subscriptions."""
        metrics.gauge("coordinator_topics", "Topics.", lambda: self.topics)
        metrics.counter(
            "coordinator_messages_published_total",
            "Messages published.",
            lambda: self.published,
        )
        metrics.counter(
            "coordinator_messages_removed_by_quota_total",
            "Messages that a quota has deleted before their maximum age.",
            lambda: self.removed_by_quota,
        )
        histories = shortest_histories(node)
        metrics.gauge(
            "coordinator_topic_shortest_history_seconds",
            "Shortest history among the topics that a quota has shortened in the last 15 minutes; "
            "0 if there is none.",
            lambda: min((ms for _, ms in histories.topics(node.replica.wall_ms)), default=0) / 1000,
        )
        metrics.gauge(
            "coordinator_subscriptions",
            "Subscriptions on this member, by state: live or behind.",
            lambda: _subscriptions(node),
            ("state",),
        )
        metrics.gauge(
            "coordinator_subscription_lag_seconds",
            "Current lag of the subscription that is furthest behind.",
            lambda: _lag_seconds(node),
        )
        exchange_of(node).register(metrics)

    def clear(self) -> None:
        """Reset the count of topics."""
        self.topics = 0

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a topic that was created or deleted, or a message that was published."""
        if kind == "topic":
            self.topics += _exists(after) - _exists(before)
            if before is not None and after is not None:
                old, new = model.decode_topic(before.value), model.decode_topic(after.value)
                self.removed_by_quota += max(0, new.removed_by_quota - old.removed_by_quota)
            if after is None and before is not None:
                namespace, _, _, name = map(str, systemkey.unpack(before.key))
                self._by_topic.pop(model.messages(namespace, name)[0], None)
        elif after is not None:
            self.published += 1
            topic = after.key[:-_SEQUENCE_BYTES]
            self._by_topic[topic] = self._by_topic.get(topic, 0) + 1

    def largest(self, count: int) -> list[Named]:
        """Return the topics with the most messages published since counting began."""
        most = nlargest(count, self._by_topic.items(), key=lambda item: item[1])
        return [(*name_of(topic), number) for topic, number in most]


def _subscriptions(node: Node) -> list[Sample]:
    fanouts = [feed.fanout for feed in feeds(node).values()]
    behind = sum(len(fanout.behind) for fanout in fanouts)
    live = sum(len(fanout.subscriptions) for fanout in fanouts) - behind
    return by_label("state", {"live": live, "behind": behind})


def _lag_seconds(node: Node) -> float:
    now_ms = node.replica.wall_ms
    since = (next(iter(feed.fanout.behind.values()), now_ms) for feed in feeds(node).values())
    return max(0, now_ms - min(since, default=now_ms)) / 1000


def _exists(record: KeyValue | None) -> bool:
    return record is not None and not model.decode_topic(record.value).is_deleted
