"""What topics do when their namespace is removed. Pure.

The highest sequence that the namespace has used stays, outside it. Topics that are created under
the same names later start above it, so that a subscriber that resumes there skips nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.domains.topics import model
from coordinator.domains.topics.planned import records as planned_records
from coordinator.domains.topics.planned.records import KIND as PLANNED
from coordinator.domains.topics.retention_rules import idle
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue


def on_removal(txn: DomainTxn, record: KeyValue) -> None:
    """Unindex a planned message, stop a topic's timers, and remember the used sequences."""
    namespace, _, kind, *names = map(str, systemkey.unpack(record.key))
    if kind == PLANNED:
        planned_records.remove(txn, record)
    elif kind == idle.KIND:
        idle.cancel_timers(txn, namespace, names[0])
    elif kind == "floor":
        _raise_floor(txn, namespace, model.decode_floor(record.value))
    elif kind == "message":
        sequence = model.sequence_of(record.key)
        if txn.get(model.message_key(namespace, names[0], sequence + 1)) is None:
            _raise_floor(txn, namespace, sequence)
    elif kind == "topic":
        for timer in ("age", "trim", "forget"):
            txn.cancel_timer(model.timer_key(timer, namespace, names[0]))
        _raise_floor(txn, namespace, model.decode_topic(record.value).first_sequence - 1)


def _raise_floor(txn: DomainTxn, namespace: str, used: int) -> None:
    key = model.removed_floor_key(namespace)
    floor = txn.get(key)
    if used > (0 if floor is None else model.decode_floor(floor.value)):
        txn.put(key, model.encode(used))
