"""What topics do when their namespace is removed. Pure.

The highest sequence that the namespace has used stays, outside it. Topics that are created under
the same names later start above it, so that a subscriber that resumes there skips nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.domains.topics import model
from coordinator.domains.topics.delayed import records as delayed_records
from coordinator.domains.topics.delayed.records import KIND as DELAYED
from coordinator.domains.topics.retention_rules import idle
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue


def on_removal(txn: DomainTxn, record: KeyValue) -> None:
    """Unindex a delayed message, stop a topic's timers, and remember the used sequences."""
    namespace, _, kind, *names = map(str, systemkey.unpack(record.key))
    floor_key = model.removed_floor_key(namespace)
    if kind == DELAYED:
        delayed_records.remove(txn, record)
    elif kind == idle.KIND:
        idle.cancel_timers(txn, namespace, names[0])
    elif kind == "floor":
        model.raise_floor(txn, floor_key, model.decode_floor(record.value))
    elif kind == "message":
        sequence = model.sequence_of(record.key)
        if txn.get(model.message_key(namespace, names[0], sequence + 1)) is None:
            model.raise_floor(txn, floor_key, sequence)
    elif kind == "topic":
        for timer in ("age", "trim", "forget"):
            txn.cancel_timer(model.key_of(timer, namespace, names[0]))
        model.raise_floor(txn, floor_key, model.decode_topic(record.value).first_sequence - 1)
