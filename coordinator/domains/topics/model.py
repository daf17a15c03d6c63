"""The records, keys and API views of topics and messages. Pure.

=============================================  ===========================================
``(ns, topics, topic, name)``                  the topic: retention and where it begins
``(ns, topics, message, name, sequence)``      a message, written once
``(ns, topics, floor)``                        the floor: the highest sequence of any
                                               deleted topic whose record is gone
``("", topics, floor, ns)``                    the same for a namespace that was removed
``(ns, topics, survey, "")``                   the progress of `quotas.before_11`
``(ns, topics, age|trim|forget, name)``        keys of timers; no records
=============================================  ===========================================

Invariants:

- Messages below the topic's ``first_sequence`` count as gone, even before a slice has deleted
  them. The others have sequences without a gap, except across a restore: the first message after
  it starts above every sequence that consumers can have seen, and the topic records that jump.
- The next sequence is that of the last message plus one, or ``first_sequence`` if there is
  none. No topic uses a sequence twice: deleting the last message moves ``first_sequence`` past
  it; a deleted topic keeps its record for a while; and when that record is deleted, its last
  sequence raises the floor, above which new topics begin.
- Each message stores the revision of the previous one, and an empty topic that of its last
  message, so a reader can tell whether messages after some revision are gone.
- Each message stores the total bytes of all messages up to and including itself, so the
  retained size is the difference of two records.
- From format 6, the latest removal of messages is recorded, so a reader can tell whether any were
  removed after some revision. A publish records it in its message, and later messages inherit it,
  which saves a write of the topic. Any other removal is recorded in the topic.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from functools import lru_cache

import msgspec
from msgspec import Struct

from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.state.domain import DomainTxn, ListableRecords, Records, store_record
from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicInfo,
    TopicList,
    TopicMessage,
)

DOMAIN = "topics"
HEADER_BYTES = 16
"""The fixed size that a message counts towards the byte limit, beside payload and headers."""
_KEY_AND_HEAD_BYTES = 50
PUBLISH_TRIM_MAX = 4
"""Most messages that one publish deletes; more than one, so that it catches up."""
SLICE_PAUSE_MS = 5
"""Pause between two entries of a deletion that is done in slices."""


class Removal(Struct, array_like=True, frozen=True, gc=False):
    """A removal of a topic's oldest messages.

    Attributes:
        revision: The revision that removed them.
        published_ms: When the newest of them was published, by the cluster's clock.
    """

    revision: int
    published_ms: int


class TopicRecord(Struct, array_like=True):
    """A topic.

    Attributes:
        retention: The limits on the messages that it keeps.
        created_ms: When it was created, by the cluster's clock.
        first_sequence: Messages below are gone.
        last_revision: The revision of the last message, once all messages are gone.
        marks: For the age of messages: the last sequence at each of the latest ticks.
        is_trimming: Whether a timer for the next slice of deletions runs.
        is_deleted: Whether it is deleted, and only kept to remember its last sequence.
        aged: Messages up to this sequence exceed the maximum age, and are deleted once no consumer
            group holds them and they are not the newest.
        jumps: Pairs of consecutive sequences with a gap between them, caused by a restore.
        origin: Its very first sequence; 1 if it was created before format 6.
        removal: The latest removal other than by a publish, from format 6.
        inherited_age_ms: The maximum age that it got from its rule or by default; None if that
            same age was then set explicitly.
        skips_to_origin: Whether a reader below ``origin`` continues there. Such a position is in a
            forgotten topic of the same name, whose trace decides whether there is a gap.
        set_limits: The limits that were set explicitly or by a rule, from format 10.
        released: A sequence up to which no indexed group holds messages, and the revision at which
            that was found; see `consumers.holding`.
        slowest_group: The group that was last found to hold its oldest message, if it has many.
        removed_by_quota: How many messages a quota has deleted before their age, from format 11.
    """

    retention: Retention
    created_ms: int
    first_sequence: int = 1
    last_revision: int = 0
    marks: list[int] = []
    is_trimming: bool = False
    is_deleted: bool = False
    jumps: list[tuple[int, int]] = []
    aged: int = 0
    origin: int = 1
    removal: Removal | None = None
    inherited_age_ms: int | None = Retention().max_age_ms
    skips_to_origin: bool = False
    set_limits: list[str] = []
    released: tuple[int, int] = (0, 0)
    slowest_group: str = ""
    removed_by_quota: int = 0

    @property
    def has_default_retention(self) -> bool:
        """Whether nobody has set a limit, so that the topic yields to the quota."""
        return not self.set_limits and self.retention == Retention()

    @property
    def has_own_age(self) -> bool:
        """Whether its maximum age was set explicitly, which exempts it from idle deletion."""
        return self.retention.max_age_ms != self.inherited_age_ms

    def is_dormant(self, last: int) -> bool:
        """Return whether the age timer has stopped, because the message ``last`` has expired."""
        return self.aged >= last and not self.marks

    def after(self, sequence: int) -> int:
        """Return the sequence that follows another one."""
        if self.skips_to_origin and sequence < self.origin:
            return self.origin
        for last, first in self.jumps:
            if last == sequence:
                return first
        return sequence + 1

    def distance(self, start: int, end: int) -> int:
        """Count the messages after sequence ``start``, up to and including ``end``."""
        count = end - start
        for last, first in self.jumps:
            missing = min(first - 1, end) - max(last, start)
            if missing > 0:
                count -= missing
        return count


class MessageHead(Struct, array_like=True, gc=False):
    """The leading fields of a stored message, which can be decoded without its payload.

    Attributes:
        timestamp_ms: When it was published, by the cluster's clock.
        cumulative: Bytes of all messages up to and including this one.
        bytes_before: ``cumulative`` of the previous message.
        revision_before: Revision of the previous message, 0 for the first one ever.
    """

    timestamp_ms: int
    cumulative: int
    bytes_before: int
    revision_before: int


class MessageRecord(MessageHead):
    """A stored message."""

    payload: bytes
    headers: dict[str, str]


class _Placed(MessageHead):
    """A stored message without its content, but with the fields that follow it from format 6.

    Attributes:
        position: How many other writes of its revision it followed.
        removal: The latest removal by a publish, if one has pushed out messages of the topic.
    """

    payload: msgspec.Raw
    headers: msgspec.Raw
    position: int = 0
    removal: Removal | None = None


encode = msgspec.msgpack.Encoder().encode
encode_topic = record_encoder(TopicRecord, fields=7)
decode_topic = msgspec.msgpack.Decoder(TopicRecord).decode
decode_message = msgspec.msgpack.Decoder(MessageRecord).decode
decode_head = msgspec.msgpack.Decoder(MessageHead).decode
decode_floor = msgspec.msgpack.Decoder(int).decode
_number_at = struct.Struct(">Q").unpack_from
decode_placed = msgspec.msgpack.Decoder(_Placed).decode


# ---------------------------------------------------------------- keys


@lru_cache(maxsize=4096)
def topic_key(namespace: str, topic: str) -> bytes:
    """Return the key of a topic."""
    return systemkey.pack(namespace, DOMAIN, "topic", topic)


@lru_cache(maxsize=4096)
def _messages(namespace: str, topic: str) -> tuple[bytes, bytes]:
    return systemkey.children(namespace, DOMAIN, "message", topic)


def message_key(namespace: str, topic: str, sequence: int) -> bytes:
    """Return the key of a message."""
    return _messages(namespace, topic)[0] + systemkey.number(sequence)


def floor_key(namespace: str) -> bytes:
    """Return the key of the highest sequence that a forgotten topic has used."""
    return systemkey.pack(namespace, DOMAIN, "floor")


def removed_floor_key(namespace: str) -> bytes:
    """Return the key of the floor that a removed namespace has left."""
    return systemkey.pack("", DOMAIN, "floor", namespace)


def key_of(kind: str, namespace: str, name: str, *rest: str | int) -> bytes:
    """Return the key of a record or timer, such as a topic's ``age``, ``trim`` or ``forget``."""
    return systemkey.pack(namespace, DOMAIN, kind, name, *rest)


@lru_cache(maxsize=4096)
def messages(namespace: str, topic: str, first: int = 0) -> tuple[bytes, bytes]:
    """Return the range of a topic's messages from a sequence on."""
    start, end = _messages(namespace, topic)
    return (start + systemkey.number(first) if first else start), end


def every_message(namespace: str) -> tuple[bytes, bytes]:
    """Return the range of all messages of a namespace."""
    return systemkey.children(namespace, DOMAIN, "message")


def topics(namespace: str, pattern: str = ">", after: str = "") -> tuple[bytes, bytes]:
    """Return a key range that contains all topics that match a pattern.

    With ``after``, only the topics whose names sort after it.
    """
    prefix = pattern_prefix(pattern)
    if prefix is not None:
        return systemkey.text_prefix(namespace, DOMAIN, "topic", prefix=prefix, after=after)
    key = topic_key(namespace, pattern)
    return (key + b"\0" if after >= pattern else key), key + b"\0"


def sequence_of(key: bytes) -> int:
    """Return the sequence of the message with this key."""
    sequence: int = _number_at(key, -8)[0]
    return sequence


def place_of(message: KeyValue) -> tuple[int, int]:
    """Return what sorts the messages of all topics in the order of publishing."""
    return message.mod_revision, decode_placed(message.value).position


def encode_message(message: MessageRecord, position: int, removal: Removal | None) -> bytes:
    """Encode a message with those fields of format 6 that it needs; see `_Placed`."""
    if removal is not None:
        return encode((*msgspec.structs.astuple(message), position, removal))
    return encode((*msgspec.structs.astuple(message), position) if position else message)


def removal_up_to(message: KeyValue, revision: int) -> Removal:
    """Describe the removal, at a revision, of a message and all before it."""
    return Removal(revision, decode_head(message.value).timestamp_ms)


def latest_removal(
    records: Records, namespace: str, topic: str, record: TopicRecord
) -> Removal | None:
    """Return the latest removal of a topic's messages; None if there was none in format 6."""
    last = last_message(records, namespace, topic, record.first_sequence)
    by_publish = None if last is None else decode_placed(last.value).removal
    removals = [each for each in (record.removal, by_publish) if each is not None]
    return max(removals, key=lambda each: each.revision, default=None)


def topic_of(key: bytes) -> str:
    """Return the topic that a record of a topic or message belongs to."""
    return str(systemkey.unpack(key)[3])


# ---------------------------------------------------------------- patterns


def is_wildcard(pattern: str) -> bool:
    """Return whether a pattern may match more than the topic of the same name."""
    return "*" in pattern or ">" in pattern


@lru_cache(maxsize=4096)
def matches(pattern: str, topic: str) -> bool:
    """Return whether a topic matches: ``*`` is one token, ``>`` at the end one or more."""
    wanted, tokens = pattern.split("."), topic.split(".")
    if wanted[-1] == ">":
        wanted.pop()
        if len(tokens) <= len(wanted):
            return False
        tokens = tokens[: len(wanted)]
    return len(wanted) == len(tokens) and all(
        want in ("*", token) for want, token in zip(wanted, tokens, strict=True)
    )


# ---------------------------------------------------------------- views


def write_topic(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Store the record of a topic, if it has changed."""
    store_record(txn, topic_key(namespace, topic), encode_topic(record))


def read_floor(records: Records, namespace: str) -> int:
    """Return the sequence above which the new topics of a namespace begin."""
    floor = records.get(floor_key(namespace)) or records.get(removed_floor_key(namespace))
    return 0 if floor is None else decode_floor(floor.value)


def raise_floor(txn: DomainTxn, key: bytes, used: int) -> None:
    """Raise the floor with this key to a sequence, unless it is as high already."""
    floor = txn.get(key)
    if used > (0 if floor is None else decode_floor(floor.value)):
        txn.put(key, encode(used))


def read_topic(records: Records, namespace: str, topic: str) -> TopicRecord | None:
    """Read the record of a topic, which may be that of a deleted one; None if there is none."""
    stored = records.get(topic_key(namespace, topic))
    return None if stored is None else decode_topic(stored.value)


def find_topic(records: Records, namespace: str, topic: str) -> TopicRecord:
    """Read the record of a topic; raise `NotFound` if it does not exist."""
    record = read_topic(records, namespace, topic)
    if record is None or record.is_deleted:
        raise NotFound(f"topic {topic!r} does not exist", topic=topic)
    return record


def first_message(records: Records, namespace: str, topic: str, first: int) -> KeyValue | None:
    """Return the oldest message from sequence ``first`` on."""
    start, end = messages(namespace, topic, first)
    stored = records.scan(start, end, 1)
    return stored[0] if stored else None


def last_message(records: Records, namespace: str, topic: str, first: int) -> KeyValue | None:
    """Return the newest message, if its sequence is at least ``first``."""
    start, end = messages(namespace, topic, first)
    stored = records.scan(start, end, 1, reverse=True)
    return stored[0] if stored else None


def message_bytes(payload: bytes, headers: dict[str, str]) -> int:
    """Return the size that a message counts towards the byte limit."""
    if not headers:
        return HEADER_BYTES + len(payload)
    size = sum([len(name) + len(value) for name, value in headers.items()])
    return HEADER_BYTES + len(payload) + size


def stored_bytes(size: int, count: int, topic: str) -> int:
    """Estimate what messages count toward a quota, given the sum of their `message_bytes`."""
    return size + count * (OVERHEAD_BYTES + _KEY_AND_HEAD_BYTES + len(topic))


def stored_size(record: KeyValue) -> int:
    """Return what a stored record counts toward a quota."""
    return len(record.key) + len(record.value) + OVERHEAD_BYTES


def message_view(topic: str, record: KeyValue) -> TopicMessage:
    """Return the API's view of a stored message."""
    message = decode_message(record.value)
    return TopicMessage(
        topic,
        sequence_of(record.key),
        record.mod_revision,
        message.timestamp_ms,
        message.payload,
        message.headers,
    )


def bounds(records: Records, namespace: str, topic: str, record: TopicRecord) -> tuple[int, int]:
    """Return the first sequence that can be read and the last one that was published."""
    first = first_message(records, namespace, topic, record.first_sequence)
    if first is None:
        return record.first_sequence, record.first_sequence - 1
    last = last_message(records, namespace, topic, record.first_sequence)
    assert last is not None
    return sequence_of(first.key), sequence_of(last.key)


def topic_view(records: Records, namespace: str, topic: str, record: TopicRecord) -> TopicInfo:
    """Return the API's view of a topic."""
    info = TopicInfo(namespace, topic, record.retention, created_ms=record.created_ms)
    info.removed_by_quota = record.removed_by_quota
    first = first_message(records, namespace, topic, record.first_sequence)
    if first is None:
        info.first_sequence = record.first_sequence
        info.last_sequence = record.first_sequence - 1
        return info
    last = last_message(records, namespace, topic, record.first_sequence)
    assert last is not None
    info.first_sequence, info.last_sequence = sequence_of(first.key), sequence_of(last.key)
    info.messages = record.distance(info.first_sequence, info.last_sequence) + 1
    oldest, newest = decode_head(first.value), decode_head(last.value)
    info.bytes = newest.cumulative - oldest.bytes_before
    info.first_message_ms, info.last_message_ms = oldest.timestamp_ms, newest.timestamp_ms
    return info


def topics_view(records: ListableRecords, request: TopicList) -> Iterator[list[TopicInfo]]:
    """Yield the views of the topics that match a pattern, by name."""
    namespace = request.namespace
    for portion in live_topics(records, namespace, request.pattern, request.page):
        yield [topic_view(records, namespace, topic, record) for topic, record in portion]


def live_topics(
    records: ListableRecords, namespace: str, pattern: str, after: str = ""
) -> Iterator[list[tuple[str, TopicRecord]]]:
    """Yield the topics that match a pattern and are not deleted, by name, in portions."""
    for chunk in records.chunks(*topics(namespace, pattern, after)):
        portion = []
        for stored in chunk:
            topic = topic_of(stored.key)
            if matches(pattern, topic) and not (record := decode_topic(stored.value)).is_deleted:
                portion.append((topic, record))
        yield portion
