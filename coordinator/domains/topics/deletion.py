"""Deletes a topic, and later forgets the record that remembers its last sequence. Pure.

Sequence numbers are never reused. A topic that is recreated while its record remains continues from
its last number. The record is forgotten within a day, or immediately if half of the storage quota
or of the namespace's overhead allowance is in use. From then on, every new topic in the namespace
starts above that number, and subscribers learn from `traces` what they have missed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import leftovers, message_ids, model, retention, traces
from coordinator.domains.topics.consumers import deleted_topics
from coordinator.domains.topics.delayed import records as delayed_records
from coordinator.domains.topics.model import SLICE_PAUSE_MS, TopicRecord
from coordinator.wire import features

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn

DELETED_KEPT_MS = 86_400_000
"""How long a deleted topic's last sequence is remembered."""
DELETED_KEPT_BELOW_PERCENT: Final = 50
"""From this share of a limit on, it is not remembered, because no user can free that space."""
LEFTOVERS: Final = {"planned": delayed_records.remove, "recent": message_ids.forget}
"""The function that deletes each kind of record that a deleted topic leaves behind."""


def delete(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete a topic. Its messages count as gone at once, and are deleted in slices."""
    record.is_deleted = True
    record.marks = []
    message_ids.stop_aging(txn, namespace, topic)
    leftovers.remove(txn, namespace, topic, LEFTOVERS)
    retention.drop_up_to(txn, namespace, topic, record, sequence=None)
    txn.cancel_timer(model.key_of("age", namespace, topic))
    model.write_topic(txn, namespace, topic, record)
    is_space_short = txn.format >= features.EARLY_FORGETTING and txn.uses_allowance(
        namespace, DELETED_KEPT_BELOW_PERCENT
    )
    kept_ms = SLICE_PAUSE_MS if is_space_short else DELETED_KEPT_MS
    txn.set_timer(model.key_of("forget", namespace, topic), kept_ms)


def forget(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete the record of a deleted topic, and make new topics start above its sequences."""
    txn.delete(model.topic_key(namespace, topic))
    deleted_topics.on_forget(txn, namespace, topic, record)
    if txn.format >= features.TOPIC_TRACES:
        traces.leave(txn, namespace, topic, record)
    model.raise_floor(txn, model.floor_key(namespace), record.first_sequence - 1)
