"""Counts what consumer groups have before them.

Changes of records tell what members have, what comes again, and the dead letters. How many messages
a group has not taken follows from its position in each topic: it is worked out for a group and a
topic where something has changed, and for so many of them at each scrape.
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
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
from coordinator.domains.topics.patterns import Patterns
from coordinator.keyspace.ordered import OrderedKeys
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.registry import View
    from coordinator.metrics import Metrics, Sample
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue

PLACES_PER_LOOK: Final = 100
"""Pairs of a group and a topic that are looked at in one go."""
SELECTING_COUNTS: Final = 10
"""For so many of them counts one whose group selects messages by their headers."""

CHANGED_MAX: Final = 100_000
"""So many changes are remembered while nobody asks; with more, everything is looked at anew."""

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
        topics: How many in each topic, with the key by which the oldest is found.
    """

    record: ConsumerGroupRecord
    unread: int = 0
    topics: dict[str, tuple[int, bytes]] = field(default_factory=dict)


class ConsumerTally(NamedTally):
    """Counts the messages of consumer groups, by what has become of them.

    Attributes:
        looked: How many pairs of a group and a topic it has looked at.
        changed: Where something has changed since; in the order in which it is looked at.
    """

    domain = records.DOMAIN
    kinds = ("group", "batch")
    followed = ("topic", "message", "cursor")
    unit = "messages not taken"

    def __init__(self) -> None:
        self.looked = 0
        self.clear()

    def clear(self) -> None:
        """Forget the groups."""
        self._under_way = self._waiting = self._dead = self._unread = 0
        self._groups: dict[tuple[str, str], _Group] = {}
        self._patterns: dict[str, Patterns[str]] = {}
        """For each namespace, the names of its groups by pattern."""
        self._oldest = OrderedKeys()
        """For each group and topic: when the oldest message came that the group has not taken."""
        self.changed: OrderedDict[Place, None] = OrderedDict()
        self._looks: Iterator[None] | None = None
        self._view: View

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metrics of consumer groups."""
        metrics.gauge("coordinator_consumer_groups", "Consumer groups.", lambda: len(self._groups))
        metrics.gauge(
            "coordinator_consumer_messages",
            "Messages of consumer groups: those that a group has not taken, that members have, "
            "that come again, and dead letters.",
            self.by_state,
            ("state",),
        )
        metrics.gauge(
            "coordinator_consumer_oldest_seconds",
            "How old the oldest message is that a consumer group has not taken.",
            lambda: self._oldest_seconds(node),
        )

    def by_state(self) -> list[Sample]:
        """Give how many messages there are of each kind."""
        return [
            ((("state", "unread"),), self._unread),
            ((("state", "under_way"),), self._under_way),
            ((("state", "waiting"),), self._waiting),
            ((("state", "dead"),), self._dead),
        ]

    @property
    def oldest_ms(self) -> int:
        """When the oldest message came that a group has not taken; 0 if there is none."""
        stamped = next(iter(self._oldest), b"")
        return int.from_bytes(stamped[:_STAMP_BYTES], "big")

    def _oldest_seconds(self, node: Node) -> float:
        now_ms = max(node.machine.clock_ms, node.replica.wall_ms)
        return max(0, now_ms - (self.oldest_ms or now_ms)) / 1000

    def largest(self, count: int) -> list[Named]:
        """Give the groups that have most messages before them."""
        behind = ((key, group.unread) for key, group in self._groups.items() if group.unread)
        return [(*key, unread) for key, unread in nlargest(count, behind, key=lambda item: item[1])]

    # ------------------------------------------------------------- changes

    def add(self, kind: str, record: KeyValue) -> None:
        """Count a group, or what a member has taken."""
        self.change(kind, None, record)

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Take in that a group has changed, or something in one of its topics."""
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
                self._begin_anew()

    def _change_group(self, before: KeyValue | None, after: KeyValue | None) -> None:
        old = None if before is None else records.decode_group(before.value)
        new = None if after is None else records.decode_group(after.value)
        for record, sign in ((old, -1), (new, 1)):
            if record is not None:
                self._waiting += sign * record.waiting
                self._dead += sign * record.dead
        if old is not None and new is not None and _wanted(old) == _wanted(new):
            return
        stored = after or before
        assert stored is not None
        namespace, _, _, name = map(str, systemkey.unpack(stored.key))
        if old is not None:
            self._leave(namespace, name)
        if new is not None:
            self._join(namespace, name, new)

    def _begin_anew(self) -> None:
        """Forget what has changed, and what was known of the topics of every group."""
        self.changed.clear()
        for (namespace, name), group in list(self._groups.items()):
            self._leave(namespace, name)
            self._join(namespace, name, group.record)

    def _join(self, namespace: str, name: str, record: ConsumerGroupRecord) -> None:
        self._groups[namespace, name] = _Group(record)
        self._patterns.setdefault(namespace, Patterns()).add(record.pattern, name)
        self.changed[namespace, name, ""] = None

    def _leave(self, namespace: str, name: str) -> None:
        group = self._groups.pop((namespace, name))
        for topic in list(group.topics):
            self._note(group, topic, 0, b"")
        self._patterns[namespace].remove(group.record.pattern, name)

    # ------------------------------------------------------------- looks

    def look(self, view: View) -> bool:
        """Look at some pairs of a group and a topic in which something has changed."""
        self._view = view
        if self._looks is None:
            self._looks = self._look_at_changed()
        if len(list(islice(self._looks, PLACES_PER_LOOK))) == PLACES_PER_LOOK:
            return False
        self._looks = None
        return True

    def _look_at_changed(self) -> Iterator[None]:
        """Look at one pair after the other; what has waited for longest comes first."""
        while self.changed:
            (namespace, name, topic), _ = self.changed.popitem(last=False)
            if not topic:
                yield from self._look_at_topics(namespace, name)
            elif name:
                yield from self._looks_at(namespace, name, topic)
            else:
                yield
                for name in self._patterns.get(namespace, Patterns[str]()).match(topic):
                    yield from self._looks_at(namespace, name, topic)

    def _look_at_topics(self, namespace: str, name: str) -> Iterator[None]:
        """Look at all topics of a group, which is new or has another pattern."""
        group = self._groups.get((namespace, name))
        if group is not None and not topics.is_wildcard(group.record.pattern):
            yield from self._looks_at(namespace, name, group.record.pattern)
            return
        after, has_more = "", True
        while has_more and (group := self._groups.get((namespace, name))) is not None:
            pattern = group.record.pattern
            fitting, after = topics.next_topics(self._view, namespace, pattern, after)
            has_more = bool(after)
            yield
            for topic, _ in fitting:
                yield from self._looks_at(namespace, name, topic)

    def _looks_at(self, namespace: str, name: str, topic: str) -> Iterator[None]:
        """Look at a pair; one for which messages are selected counts for several."""
        self._look_at(namespace, name, topic)
        group = self._groups.get((namespace, name))
        is_selecting = group is not None and group.record.headers
        yield from repeat(None, SELECTING_COUNTS if is_selecting else 1)

    def _look_at(self, namespace: str, name: str, topic: str) -> None:
        """Work out how many messages of a topic a group has not taken."""
        self.looked += 1
        group = self._groups.get((namespace, name))
        if group is None:
            return
        view, record = self._view, group.record
        content = topics.read_topic(view, namespace, topic)
        unread, stamp = 0, b""
        if content is not None and not content.is_deleted and topics.matches(record.pattern, topic):
            first, unread = records.position(view, namespace, name, record, topic, content)
            if unread:
                first = max(first, content.first_sequence)
                oldest = view.get(topics.message_key(namespace, topic, first))
                if oldest is None:  # The sequence leaps over it.
                    oldest = topics.first_message(view, namespace, topic, first)
                assert oldest is not None, "there are messages"
                since_ms = topics.decode_head(oldest.value).timestamp_ms
                place = systemkey.pack(namespace, name, topic)
                stamp = since_ms.to_bytes(_STAMP_BYTES, "big") + place
        self._note(group, topic, unread, stamp)

    def _note(self, group: _Group, topic: str, unread: int, stamp: bytes) -> None:
        """Note how many messages of a topic a group has not taken, and since when."""
        before, old_stamp = group.topics.pop(topic, (0, b""))
        group.unread += unread - before
        self._unread += unread - before
        if old_stamp and old_stamp != stamp:
            self._oldest.remove(old_stamp)
        if unread:
            group.topics[topic] = unread, stamp
            if old_stamp != stamp:
                self._oldest.insert(stamp)


def _wanted(group: ConsumerGroupRecord) -> tuple[str, dict[str, str], int]:
    """Give what decides which messages a group has; the last part differs once it begins anew."""
    return group.pattern, group.headers, group.created_revision


def _length(batch: KeyValue | None) -> int:
    return 0 if batch is None else len(_decode_list(batch.value))


@lru_cache(maxsize=4096)
def _topic_of(messages: bytes) -> Place:
    """Give the place of a topic, of what the keys of its messages begin with."""
    namespace, _, _, topic = map(str, systemkey.unpack(messages))
    return namespace, "", topic
