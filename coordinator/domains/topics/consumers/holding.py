"""Consumer groups that hold retention: a topic keeps the messages they have yet to handle. Pure.

One record per namespace lists these groups. It is read only when messages are about to be deleted,
so topics without such groups cost nothing more.

A work queue keeps copies of its unsettled messages when later ones are removed from the topic. The
copies count toward ``max_messages`` and the quota, and a rewind discards them.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.selection import is_selected
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import Exhausted, TopicFull

if TYPE_CHECKING:
    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
    from coordinator.state.domain import DomainTxn, PlainView
    from coordinator_sdk.protocol.kv import KeyValue

HOLDERS_MAX: Final = 100
"""Most groups of a namespace that may hold retention: all are checked before a deletion."""
WORK_QUEUES_PER_USER_MAX: Final = 100
"""From format 6 on, a group with the name of its only topic counts against this limit of the user
who made it hold instead: a publisher may do that, and must not use up the holds of others."""

_decode_holders = msgspec.msgpack.Decoder(dict[str, str]).decode


@lru_cache(maxsize=256)
def _key(namespace: str) -> bytes:
    return systemkey.pack(namespace, records.DOMAIN, "holders", "")


def is_anything_held(records: topics.TopicRecords, namespace: str) -> bool:
    """Return whether any group holds retention in a namespace."""
    return records.get(_key(namespace)) is not None


def work_queues(view: DomainTxn | PlainView, namespace: str) -> list[str]:
    """Return the holding groups that are named after their only topic; none before format 7."""
    patterns = _patterns(view, namespace) if view.format >= features.WORK_QUEUE_TRIMMING else {}
    return [name for name, of_group in patterns.items() if name == of_group]


def _patterns(txn: topics.TopicRecords, namespace: str) -> dict[str, str]:
    """Return the patterns of each group that holds retention, separated by spaces, by name."""
    stored = txn.get(_key(namespace))
    return {} if stored is None else _decode_holders(stored.value)


def update_index(
    txn: DomainTxn, namespace: str, name: str, group: ConsumerGroupRecord | None
) -> None:
    """Update the list of holding groups after a group has changed; None if it was removed.

    Raises:
        Exhausted: Too many groups hold retention.
    """
    patterns = _patterns(txn, namespace)
    old = patterns.pop(name, None)
    new = " ".join(records.patterns_of(group)) if group is not None and group.hold else None
    if new == old:
        return
    if new is not None:
        assert group is not None
        if txn.format < features.WORK_QUEUES:
            _check_holders(len(patterns))
        elif new != name and old in (None, name):
            _check_holders(sum(other != of_group for other, of_group in patterns.items()))
        elif old is None:
            _check_work_queues(txn, namespace, patterns, group.held_by)
        patterns[name] = new
    if patterns:
        txn.put(_key(namespace), records.encode(dict(sorted(patterns.items()))))
    else:
        txn.delete(_key(namespace))


def _check_holders(others: int) -> None:
    if others >= HOLDERS_MAX:
        raise Exhausted(
            f"hold: at most {HOLDERS_MAX} consumer groups of a namespace hold retention",
            limit="holders",
        )


def _check_work_queues(txn: DomainTxn, namespace: str, patterns: dict[str, str], user: str) -> None:
    names = [name for name, of_group in patterns.items() if name == of_group]
    groups = (records.group_record(txn, namespace, name) for name in names)
    if (
        sum(each is not None and each.held_by == user for each in groups)
        >= WORK_QUEUES_PER_USER_MAX
    ):
        raise Exhausted(
            f"hold: one user may make at most {WORK_QUEUES_PER_USER_MAX} work queues of a "
            "namespace hold retention",
            limit="holders",
        )


class HoldingGroup:
    """The messages of one topic that a group protects from retention.

    Attributes:
        is_queue: Whether it is the topic's work queue, which can `keep` its unsettled messages.
    """

    def __init__(self, txn: DomainTxn, namespace: str, name: str, topic: str) -> None:
        group = records.group_record(txn, namespace, name)
        assert group is not None, "a group that is removed holds nothing"
        self.name = name
        self.is_queue = name == topic and name in work_queues(txn, namespace)
        self._txn, self._group, self._topic = txn, group, topic
        self._place = namespace, name, group.created_revision, topic
        self._next, _ = records.read_cursor(txn, records.key("cursor", *self._place))
        """The first sequence that the group has not taken; 0 if it has not started on the topic."""

    def may_keep(self, message: KeyValue) -> bool:
        """Return whether a message that it holds can leave the topic, because it was taken."""
        return self.is_queue and topics.sequence_of(message.key) < self._next

    def keep(self, message: KeyValue) -> None:
        """Copy a message that is about to leave the topic, if it is unsettled."""
        if self.is_queue and self.holds(message):
            key = records.key("kept", *self._place, topics.sequence_of(message.key))
            self._txn.put(key, message.value)

    def check_room(self, record: topics.TopicRecord, message: KeyValue, new: int) -> None:
        """Check that a message may leave the topic for the one with the sequence ``new``.

        Raises:
            TopicFull: The group has yet to handle it, or fills the topic with unsettled messages.
        """
        txn, sequence = self._txn, topics.sequence_of(message.key)
        is_full = self.holds(message)
        if self.may_keep(message):
            start, end = records.all_of("held", *self._place)
            here = records.key("held", *self._place, sequence)
            taken = record.distance(sequence - 1, self._next - 1)
            is_full = is_full and txn.count(here, end, limit=taken) == taken
            if (limit := record.retention.max_messages) and txn.scan(start, here, limit=1):
                unread = record.distance(self._next - 1, new) - 1
                is_full |= txn.count(start, end, limit=limit) + unread >= limit
        if is_full:
            raise TopicFull(
                f"topic {self._topic!r} is full: consumer group {self.name!r} holds its messages "
                f"from {sequence} on, until it has handled them",
                topic=self._topic,
                group=self.name,
                sequence=sequence,
            )

    def holds(self, message: KeyValue) -> bool:
        """Return whether the group has yet to handle a message."""
        sequence = topics.sequence_of(message.key)
        if self._txn.get(records.key("held", *self._place, sequence)) is not None:
            return True
        return self._is_unread(message) and is_selected(message, self._group.headers)

    def holds_any(self, last: KeyValue, is_indexed: bool) -> bool:
        """Return whether the group may have yet to handle any message of the topic.

        Args:
            last: The topic's last message.
            is_indexed: Whether every message of the namespace has been queued for its groups.
        """
        if self._txn.scan(*records.all_of("held", *self._place), limit=1):
            return True
        if self._group.headers and is_indexed and records.is_surveyed(self._group, self._topic):
            # The cursor stays behind unwanted messages, so only the index can tell.
            _, place = records.read_cursor(self._txn, records.key("cursor", *self._place))
            return place is not None
        return self._is_unread(last)

    def _is_unread(self, message: KeyValue) -> bool:
        if self._next:
            return topics.sequence_of(message.key) >= self._next
        return records.is_after_start(self._group, message)


def holding_groups(txn: DomainTxn, namespace: str, topic: str) -> list[HoldingGroup]:
    """Return the groups that hold retention of a topic."""
    names = _matching(_patterns(txn, namespace), topic)
    return [HoldingGroup(txn, namespace, name, topic) for name in names]


def _matching(patterns: dict[str, str], topic: str) -> list[str]:
    """Return the names of the groups that read a topic, given `_patterns`."""
    return [
        name
        for name, of_group in patterns.items()
        if any(topics.matches(pattern, topic) for pattern in of_group.split())
    ]


def skip_removed(
    txn: DomainTxn, namespace: str, topic: str, record: topics.TopicRecord, removed: list[KeyValue]
) -> None:
    """Move the cursors of holding groups past messages that retention is removing.

    These groups do not want them, which cannot be told once they are gone. Call this before
    ``first_sequence`` of the record changes.
    """
    if txn.format < features.ORDERED_CONSUMERS or not (patterns := _patterns(txn, namespace)):
        return
    sequences = [topics.sequence_of(message.key) for message in removed]
    # The messages of a deleted topic are lost, whether or not a group wants them.
    sequences = [sequence for sequence in sequences if sequence >= record.first_sequence]
    for name in _matching(patterns, topic) if sequences else ():
        group = records.group_record(txn, namespace, name)
        assert group is not None, "a group that is removed holds nothing"
        key = records.key("cursor", namespace, name, group.created_revision, topic)
        cursor, place = records.read_cursor(txn, key)
        # A group that has caught up needs no write; see `backlog`.
        if place is None or cursor > sequences[-1]:
            continue
        has_gap = cursor < sequences[0] and record.distance(cursor - 1, sequences[0] - 1) > 0
        if not has_gap:
            txn.put(key, records.encode_cursor(sequences[-1] + 1, place))
