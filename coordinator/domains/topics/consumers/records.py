"""Consumer groups as they lie in the keyspace, and as the API shows them. Pure.

===============================================  ===================================================
``(ns, topics, group, name)``                    a group, and how it works
``(ns, topics, cursor, name, topic)``            the first message of a topic that nobody has taken
``(ns, topics, batch, name, token)``             what a member has taken; it hangs on its session
``(ns, topics, again, name, revision, number)``  messages that come again
``(ns, topics, later, name, revision, number)``  messages that come again after some time
``(ns, topics, busy, name, value)``              that a message with this value of the header by
                                                 which the group is ordered is not settled
``(ns, topics, parked, name, value, …)``         a message that waits for the one before it
``(ns, topics, dead, name, revision, number)``   a dead letter, with what it said
``(ns, topics, kept, name, topic, sequence)``    what a dead letter said that is handled again
``(ns, topics, held, name, topic, sequence)``    that a message is not settled; of a group that
                                                 holds retention
``(ns, topics, holders, "")``                    the groups that hold retention, and their patterns
``(ns, topics, within, name, token)``            key of the timer of a batch; no record
===============================================  ===================================================

A group costs nothing for messages that it has not begun: it has a position in each topic, and a
record for what was taken together.

Behind the name, all keys but that of the group itself have the revision before it was made. What a
removed group leaves behind goes in slices; the next one of its name has nothing to do with it.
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

    from coordinator.replica.domain import ListableRecords, Records
    from coordinator_sdk.protocol.kv import KeyValue

DOMAIN: Final = topics.DOMAIN
BATCHES_COUNTED: Final = 1000
"""So many batches are looked at to tell how much is under way; there may be more."""


class ConsumerGroupRecord(Struct, array_like=True):
    """A consumer group.

    Attributes:
        created_revision: What was published later is new to a group that starts with the latest.
        waiting: Messages that come again, at once or later.
        dead: Dead letters.
        since_ms: What was published from then on is new to a group that starts with a time.
        headers: Those that its messages have.
        hold: Whether retention leaves what it has still to handle.
        looked_up_to: The topic behind which the next look for messages goes on; empty to begin
            again with the first one.
        has_left: Whether messages are left in topics that were looked at since that beginning.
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
    """A message that a group has begun with.

    Attributes:
        number: Its number in the batch; 0 while nobody has it.
        tries: How often a member has begun to handle it.
        is_begun: Whether its member has begun to handle it.
        order: The value of the header by which the group is ordered; empty for none.
        reason: Why it came back last.
        is_kept: Whether the group keeps what it says, because it was a dead letter.
        later_ms: For how long it has still to wait once the timer that runs is over.
        is_held: Whether a record keeps retention from removing it.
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
    """A dead letter: the message itself is there for as long as the group keeps it."""

    item: Item
    died_ms: int
    message: bytes


encode = msgspec.msgpack.Encoder().encode
decode_group = msgspec.msgpack.Decoder(ConsumerGroupRecord).decode
decode_items = msgspec.msgpack.Decoder(list[Item]).decode
decode_cursor = msgspec.msgpack.Decoder(int).decode
decode_dead = msgspec.msgpack.Decoder(DeadRecord).decode


def key(kind: str, namespace: str, name: str, *rest: str | int) -> bytes:
    """Give the key of a record of a group."""
    return systemkey.pack(namespace, DOMAIN, kind, name, *rest)


def all_of(kind: str, namespace: str, name: str, *rest: str | int) -> tuple[bytes, bytes]:
    """Give the range of the records of a kind that a group has."""
    return systemkey.children(namespace, DOMAIN, kind, name, *rest)


def group_record(records: Records, namespace: str, name: str) -> ConsumerGroupRecord | None:
    """Read a group; None if there is none of that name."""
    stored = records.get(key("group", namespace, name))
    return None if stored is None else decode_group(stored.value)


def begins_with(group: ConsumerGroupRecord, message: KeyValue) -> bool:
    """Tell whether a message is new to a group that has not begun with its topic."""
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
    """Give the sequence at which a group goes on with a topic, whether it is there or not.

    ``kept_from`` is the first one that is there.
    """
    stored = records.get(key("cursor", namespace, name, group.created_revision, topic))
    if stored is not None:
        return decode_cursor(stored.value)
    if group.start == EARLIEST:
        return kept_from
    return first_where(
        records, namespace, topic, kept_from, lambda message: begins_with(group, message)
    )


def position(
    records: topics.TopicRecords,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    topic: str,
    record: topics.TopicRecord,
) -> tuple[int, int]:
    """Give the sequence at which a group goes on with a topic, and how many messages are there.

    If it selects messages, that is the next one that it wants, and there are at most so many.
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
    """Give a message that a group has begun with; None if retention has removed it."""
    stored = records.get(topics.message_key(namespace, topic, sequence))
    if stored is None:
        stored = records.get(key("kept", namespace, name, group.created_revision, topic, sequence))
    return stored


# ---------------------------------------------------------------- views


def group_view(
    records: Records, namespace: str, name: str, group: ConsumerGroupRecord
) -> ConsumerGroupInfo:
    """Show a group."""
    under_way, sessions = 0, set()
    batches = all_of("batch", namespace, name, group.created_revision)
    for batch in records.scan(*batches, limit=BATCHES_COUNTED):
        under_way += len(decode_items(batch.value))
        sessions.add(batch.lease)
    return ConsumerGroupInfo(
        namespace,
        name,
        group.pattern,
        group.start,
        group.ack_within_ms,
        group.tries,
        group.ordered_by,
        group.created_ms,
        under_way,
        len(sessions),
        group.waiting,
        group.dead,
        group.since_ms,
        group.headers,
        group.hold,
    )


def group_list(
    records: ListableRecords, request: ConsumerGroupList
) -> Iterator[list[ConsumerGroupInfo]]:
    """Show the groups whose names begin with a prefix, by name."""
    namespace, prefix, after = request.namespace, request.prefix, request.page
    groups = systemkey.text_prefix(namespace, DOMAIN, "group", prefix=prefix, after=after)
    for chunk in records.chunks(*groups):
        for stored in chunk:
            name = str(systemkey.unpack(stored.key)[3])
            yield [group_view(records, namespace, name, decode_group(stored.value))]


def position_list(
    records: ListableRecords, namespace: str, name: str, group: ConsumerGroupRecord, after: str
) -> Iterator[list[ConsumerPosition]]:
    """Show how far a group has come with each topic that it has messages of, by topic."""
    for portion in topics.live_topics(records, namespace, group.pattern, after):
        for topic, record in portion:
            yield [
                ConsumerPosition(topic, *position(records, namespace, name, group, topic, record))
            ]


def letter_id(stored: bytes) -> str:
    """Give the id by which people name a dead letter, of its key."""
    revision, number = systemkey.unpack(stored)[-2:]
    return f"{revision}.{number}"


def parts_of(letter: str) -> tuple[int, int]:
    """Give the end of the key of the dead letter with an id.

    Raises:
        ValueError: This is no id.
    """
    revision, number = map(int, letter.split("."))
    if not (0 <= revision < 1 << 63 and 0 <= number < 1 << 63):
        raise ValueError(letter)
    return revision, number


def dead_list(
    records: ListableRecords, namespace: str, name: str, after: str
) -> Iterator[list[DeadLetter]]:
    """Show the dead letters of a group, the oldest first."""
    group = group_record(records, namespace, name)
    if group is None:
        return
    start, end = all_of("dead", namespace, name, group.created_revision)
    if after:
        start = key("dead", namespace, name, group.created_revision, *parts_of(after)) + b"\0"
    for chunk in records.chunks(start, end):
        yield [_letter(stored) for stored in chunk]


def _letter(stored: KeyValue) -> DeadLetter:
    dead = decode_dead(stored.value)
    message = topics.decode_message(dead.message)
    return DeadLetter(
        letter_id(stored.key),
        dead.item.topic,
        dead.item.sequence,
        dead.item.tries,
        dead.item.reason,
        dead.died_ms,
        message.timestamp_ms,
        message.payload,
        message.headers,
    )
