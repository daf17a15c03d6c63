"""Counts the backlog of consumer groups, for metrics.

Messages in flight, redeliveries and dead letters follow from the changes of records. The number of
unread messages follows from a group's cursor in each topic: it is recounted only for the pairs of
group and topic that have changed, and for a bounded number of them at a time.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass, field
from functools import lru_cache
from heapq import nlargest
from itertools import islice, repeat
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.api.totals.tally import Named, NamedTally
from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import progress, records
from coordinator.domains.topics.consumers.connected import directory_of
from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
from coordinator.domains.topics.patterns import Patterns
from coordinator.state.keyspace.ordered import OrderedKeys
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.reading import View
    from coordinator.metrics import Metrics, Sample
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

PAIRS_PER_CALL: Final = 100
"""Most pairs of group and topic that one call recounts."""
FILTERED_PAIR_COST: Final = 10
"""A pair whose group has a header filter costs as much as this many others."""

CHANGED_MAX: Final = 100_000
"""Most changes that are queued between scrapes; above that, everything is recounted."""

Place = tuple[str, str, str]
"""Namespace, group and topic; an empty name stands for all of them."""

_STAMP_BYTES: Final = 8
_SEQUENCE_BYTES: Final = len(systemkey.pack(0))
_decode_list = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


@dataclass(slots=True)
class _Group:
    """A group, and the topics that have messages for it.

    Attributes:
        unread: Messages that it has not taken.
        topics: For each topic, its unread messages and its key in the index of oldest messages.
        missed: For each topic, the losses that no take has counted yet.
        counted_early: How many losses the metric has, and the group's record lacks.
    """

    record: ConsumerGroupRecord
    unread: int = 0
    counted_early: int = 0
    topics: dict[str, tuple[int, bytes]] = field(default_factory=dict)
    missed: dict[str, int] = field(default_factory=dict)


class ConsumerTally(NamedTally):
    """Counts the messages of consumer groups by state.

    Attributes:
        lost: How many messages groups have lost since counting began, by reason.
        changed: The places that are to be recounted, in order.
    """

    domain = records.DOMAIN
    kinds = ("group", "batch")
    followed = ("topic", "message", "cursor")
    unit = "messages not taken"

    def __init__(self) -> None:
        self.lost = {"missed": 0, "dropped": 0}
        self.clear()

    def clear(self) -> None:
        """Reset the counts."""
        self._under_way = self._waiting = self._dead = self._unread = 0
        self._groups: dict[tuple[str, str], _Group] = {}
        self._patterns: dict[str, Patterns[str]] = {}
        """For each namespace, the names of its groups by pattern."""
        self._oldest = OrderedKeys()
        """A key for each group and topic, sorted by the time of the oldest unread message."""
        self.changed: OrderedDict[Place, None] = OrderedDict()
        self._steps: Iterator[None] | None = None
        self._view: View

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metrics of consumer groups."""
        directory_of(node)  # Other members may ask before any client of this one does.
        metrics.gauge("coordinator_consumer_groups", "Consumer groups.", lambda: len(self._groups))
        metrics.gauge(
            "coordinator_consumer_messages",
            "Consumer group messages by state: unread, under_way (in flight), waiting (for "
            "redelivery or an earlier message) or dead.",
            self.by_state,
            ("state",),
        )
        metrics.counter(
            "coordinator_consumer_messages_lost_total",
            "Messages lost by consumer groups: missed (removed before handling) or dropped (dead "
            "letter limit reached).",
            lambda: [((("reason", reason),), count) for reason, count in self.lost.items()],
            ("reason",),
        )
        metrics.gauge(
            "coordinator_consumer_oldest_seconds",
            "Age of the oldest message that a consumer group has not taken.",
            lambda: self._oldest_seconds(node),
        )

    def by_state(self) -> list[Sample]:
        """Return the number of messages in each state."""
        return [
            ((("state", "unread"),), self._unread),
            ((("state", "under_way"),), self._under_way),
            ((("state", "waiting"),), self._waiting),
            ((("state", "dead"),), self._dead),
        ]

    @property
    def oldest_ms(self) -> int:
        """When the oldest unread message of any group was published; 0 if there is none."""
        stamped = next(iter(self._oldest), b"")
        return int.from_bytes(stamped[:_STAMP_BYTES], "big")

    def _oldest_seconds(self, node: Node) -> float:
        now_ms = max(node.machine.clock_ms, node.replica.wall_ms)
        return max(0, now_ms - (self.oldest_ms or now_ms)) / 1000

    def largest(self, count: int) -> list[Named]:
        """Return the groups with the most unread messages."""
        behind = ((key, group.unread) for key, group in self._groups.items() if group.unread)
        return [(*key, unread) for key, unread in nlargest(count, behind, key=lambda item: item[1])]

    # ------------------------------------------------------------- changes

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a change of a group or batch; queue a recount for any other change."""
        if kind == "batch":
            self._under_way += _length(after) - _length(before)
        elif kind == "group":
            self._change_group(before, after)
        elif self._groups and (record := after or before) is not None:
            if kind == "message":
                place = _topic_of(record.key[:-_SEQUENCE_BYTES])
            else:
                namespace, _, _, name, *rest = map(str, systemkey.unpack(record.key))
                place = (namespace, name, rest[-1]) if rest else (namespace, "", name)
            self.changed[place] = None
            if len(self.changed) > CHANGED_MAX + len(self._groups):
                self._recount_all()

    def _change_group(self, before: KeyValue | None, after: KeyValue | None) -> None:
        stored = after or before
        assert stored is not None
        namespace, _, _, name = map(str, systemkey.unpack(stored.key))
        old = None if before is None else records.decode_group(before.value)
        new = None if after is None else records.decode_group(after.value)
        for record, sign in ((old, -1), (new, 1)):
            if record is not None:
                self._waiting += sign * record.waiting
                self._dead += sign * record.dead
        if old is not None and new is not None:
            # A restore can take a group's counts back.
            group, missed = self._groups[namespace, name], max(0, new.missed - old.missed)
            self.lost["missed"] += max(0, missed - group.counted_early)
            group.counted_early = max(0, group.counted_early - missed)
            self.lost["dropped"] += max(0, new.dropped - old.dropped)
            if _selection(old) == _selection(new):
                return
        if old is not None:
            self._remove_group(namespace, name)
        if new is not None:
            self._add_group(namespace, name, new)

    def _recount_all(self) -> None:
        """Drop the queued changes and the unread counts, and queue every group for a recount."""
        self.changed.clear()
        for (namespace, name), group in list(self._groups.items()):
            self._remove_group(namespace, name)
            self._add_group(namespace, name, group.record)

    def _add_group(self, namespace: str, name: str, record: ConsumerGroupRecord) -> None:
        self._groups[namespace, name] = _Group(record)
        for pattern in records.active_patterns(record):
            self._patterns.setdefault(namespace, Patterns()).add(pattern, name)
        self.changed[namespace, name, ""] = None

    def _remove_group(self, namespace: str, name: str) -> None:
        group = self._groups.pop((namespace, name))
        for topic in list(group.topics):
            self._set_unread(group, topic, 0, b"")
        for pattern in records.active_patterns(group.record):
            self._patterns[namespace].remove(pattern, name)
        if namespace in self._patterns and self._patterns[namespace].is_empty:
            del self._patterns[namespace]

    # ------------------------------------------------------------- recounts

    def refine(self, view: View) -> bool:
        """Recount some of the changed pairs; return whether none are left."""
        self._view = view
        if self._steps is None:
            self._steps = self._recount_changed()
        if len(list(islice(self._steps, PAIRS_PER_CALL))) == PAIRS_PER_CALL:
            return False
        self._steps = None
        return True

    def _recount_changed(self) -> Iterator[None]:
        """Recount the changed places, oldest first; yield once per unit of work."""
        while self.changed:
            (namespace, name, topic), _ = self.changed.popitem(last=False)
            if not topic:
                yield from self._recount_group(namespace, name)
            elif name:
                yield from self._recount_steps(namespace, name, topic)
            else:
                yield
                for name in self._patterns.get(namespace, Patterns[str]()).match(topic):
                    yield from self._recount_steps(namespace, name, topic)

    def _recount_group(self, namespace: str, name: str) -> Iterator[None]:
        """Recount all topics of a group that is new or has changed."""
        group = self._groups.get((namespace, name))
        for pattern in [] if group is None else records.active_patterns(group.record):
            if topics.is_wildcard(pattern):
                yield from self._recount_pattern(namespace, name, pattern)
            else:
                yield from self._recount_steps(namespace, name, pattern)

    def _recount_pattern(self, namespace: str, name: str, pattern: str) -> Iterator[None]:
        """Recount the topics of one of a group's patterns."""
        after, has_more = "", True
        while has_more and (namespace, name) in self._groups:
            chunk = next(self._view.chunks(*topics.topics(namespace, pattern, after)), [])
            has_more = bool(chunk)
            yield
            for stored in chunk:
                after = topic = topics.topic_of(stored.key)
                if topics.matches(pattern, topic):
                    yield from self._recount_steps(namespace, name, topic)

    def _recount_steps(self, namespace: str, name: str, topic: str) -> Iterator[None]:
        """Recount one pair, and yield once per unit of its cost."""
        self._recount(namespace, name, topic)
        group = self._groups.get((namespace, name))
        has_filter = group is not None and group.record.headers
        yield from repeat(None, FILTERED_PAIR_COST if has_filter else 1)

    def _recount(self, namespace: str, name: str, topic: str) -> None:
        """Count the messages of a topic that a group has not taken."""
        group = self._groups.get((namespace, name))
        if group is None:
            return
        view, record = self._view, group.record
        unread, stamp = 0, b""
        is_read = any(topics.matches(each, topic) for each in records.active_patterns(record))
        if is_read and (found := progress.first_unread(view, namespace, name, record, topic)):
            oldest, unread = found
            since_ms = topics.decode_head(oldest.value).timestamp_ms
            place = systemkey.pack(namespace, name, topic)
            stamp = since_ms.to_bytes(_STAMP_BYTES, "big") + place
        self._set_unread(group, topic, unread, stamp)
        before = group.missed.pop(topic, 0)
        if unread and (missed := records.uncounted_missed(view, namespace, name, record, topic)):
            group.missed[topic] = missed
            group.counted_early += max(0, missed - before)
            self.lost["missed"] += max(0, missed - before)

    def _set_unread(self, group: _Group, topic: str, unread: int, stamp: bytes) -> None:
        """Store a group's unread count for a topic, and its key in the index of oldest messages."""
        before, old_stamp = group.topics.pop(topic, (0, b""))
        group.unread += unread - before
        self._unread += unread - before
        if old_stamp and old_stamp != stamp:
            self._oldest.remove(old_stamp)
        if unread:
            group.topics[topic] = unread, stamp
            if old_stamp != stamp:
                self._oldest.insert(stamp)


def _selection(group: ConsumerGroupRecord) -> tuple[list[str], dict[str, str], int]:
    """Return what selects a group's messages; the last part changes when it is rewound."""
    return records.active_patterns(group), group.headers, group.created_revision


def _length(batch: KeyValue | None) -> int:
    return 0 if batch is None else len(_decode_list(batch.value))


@lru_cache(maxsize=4096)
def _topic_of(messages: bytes) -> Place:
    """Return the place of a topic, given the prefix of the keys of its messages."""
    namespace, _, _, topic = map(str, systemkey.unpack(messages))
    return namespace, "", topic
