"""Selects messages of a topic: from a time on, by their headers, or the last ones. Pure.

Positions are found by binary search, and messages are tested without decoding their payloads.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Raw

from coordinator.domains.topics import model

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from coordinator.state.domain import ListableRecords, Records
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicLast, TopicMessage

FILTER_SCAN_MAX: Final = 1000
"""Most messages that one scan tests against a header filter."""


class _Headers(model.MessageHead):
    """A message whose payload is not decoded."""

    payload: Raw
    headers: dict[str, str]


_decode_headers = msgspec.msgpack.Decoder(_Headers).decode


def is_selected(message: KeyValue, headers: Mapping[str, str]) -> bool:
    """Return whether a stored message has all of these headers."""
    return not headers or headers.items() <= _decode_headers(message.value).headers.items()


def first_where(
    records: Records,
    namespace: str,
    topic: str,
    first: int,
    is_wanted: Callable[[KeyValue], bool],
) -> int:
    """Find the first sequence from ``first`` on whose message passes ``is_wanted``.

    All later messages must pass too. If none does, return the sequence after the last message.
    """
    last = model.last_message(records, namespace, topic, first)
    if last is None:
        return first
    end = model.sequence_of(last.key) + 1
    while first < end:
        middle = (first + end) // 2
        (stored,) = records.scan(*model.messages(namespace, topic, middle), limit=1)
        if is_wanted(stored):
            end = middle
        else:
            first = model.sequence_of(stored.key) + 1
    return first


def is_since(since_ms: int) -> Callable[[KeyValue], bool]:
    """Build a predicate: whether a message was published at or after a time."""
    return lambda stored: model.decode_head(stored.value).timestamp_ms >= since_ms


def has_lost_since(
    records: Records, namespace: str, topic: str, record: model.TopicRecord, since_ms: int
) -> bool:
    """Return whether retention or a quota has removed a message published at or after a time.

    Messages that were deleted with the topic do not count, even if it has been recreated since.
    """
    removal = None if record.is_deleted else model.latest_removal(records, namespace, topic, record)
    if removal is None or removal.published_ms < max(since_ms, record.created_ms):
        return False
    first = model.first_message(records, namespace, topic, record.first_sequence)
    head = None if first is None else model.decode_head(first.value)
    # A topic may be recreated within a millisecond. Its first message then has no bytes before it.
    return head is None or head.bytes_before > 0 or head.timestamp_ms > record.created_ms


def last_up_to(records: Records, namespace: str, topic: str, first: int, revision: int) -> int:
    """Find the sequence of the last message at or before a revision; 0 if there is none."""
    last = model.last_message(records, namespace, topic, first)
    if last is None or last.mod_revision <= revision:
        return 0 if last is None else model.sequence_of(last.key)
    end = first_where(
        records, namespace, topic, first, lambda stored: stored.mod_revision > revision
    )
    start, _ = model.messages(namespace, topic, first)
    older = records.scan(start, model.message_key(namespace, topic, end), limit=1, reverse=True)
    return model.sequence_of(older[0].key) if older else 0


def selected(
    records: Records,
    namespace: str,
    topic: str,
    first: int,
    headers: Mapping[str, str],
    limit: int,
) -> tuple[list[KeyValue], int]:
    """Return the next messages that match a header filter, from a scan of bounded length.

    Returns:
        The messages, and the sequence to continue with.
    """
    wanted: list[KeyValue] = []
    scan_limit = limit if not headers else FILTER_SCAN_MAX
    for stored in records.scan(*model.messages(namespace, topic, first), limit=scan_limit):
        first = model.sequence_of(stored.key) + 1
        if is_selected(stored, headers):
            wanted.append(stored)
            if len(wanted) == limit:
                break
    return wanted, first


def last_messages(records: ListableRecords, request: TopicLast) -> Iterator[list[TopicMessage]]:
    """Yield the last message of each topic that matches a pattern, by topic."""
    for topics in model.live_topics(records, request.namespace, request.pattern, request.page):
        for topic, record in topics:
            last = model.last_message(records, request.namespace, topic, record.first_sequence)
            if last is not None and is_selected(last, request.headers):
                yield [model.message_view(topic, last)]
        yield []
