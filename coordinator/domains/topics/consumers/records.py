"""The records, keys and API views of consumer groups. Pure.

===============================================  ===================================================
``(ns, topics, group, name)``                    a group and its settings
``(ns, topics, cursor, name, topic)``            the first message of a topic that nobody has taken
``(ns, topics, batch, name, token)``             what a member has taken, attached to its session
``(ns, topics, again, name, revision, number)``  messages to redeliver
``(ns, topics, later, name, revision, number)``  messages to redeliver after a delay
``(ns, topics, busy, name, value)``              marks a value of the ordering header that an
                                                 unsettled message has
``(ns, topics, parked, name, value, …)``         a message that waits for that value
``(ns, topics, dead, name, revision, number)``   a dead letter, with its content
``(ns, topics, kept, name, topic, sequence)``    the content of a replayed dead letter
``(ns, topics, held, name, topic, sequence)``    marks an unsettled message, if the group
                                                 holds retention
``(ns, topics, holders, "")``                    the groups that hold retention, and their patterns
``(ns, topics, within, name, token)``            key of the timer of a batch; no record
===============================================  ===================================================

A message that a group has not taken costs it nothing: it has one cursor for each topic, and one
record for each batch.

After the name, all keys of a group but the ``group`` key have its ``created_revision``. So the
records of a removed group can be deleted in slices, unseen by a new group of the same name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.selection import first_where, is_since, selected
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupInfo,
    ConsumerGroupList,
    ConsumerPosition,
    DeadLetter,
)
from coordinator_sdk.protocol.topics import EARLIEST, TIME

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.domain import ListableRecords, Records
    from coordinator_sdk.protocol.kv import KeyValue

DOMAIN: Final = topics.DOMAIN
BATCHES_COUNTED: Final = 1000
"""Most batches that are read to count the messages in flight; there may be more."""


class ConsumerGroupRecord(Struct, array_like=True):
    """A consumer group.

    Attributes:
        created_revision: The revision before it was created or rewound; a group that starts with
            ``latest`` gets what was published later.
        waiting: Number of messages that are parked, or wait for redelivery.
        dead: Number of dead letters.
        since_ms: A group that starts with ``time`` gets what was published from then on.
        headers: Its header filter: it gets only messages that have all of these.
        hold: Whether retention keeps the messages that it has yet to handle.
        looked_up_to: The topic after which the next scan for messages continues; empty to start
            with the first one.
        has_left: Whether messages are left in the topics scanned since the first one.
    """

    pattern: str
    start: str
    ack_within_ms: int
    tries: int
    ordered_by: str
    created_ms: int
    created_revision: int
    waiting: int = 0
    dead: int = 0
    looked_up_to: str = ""
    has_left: bool = False
    since_ms: int = 0
    headers: dict[str, str] = {}
    hold: bool = False


class Item(Struct, array_like=True, gc=False):
    """A message that a group has taken and not yet settled.

    Attributes:
        number: Its number in the batch; 0 while nobody has it.
        tries: How often a member has begun to handle it.
        is_begun: Whether its member has begun to handle it.
        order: Its value of the ordering header; empty for none.
        reason: Why it was last given back.
        is_kept: Whether the group has a copy of its content, because it was a dead letter.
        later_ms: The delay that is left after the running timer.
        is_held: Whether a ``held`` record protects it from retention.
    """

    topic: str
    sequence: int
    number: int = 0
    tries: int = 0
    is_begun: bool = False
    order: str = ""
    reason: str = ""
    is_kept: bool = False
    later_ms: int = 0
    is_held: bool = False


class DeadRecord(Struct, array_like=True, gc=False):
    """A dead letter, with a copy of the stored message."""

    item: Item
    died_ms: int
    message: bytes


encode = msgspec.msgpack.Encoder().encode
decode_group = msgspec.msgpack.Decoder(ConsumerGroupRecord).decode
decode_items = msgspec.msgpack.Decoder(list[Item]).decode
decode_cursor = msgspec.msgpack.Decoder(int).decode
decode_dead = msgspec.msgpack.Decoder(DeadRecord).decode


def key(kind: str, namespace: str, name: str, *rest: str | int) -> bytes:
    """Return the key of a record of a group."""
    return systemkey.pack(namespace, DOMAIN, kind, name, *rest)


def all_of(kind: str, namespace: str, name: str, *rest: str | int) -> tuple[bytes, bytes]:
    """Return the range of the records of a kind that a group has."""
    return systemkey.children(namespace, DOMAIN, kind, name, *rest)


def group_record(records: Records, namespace: str, name: str) -> ConsumerGroupRecord | None:
    """Read a group; None if there is none of that name."""
    stored = records.get(key("group", namespace, name))
    return None if stored is None else decode_group(stored.value)


def is_after_start(group: ConsumerGroupRecord, message: KeyValue) -> bool:
    """Return whether a message is at or after a group's start, for a topic without a cursor."""
    return (
        group.start == EARLIEST
        or message.mod_revision > group.created_revision
        or (group.start == TIME and is_since(group.since_ms)(message))
    )


def unread_from(
    records: topics.TopicRecords,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    topic: str,
    kept_from: int,
) -> int:
    """Return a group's next sequence in a topic, even if that message was deleted.

    ``kept_from`` is the topic's first retained sequence.
    """
    stored = records.get(key("cursor", namespace, name, group.created_revision, topic))
    if stored is not None:
        return decode_cursor(stored.value)
    if group.start == EARLIEST:
        return kept_from
    return first_where(
        records, namespace, topic, kept_from, lambda message: is_after_start(group, message)
    )


def position(
    records: topics.TopicRecords,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    topic: str,
    record: topics.TopicRecord,
) -> tuple[int, int]:
    """Return a group's next sequence in a topic, and how many messages are left from there.

    With a header filter, non-matching messages are skipped, and the number is an upper bound.
    """
    kept_from, last = topics.bounds(records, namespace, topic, record)
    first = unread_from(records, namespace, name, group, topic, kept_from)
    if group.headers:
        first = max(first, kept_from)
        wanted, first = selected(records, namespace, topic, first, group.headers, limit=1)
        first = topics.sequence_of(wanted[0].key) if wanted else first
    return first, max(0, record.distance(max(first, kept_from) - 1, last))


def find_message(
    records: Records,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    topic: str,
    sequence: int,
) -> KeyValue | None:
    """Read a message that a group has taken; None if retention has deleted it."""
    stored = records.get(topics.message_key(namespace, topic, sequence))
    if stored is None:
        stored = records.get(key("kept", namespace, name, group.created_revision, topic, sequence))
    return stored


# ---------------------------------------------------------------- views


def group_view(
    records: Records, namespace: str, name: str, group: ConsumerGroupRecord
) -> ConsumerGroupInfo:
    """Return the API's view of a group."""
    under_way, sessions = 0, set()
    batches = all_of("batch", namespace, name, group.created_revision)
    for batch in records.scan(*batches, limit=BATCHES_COUNTED):
        under_way += len(decode_items(batch.value))
        sessions.add(batch.lease)
    return ConsumerGroupInfo(
        namespace=namespace,
        name=name,
        pattern=group.pattern,
        start=group.start,
        ack_within_ms=group.ack_within_ms,
        tries=group.tries,
        ordered_by=group.ordered_by,
        created_ms=group.created_ms,
        under_way=under_way,
        members=len(sessions),
        waiting=group.waiting,
        dead=group.dead,
        since_ms=group.since_ms,
        headers=group.headers,
        hold=group.hold,
    )


def group_list(
    records: ListableRecords, request: ConsumerGroupList
) -> Iterator[list[ConsumerGroupInfo]]:
    """Yield the groups whose names begin with a prefix, by name."""
    namespace, prefix, after = request.namespace, request.prefix, request.page
    groups = systemkey.text_prefix(namespace, DOMAIN, "group", prefix=prefix, after=after)
    for chunk in records.chunks(*groups):
        for stored in chunk:
            name = str(systemkey.unpack(stored.key)[3])
            yield [group_view(records, namespace, name, decode_group(stored.value))]


def position_list(
    records: ListableRecords, namespace: str, name: str, group: ConsumerGroupRecord, after: str
) -> Iterator[list[ConsumerPosition]]:
    """Yield a group's position in each of its topics, by topic."""
    for portion in topics.live_topics(records, namespace, group.pattern, after):
        for topic, record in portion:
            yield [
                ConsumerPosition(topic, *position(records, namespace, name, group, topic, record))
            ]


def letter_id(stored: bytes) -> str:
    """Return the public id of the dead letter with this key."""
    revision, number = systemkey.unpack(stored)[-2:]
    return f"{revision}.{number}"


def parse_letter_id(letter: str) -> tuple[int, int]:
    """Parse the id of a dead letter into the last two parts of its key.

    Raises:
        ValueError: The id is malformed.
    """
    revision, number = map(int, letter.split("."))
    if not (0 <= revision < 1 << 63 and 0 <= number < 1 << 63):
        raise ValueError(letter)
    return revision, number


def dead_list(
    records: ListableRecords, namespace: str, name: str, after: str
) -> Iterator[list[DeadLetter]]:
    """Yield the dead letters of a group, the oldest first."""
    group = group_record(records, namespace, name)
    if group is None:
        return
    start, end = all_of("dead", namespace, name, group.created_revision)
    if after:
        start = (
            key("dead", namespace, name, group.created_revision, *parse_letter_id(after)) + b"\0"
        )
    for chunk in records.chunks(start, end):
        yield [_letter(stored) for stored in chunk]


def _letter(stored: KeyValue) -> DeadLetter:
    dead = decode_dead(stored.value)
    message = topics.decode_message(dead.message)
    return DeadLetter(
        id=letter_id(stored.key),
        topic=dead.item.topic,
        sequence=dead.item.sequence,
        tries=dead.item.tries,
        reason=dead.item.reason,
        died_ms=dead.died_ms,
        published_ms=message.timestamp_ms,
        payload=message.payload,
        headers=message.headers,
    )
