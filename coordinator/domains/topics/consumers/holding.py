"""Consumer groups that hold retention: a topic keeps the messages they have yet to handle. Pure.

One record per namespace lists these groups. It is read only when messages are about to be deleted,
so topics without such groups cost nothing more.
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
    from collections.abc import Sequence

    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord
    from coordinator.state.domain import DomainTxn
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


def _patterns(txn: DomainTxn, namespace: str) -> dict[str, str]:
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

    Args:
        txn: The entry.
        namespace: The namespace of the group and the topic.
        name: Name of the group.
        topic: Name of the topic.
        first: The first sequence that may be deleted.
    """

    def __init__(self, txn: DomainTxn, namespace: str, name: str, topic: str, first: int) -> None:
        group = records.group_record(txn, namespace, name)
        assert group is not None, "a group that is removed holds nothing"
        self.name = name
        self._group = group
        created = group.created_revision
        self._next, _ = records.read_cursor(
            txn, records.key("cursor", namespace, name, created, topic)
        )
        """The first sequence that the group has not taken; 0 if it has not started on the topic."""
        _, end = records.all_of("held", namespace, name, created, topic)
        start = records.key("held", namespace, name, created, topic, first)
        unsettled = txn.scan(start, end, limit=1)
        self._unsettled = topics.sequence_of(unsettled[0].key) if unsettled else 0
        """The first sequence that was taken and is not settled; 0 if there is none."""

    def holds(self, message: KeyValue) -> bool:
        """Return whether the group holds a message, given that it holds no earlier one."""
        sequence = topics.sequence_of(message.key)
        if sequence == self._unsettled:
            return True
        if self._next:
            is_new = sequence >= self._next
        else:
            is_new = records.is_after_start(self._group, message)
        return is_new and is_selected(message, self._group.headers)


def holding_groups(
    txn: DomainTxn, namespace: str, topic: str, first: int
) -> Sequence[HoldingGroup]:
    """Return the groups that hold retention of a topic, for sequences from ``first`` on."""
    patterns = _patterns(txn, namespace)
    if not patterns:
        return ()
    return [HoldingGroup(txn, namespace, name, topic, first) for name in _matching(patterns, topic)]


def _matching(patterns: dict[str, str], topic: str) -> list[str]:
    """Return the names of the groups that read a topic, given `_patterns`."""
    return [
        name
        for name, of_group in patterns.items()
        if any(topics.matches(pattern, topic) for pattern in of_group.split())
    ]


def check_unheld(groups: Sequence[HoldingGroup], topic: str, message: KeyValue) -> None:
    """Check that a message may be deleted to make room for a new one.

    Raises:
        TopicFull: A group has yet to handle it.
    """
    for group in groups:
        if group.holds(message):
            sequence = topics.sequence_of(message.key)
            raise TopicFull(
                f"topic {topic!r} is full: consumer group {group.name!r} holds its messages from "
                f"{sequence} on, until it has handled them",
                topic=topic,
                group=group.name,
                sequence=sequence,
            )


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
