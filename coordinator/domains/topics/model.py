"""Topics and messages as they lie in the keyspace, and as the API shows them. Pure.

=============================================  ===========================================
``(ns, topics, topic, name)``                  the topic: retention and where it begins
``(ns, topics, message, name, sequence)``      a message, written once
``(ns, topics, floor)``                        the highest sequence of forgotten topics
``(ns, topics, age|trim|forget, name)``        keys of timers; no records
=============================================  ===========================================

Invariants:

- Messages below the topic's ``first_sequence`` count as gone, even while slices that delete
  them are still to come; the others have sequences without a gap, but for those between two
  lives of the cluster: the first message after a restore begins above all that consumers can have
  seen before it, and the topic notes where.
- The next sequence is that of the last message plus one, or ``first_sequence`` if there is
  none. What deletes the last message sets ``first_sequence`` behind it, a deleted topic keeps
  its record for a while, and when that is forgotten its last sequence goes into the floor,
  above which new topics begin: no topic uses a sequence twice.
- Each message tells the revision of the one before it, and a topic without messages that of
  its last one, so that it can be told whether messages after a revision are gone.
- Each message carries the bytes of all messages up to and including itself, so that what is
  retained is a difference of two records.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Protocol

import msgspec
from msgspec import Struct

from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.replica.domain import ListableRecords
from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicInfo,
    TopicList,
    TopicMessage,
    TopicPublish,
)

DOMAIN = "topics"
HEADER_BYTES = 16
"""What a message counts for the limit in bytes beside payload and headers."""
PUBLISH_TRIM_MAX = 4
"""Messages that one publish deletes at most; more than one, so that it catches up."""
SLICE_PAUSE_MS = 5
"""Pause between two entries of a deletion that is done in slices."""


class TopicRecord(Struct, array_like=True):
    """A topic.

    Attributes:
        retention: What it keeps.
        created_ms: When it was created, by the cluster's clock.
        first_sequence: Messages below are gone.
        last_revision: Revision of the last message, if there is none any more.
        marks: For the age of messages: the last sequence at each of the latest ticks.
        is_trimming: Whether a timer for the next slice of deletions runs.
        is_deleted: Whether this is only the memory of where a deleted topic ended.
        aged: Messages up to here are beyond their maximum age, and go once no consumer group holds
            them.
        leaps: Sequences that follow each other although numbers between them are missing, because
            the cluster was restored in between.
    """

    retention: Retention
    created_ms: int
    first_sequence: int = 1
    last_revision: int = 0
    marks: list[int] = []
    is_trimming: bool = False
    is_deleted: bool = False
    leaps: list[tuple[int, int]] = []
    aged: int = 0

    def after(self, sequence: int) -> int:
        """Give the sequence that follows another one."""
        for last, first in self.leaps:
            if last == sequence:
                return first
        return sequence + 1

    def distance(self, start: int, end: int) -> int:
        """Give how many messages there are from one sequence to a later one, without the first."""
        count = end - start
        for last, first in self.leaps:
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


encode = msgspec.msgpack.Encoder().encode
encode_topic = record_encoder(TopicRecord, fields=7)
decode_topic = msgspec.msgpack.Decoder(TopicRecord).decode
decode_message = msgspec.msgpack.Decoder(MessageRecord).decode
decode_head = msgspec.msgpack.Decoder(MessageHead).decode
decode_floor = msgspec.msgpack.Decoder(int).decode


class TopicRecords(Protocol):
    """The system keyspace at one revision."""

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""

    def scan(
        self, start: bytes, end: bytes, limit: int = 1, reverse: bool = False
    ) -> list[KeyValue]:
        """Read the records with start <= key < end."""


# ---------------------------------------------------------------- keys


@lru_cache(maxsize=4096)
def topic_key(namespace: str, topic: str) -> bytes:
    """Give the key of a topic."""
    return systemkey.pack(namespace, DOMAIN, "topic", topic)


@lru_cache(maxsize=4096)
def _messages(namespace: str, topic: str) -> tuple[bytes, bytes]:
    return systemkey.children(namespace, DOMAIN, "message", topic)


def message_key(namespace: str, topic: str, sequence: int) -> bytes:
    """Give the key of a message."""
    return _messages(namespace, topic)[0] + systemkey.pack(sequence)


def floor_key(namespace: str) -> bytes:
    """Give the key of the highest sequence that a forgotten topic has used."""
    return systemkey.pack(namespace, DOMAIN, "floor")


def timer_key(kind: str, namespace: str, topic: str) -> bytes:
    """Give the key of one of a topic's timers: ``age``, ``trim`` or ``forget``."""
    return systemkey.pack(namespace, DOMAIN, kind, topic)


def messages(namespace: str, topic: str, first: int = 0) -> tuple[bytes, bytes]:
    """Give the range of a topic's messages from a sequence on."""
    start, end = _messages(namespace, topic)
    return (start + systemkey.pack(first) if first else start), end


def every_message(namespace: str) -> tuple[bytes, bytes]:
    """Give the range of all messages of a namespace."""
    return systemkey.children(namespace, DOMAIN, "message")


def topics(namespace: str, pattern: str = ">", after: str = "") -> tuple[bytes, bytes]:
    """Give a range of topics that holds all those that match a pattern.

    With ``after``, only those whose names come later than that one.
    """
    prefix = pattern_prefix(pattern)
    if prefix is not None:
        return systemkey.text_prefix(namespace, DOMAIN, "topic", prefix=prefix, after=after)
    key = topic_key(namespace, pattern)
    return (key + b"\0" if after >= pattern else key), key + b"\0"


def sequence_of(key: bytes) -> int:
    """Give the sequence of the message with this key."""
    return int.from_bytes(key[-8:], "big")


def topic_of(key: bytes) -> str:
    """Give the topic that a record of a topic or message belongs to."""
    return str(systemkey.unpack(key)[3])


# ---------------------------------------------------------------- patterns


def is_wildcard(pattern: str) -> bool:
    """Tell whether a pattern may match more than the topic of the same name."""
    return "*" in pattern or ">" in pattern


def matches(pattern: str, topic: str) -> bool:
    """Tell whether a topic matches: ``*`` is one token, ``>`` at the end one or more."""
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


def read_topic(records: TopicRecords, namespace: str, topic: str) -> TopicRecord | None:
    """Read the record of a topic, which may be that of a deleted one; None if there is none."""
    stored = records.get(topic_key(namespace, topic))
    return None if stored is None else decode_topic(stored.value)


def first_message(records: TopicRecords, namespace: str, topic: str, first: int) -> KeyValue | None:
    """Give the oldest message from sequence ``first`` on."""
    stored = records.scan(*messages(namespace, topic, first), limit=1)
    return stored[0] if stored else None


def last_message(records: TopicRecords, namespace: str, topic: str, first: int) -> KeyValue | None:
    """Give the newest message, if its sequence is at least ``first``."""
    stored = records.scan(*messages(namespace, topic, first), limit=1, reverse=True)
    return stored[0] if stored else None


def is_only_appended(request: TopicPublish) -> bool:
    """Tell whether a message asks for nothing but to be the next one of its topic."""
    return not (
        request.id
        or request.guard is not None
        or request.expected_sequence is not None
        or request.delay_ms
        or request.at_ms
    )


def message_bytes(payload: bytes, headers: dict[str, str]) -> int:
    """Give what a message counts for the limit in bytes."""
    if not headers:
        return HEADER_BYTES + len(payload)
    size = sum([len(name) + len(value) for name, value in headers.items()])
    return HEADER_BYTES + len(payload) + size


def message_view(topic: str, record: KeyValue) -> TopicMessage:
    """Show a message."""
    message = decode_message(record.value)
    return TopicMessage(
        topic,
        sequence_of(record.key),
        record.mod_revision,
        message.timestamp_ms,
        message.payload,
        message.headers,
    )


def bounds(
    records: TopicRecords, namespace: str, topic: str, record: TopicRecord
) -> tuple[int, int]:
    """Give the first sequence that can be read and the last one that was published."""
    first = first_message(records, namespace, topic, record.first_sequence)
    if first is None:
        return record.first_sequence, record.first_sequence - 1
    last = last_message(records, namespace, topic, record.first_sequence)
    assert last is not None
    return sequence_of(first.key), sequence_of(last.key)


def topic_view(records: TopicRecords, namespace: str, topic: str, record: TopicRecord) -> TopicInfo:
    """Show a topic."""
    shown = TopicInfo(namespace, topic, record.retention, created_ms=record.created_ms)
    first = first_message(records, namespace, topic, record.first_sequence)
    if first is None:
        shown.first_sequence = record.first_sequence
        shown.last_sequence = record.first_sequence - 1
        return shown
    last = last_message(records, namespace, topic, record.first_sequence)
    assert last is not None
    shown.first_sequence, shown.last_sequence = sequence_of(first.key), sequence_of(last.key)
    shown.messages = record.distance(shown.first_sequence, shown.last_sequence) + 1
    shown.bytes = decode_head(last.value).cumulative - decode_head(first.value).bytes_before
    return shown


def topics_view(records: ListableRecords, request: TopicList) -> Iterator[list[TopicInfo]]:
    """Show the topics that match a pattern, by name."""
    namespace = request.namespace
    for topics_found in live_topics(records, namespace, request.pattern, request.page):
        yield [topic_view(records, namespace, topic, record) for topic, record in topics_found]


def live_topics(
    records: ListableRecords, namespace: str, pattern: str, after: str = ""
) -> Iterator[list[tuple[str, TopicRecord]]]:
    """Give the topics that match a pattern, in the order of their names and in portions."""
    for chunk in records.chunks(*topics(namespace, pattern, after)):
        yield [
            (topic, record) for topic, record in _matching(chunk, pattern) if not record.is_deleted
        ]


def next_topics(
    records: ListableRecords, namespace: str, pattern: str, after: str
) -> tuple[list[tuple[str, TopicRecord]], str]:
    """Give some topics that match a pattern, also deleted ones that are remembered.

    Returns:
        The topics, and the name to go on after; empty if there are no more.
    """
    chunk = next(iter(records.chunks(*topics(namespace, pattern, after))), [])
    return list(_matching(chunk, pattern)), topic_of(chunk[-1].key) if chunk else ""


def _matching(chunk: list[KeyValue], pattern: str) -> Iterator[tuple[str, TopicRecord]]:
    for record in chunk:
        topic = topic_of(record.key)
        if matches(pattern, topic):
            yield topic, decode_topic(record.value)
