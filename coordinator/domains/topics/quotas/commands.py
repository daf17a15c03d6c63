"""The commands in which the leader says what a quota deletes and refuses. Pure."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import holding
from coordinator.domains.topics.consumers import records as groups
from coordinator.domains.topics.quotas import records
from coordinator.state.domain import DomainCommand, DomainTxn, store_record
from coordinator.wire import features

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue


class TopicsCut(Struct, array_like=True, tag="topics.cut"):
    """Delete the oldest handled messages of some topics.

    Attributes:
        cuts: Each topic, the last sequence to delete, and how many messages that is at most.
    """

    namespace: str
    cuts: list[tuple[str, int, int]]


class BacklogsMark(Struct, array_like=True, tag="topics.mark_backlogs"):
    """Mark groups as lagging under the quota of a scope, or remove their marks.

    Attributes:
        marks: Each group, its pattern, and the value of its mark; None removes it.
    """

    namespace: str
    scope: str
    marks: list[tuple[str, str, bytes | None]]


class QuotaSurveyed(Struct, array_like=True, tag="topics.surveyed"):
    """Store the surveyed levels of a scope, which is ``namespace``; none removes the record."""

    namespace: str
    levels: list[int]


class SlowestGroupSet(Struct, array_like=True, tag="topics.slowest_group"):
    """Have a full topic ask this group first, because a refused publish cannot remember it."""

    namespace: str
    topic: str
    group: str


class Shortened(Struct, frozen=True):
    """A note that a quota has deleted the messages of a topic up to one that was published then."""

    namespace: str
    topic: str
    published_ms: int


def apply_cut(txn: DomainTxn, command: TopicsCut) -> None:
    """Delete the named messages, as far as their topics still yield and no group needs them."""
    namespace = command.namespace
    for topic, up_to, count in command.cuts:
        record = model.read_topic(txn, namespace, topic)
        if record is not None and records.yields(txn, namespace, topic, record):
            start, _ = model.messages(namespace, topic, record.first_sequence)
            oldest = txn.scan(start, model.message_key(namespace, topic, up_to + 1), limit=count)
            cut(txn, namespace, topic, record, oldest)


def cut(
    txn: DomainTxn,
    namespace: str,
    topic: str,
    record: model.TopicRecord,
    oldest: list[KeyValue],
    enough_bytes: int = sys.maxsize,
) -> bool:
    """Delete some of a topic's ``oldest`` messages for a quota; return whether any has gone.

    The newest message stays. So does one that a group holds, unless the group keeps a copy so that
    handled messages behind it can go.
    """
    newest = model.last_message(txn, namespace, topic, record.first_sequence)
    oldest = [message for message in oldest if message is not newest]
    if not oldest:
        return False

    def must_stay(group: holding.HoldingGroup, message: KeyValue) -> bool:
        return not group.may_keep(message) and group.blocks(record, message)

    behind, last = [], model.sequence_of(oldest[-1].key)
    for group in holding.groups_behind(txn, namespace, topic, record, last):
        if must_stay(group, oldest[0]):
            return False
        behind.append(group)
    leaving = 0
    for count, message in enumerate(oldest, 1):
        holders = [group for group in behind if group.holds(message)]
        if enough_bytes < 0 or any(must_stay(group, message) for group in holders):
            break
        if not holders:
            leaving, enough_bytes = count, enough_bytes - model.stored_size(message)
    if not leaving:
        return False
    del oldest[leaving:]
    holding.skip_removed(txn, namespace, topic, record, oldest)
    for message in oldest:
        for group in behind:
            group.keep(message)
        txn.delete(message.key)
        record.removed_by_quota += model.sequence_of(message.key) > record.aged
    record.first_sequence = model.sequence_of(oldest[-1].key) + 1
    record.removal = model.removal_up_to(oldest[-1], txn.revision)
    model.write_topic(txn, namespace, topic, record)
    txn.note(Shortened(namespace, topic, record.removal.published_ms))
    return True


def apply_mark(txn: DomainTxn, command: BacklogsMark) -> None:
    """Write or delete marks."""
    for group, pattern, value in command.marks:
        store_record(txn, groups.mark_key(command.namespace, group, pattern, command.scope), value)


def apply_surveyed(txn: DomainTxn, command: QuotaSurveyed) -> None:
    """Write or delete the surveyed levels."""
    value = model.encode(command.levels) if command.levels else None
    store_record(txn, records.levels_key(command.namespace), value)


def apply_slowest_group(txn: DomainTxn, command: SlowestGroupSet) -> None:
    """Store the name of a topic's slowest group."""
    record = model.read_topic(txn, command.namespace, command.topic)
    if record is not None:
        record.slowest_group = command.group
        model.write_topic(txn, command.namespace, command.topic, record)


COMMANDS: Final[dict[type[Any], DomainCommand]] = {
    TopicsCut: DomainCommand(apply_cut, None, since=features.SHARED_QUOTAS),
    BacklogsMark: DomainCommand(apply_mark, None, since=features.SHARED_QUOTAS),
    QuotaSurveyed: DomainCommand(apply_surveyed, None, since=features.SHARED_QUOTAS),
    SlowestGroupSet: DomainCommand(apply_slowest_group, None, since=features.SHARED_QUOTAS),
}
"""Part of the commands of the topics domain."""
