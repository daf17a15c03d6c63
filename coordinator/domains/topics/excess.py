"""Counts the messages that a change would let retention delete, before it is made."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from coordinator.api.reading import read_long
from coordinator.domains.topics import model, retention, selection
from coordinator.domains.topics.consumers import holding
from coordinator.domains.topics.consumers import records as groups
from coordinator_sdk.protocol.topics import Excess, Retention

if TYPE_CHECKING:
    from collections.abc import Generator

    from coordinator.api.connection import Connection
    from coordinator.api.reading import View
    from coordinator_sdk.protocol.consumers import ConsumerExcessGet
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicExcessGet


async def serve_of_topic(connection: Connection, id: int, request: TopicExcessGet) -> None:
    """Count what a topic would lose under other limits."""
    node = connection.node
    excess = await read_long(node, partial(_of_topic, request, node.replica.wall_ms))
    connection.answer(id, node.revision, excess)


async def serve_of_group(connection: Connection, id: int, request: ConsumerExcessGet) -> None:
    """Count what a group's topics would lose if it did not hold them."""
    node = connection.node
    excess = await read_long(node, partial(_of_group, request, node.replica.wall_ms))
    connection.answer(id, node.revision, excess)


def _of_topic(request: TopicExcessGet, now_ms: int, view: View) -> Generator[None, None, Excess]:
    namespace, topic = request.namespace, request.topic
    record = model.find_topic(view, namespace, topic)
    limits = Retention(request.max_age_ms, request.max_messages, request.max_bytes)
    return (yield from _count(view, namespace, topic, replace(record, retention=limits), now_ms))


def _of_group(request: ConsumerExcessGet, now_ms: int, view: View) -> Generator[None, None, Excess]:
    namespace, name, total = request.namespace, request.name, Excess()
    group = groups.group_record(view, namespace, name)
    if group is None:
        raise groups.no_group(name, is_query=True)
    for positions in groups.position_list(view, namespace, name, group, "") if group.hold else ():
        for position in positions:
            record = model.find_topic(view, namespace, position.topic)
            excess = yield from _count(view, namespace, position.topic, record, now_ms, name)
            total.messages += excess.messages
            total.held += excess.held
        yield
    return total


def _count(
    view: View,
    namespace: str,
    topic: str,
    record: model.TopicRecord,
    now_ms: int,
    without: str = "",
) -> Generator[None, None, Excess]:
    """Count the excess messages of a topic, as if the group ``without`` did not hold them."""
    first, last = model.bounds(view, namespace, topic, record)
    needed = kept = _first_within_limits(view, namespace, topic, record, now_ms)
    for name in holding.holders(view, namespace, topic) if first < kept else ():
        if name != without and (group := groups.group_record(view, namespace, name)):
            place = namespace, name, group.created_revision, topic
            cursor, _ = groups.read_cursor(view, groups.key("cursor", *place))
            needed = min(needed, holding.first_needed(view, place, group, cursor, first, last))
        yield
    return Excess(record.distance(first, kept), record.distance(max(first, needed), kept))


def _first_within_limits(
    view: View, namespace: str, topic: str, record: model.TopicRecord, now_ms: int
) -> int:
    """Return the oldest sequence that the limits allow; the newest message always stays."""
    first, last = model.bounds(view, namespace, topic, record)
    newest = model.last_message(view, namespace, topic, first)
    if newest is None:
        return first
    cumulative, max_age_ms = model.decode_head(newest.value).cumulative, record.retention.max_age_ms
    is_recent = selection.is_since(now_ms - max_age_ms if max_age_ms else 0)

    def stays(message: KeyValue) -> bool:
        is_over = retention.is_over(record, message.key, message.value, last, cumulative)
        return not is_over and is_recent(message)

    return min(last, selection.first_where(view, namespace, topic, first, stays))
