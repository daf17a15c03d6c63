"""Removes the cursors of all groups in a topic that is forgotten after its deletion. Pure.

Until then a cursor is needed, because a topic of the same name continues with the next sequence.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import backlog, records
from coordinator.domains.topics.consumers.open_group import OpenGroup
from coordinator.wire import features, systemkey

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn

KIND: Final = "sweep"
"""The kind of the record, and of the timer, that tracks the removal of a topic's cursors."""
GROUPS_PER_ENTRY: Final = 250
"""Most groups that one entry visits."""


class _Sweep(Struct, array_like=True):
    """The last record of a forgotten topic, and the last group that was visited."""

    topic: topics.TopicRecord
    after: str = ""


_decode = msgspec.msgpack.Decoder(_Sweep).decode


def on_forget(txn: DomainTxn, namespace: str, topic: str, record: topics.TopicRecord) -> None:
    """Start removing the cursors in a topic whose record has just been deleted."""
    if txn.format >= features.ORDERED_CONSUMERS:
        backlog.forget_topic(txn, namespace, topic)
        _sweep(txn, namespace, topic, _Sweep(record))


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Visit the next groups, unless the topic has been created again."""
    namespace, _, _, topic = map(str, systemkey.unpack(key))
    stored = txn.get(key)
    if stored is not None and topics.read_topic(txn, namespace, topic) is None:
        _sweep(txn, namespace, topic, _decode(stored.value))
    else:
        txn.delete(key)


def _sweep(txn: DomainTxn, namespace: str, topic: str, sweep: _Sweep) -> None:
    page = systemkey.text_prefix(namespace, records.DOMAIN, "group", prefix="", after=sweep.after)
    groups = txn.scan(*page, limit=GROUPS_PER_ENTRY)
    for stored in groups:
        sweep.after = str(systemkey.unpack(stored.key)[3])
        group = OpenGroup(txn, namespace, sweep.after)
        backlog.forget_cursor(group, topic, sweep.topic)
        group.save()
    key = records.key(KIND, namespace, topic)
    if len(groups) == GROUPS_PER_ENTRY:
        txn.put(key, records.encode(sweep))
        txn.set_timer(key, topics.SLICE_PAUSE_MS)
    else:
        txn.delete(key)
