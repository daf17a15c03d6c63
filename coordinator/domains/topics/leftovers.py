"""Deletes, in slices, the records other than messages that a deleted topic leaves behind. Pure.

These are its delayed messages and the ids of its published ones. They count as gone at once: `find`
returns nothing that is older than the last deletion of its topic.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.domains.topics import model
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from coordinator.state.domain import DomainTxn, Records
    from coordinator_sdk.protocol.kv import KeyValue

    Remove = Callable[[DomainTxn, KeyValue], None]
    """Deletes a record, and what belongs to it."""

KIND: Final = "leftovers"
"""The kind of the record, and of the timer, that tracks the removal of a topic's leftovers."""
SLICE_MAX: Final = 250
"""Most records that one entry scans and deletes."""


class LeftoversRecord(Struct, array_like=True):
    """How far the leftovers of a topic have been removed.

    Attributes:
        revision: The revision of the topic's deletion; later records stay.
        kind: The kind of records that is being removed.
        after: The last key of that kind that was scanned.
    """

    revision: int
    kind: str
    after: bytes = b""


_decode = msgspec.msgpack.Decoder(LeftoversRecord).decode


def find(records: Records, namespace: str, topic: str, key: bytes) -> KeyValue | None:
    """Read a record of a topic, unless it is left from before the topic was deleted."""
    stored = records.get(key)
    return None if stored is None or is_leftover(records, namespace, topic, stored) else stored


def is_leftover(records: Records, namespace: str, topic: str, stored: KeyValue) -> bool:
    """Return whether a record of a topic is left from before the topic was deleted."""
    left = records.get(model.key_of(KIND, namespace, topic))
    return left is not None and stored.create_revision <= _decode(left.value).revision


def remove(txn: DomainTxn, namespace: str, topic: str, kinds: Mapping[str, Remove]) -> None:
    """Start removing a topic's leftovers; ``kinds`` has the function for each kind of record."""
    _remove_slice(txn, namespace, topic, LeftoversRecord(txn.revision, next(iter(kinds))), kinds)


def on_timer(txn: DomainTxn, key: bytes, kinds: Mapping[str, Remove]) -> None:
    """Remove the next slice."""
    stored = txn.get(key)
    if stored is not None:
        namespace, _, _, topic = map(str, systemkey.unpack(key))
        _remove_slice(txn, namespace, topic, _decode(stored.value), kinds)


def _remove_slice(
    txn: DomainTxn,
    namespace: str,
    topic: str,
    left: LeftoversRecord,
    kinds: Mapping[str, Remove],
) -> None:
    key, order, room = model.key_of(KIND, namespace, topic), list(kinds), SLICE_MAX
    for kind in order[order.index(left.kind) :]:
        start, end = systemkey.children(namespace, model.DOMAIN, kind, topic)
        if kind == left.kind and left.after:
            start = left.after + b"\0"
        records = txn.scan(start, end, limit=room)
        for stored in records:
            if stored.create_revision <= left.revision:
                kinds[kind](txn, stored)
        room -= len(records)
        if not room:
            txn.put(key, model.encode(LeftoversRecord(left.revision, kind, records[-1].key)))
            txn.set_timer(key, model.SLICE_PAUSE_MS)
            return
    txn.delete(key)
    txn.cancel_timer(key)
