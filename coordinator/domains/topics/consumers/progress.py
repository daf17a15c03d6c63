"""Views of a group's work: its messages in flight, and those that wait. Pure."""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.consumers.records import queued_topics
from coordinator.state.sessions import records as sessions
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import InFlightMessage, OldestWaiting

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, GroupPattern
    from coordinator.state.domain import ListableRecords, Records
    from coordinator_sdk.protocol.kv import KeyValue

EXAMINED_MAX: Final = 200
"""Most topics, and most messages of each queue, among which the oldest is looked for."""


def in_flight(
    view: ListableRecords, namespace: str, name: str, group: ConsumerGroupRecord, after: str
) -> Iterator[list[InFlightMessage]]:
    """Yield the messages in flight, by batch and number."""
    last = records.parse_letter_id(after) if after else (0, 0)
    _, end = records.all_of("batch", namespace, name, group.created_revision)
    start = records.key("batch", namespace, name, group.created_revision, last[0])
    for chunk in view.chunks(start, end):
        for batch in chunk:
            token = int(systemkey.unpack(batch.key)[-1])
            stored = view.get(sessions.key(batch.lease))
            session = None if stored is None else sessions.decode(stored.value)
            yield [
                InFlightMessage(
                    id=f"{token}.{item.number}",
                    topic=item.topic,
                    sequence=item.sequence,
                    tries=item.tries,
                    session=batch.lease,
                    application=session.application if session else "",
                    host=session.host if session else "",
                    pid=session.pid if session else 0,
                    is_started=item.is_begun,
                    started_ms=item.started_ms,
                )
                for item in records.decode_items(batch.value)
                if (token, item.number) > last
            ]


def oldest_waiting(
    view: Records,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    may_read: Callable[[str], bool] = lambda topic: True,
) -> OldestWaiting:
    """Return the oldest message that is unread or awaits redelivery, of the readable topics."""
    candidates = [
        (topics.decode_head(message.value).timestamp_ms, message.mod_revision, sequence, topic)
        for source in (_unread, _returned)
        for topic, sequence, message in source(view, namespace, name, group)
        if may_read(topic)
    ]
    published_ms, _, sequence, topic = min(candidates, default=(0, 0, 0, ""))
    return OldestWaiting(topic, sequence, published_ms)


def unread_topics(
    view: Records,
    namespace: str,
    name: str,
    group: ConsumerGroupRecord,
    patterns: list[GroupPattern],
) -> list[str]:
    """Return the first topics of some of a group's patterns that may have unread messages."""
    if not group.patterns:
        page = view.scan(*topics.topics(namespace, group.pattern), limit=EXAMINED_MAX)
        names = [topics.topic_of(stored.key) for stored in page]
        return [topic for topic in names if topics.matches(group.pattern, topic)]
    limit = EXAMINED_MAX // len(patterns)
    queued = (queued_topics(view, namespace, name, group, each, limit) for each in patterns)
    return list(dict.fromkeys(chain.from_iterable(queued)))


def first_unread(
    view: Records, namespace: str, name: str, group: ConsumerGroupRecord, topic: str
) -> tuple[KeyValue, int] | None:
    """Return a group's first unread message of a topic, and the number of unread messages."""
    if (record := topics.read_topic(view, namespace, topic)) is None:
        return None
    first, left = records.position(view, namespace, name, group, topic, record)
    first = max(first, record.first_sequence)
    message = topics.first_message(view, namespace, topic, first) if left else None
    return None if message is None else (message, left)


def _unread(
    view: Records, namespace: str, name: str, group: ConsumerGroupRecord
) -> Iterator[tuple[str, int, KeyValue]]:
    for topic in unread_topics(view, namespace, name, group, group.patterns):
        if (unread := first_unread(view, namespace, name, group, topic)) is not None:
            yield topic, topics.sequence_of(unread[0].key), unread[0]


def _returned(
    view: Records, namespace: str, name: str, group: ConsumerGroupRecord
) -> Iterator[tuple[str, int, KeyValue]]:
    for kind in records.WAITING_KINDS if group.waiting else ():
        queue, room = records.all_of(kind, namespace, name, group.created_revision), EXAMINED_MAX
        for stored in view.scan(*queue, limit=EXAMINED_MAX):
            for item in records.decode_items(stored.value):
                place, room = (item.topic, item.sequence), room - 1
                if message := records.find_message(view, namespace, name, group, *place):
                    yield *place, message
            if room <= 0:
                break
