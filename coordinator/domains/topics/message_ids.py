"""Message ids: publishing an id again returns the message that has it already. Pure.

====================================  ==============================================================
``(ns, topics, id, topic, id)``       the message that was published with an id
``(ns, topics, recent, topic, n)``    the same ids, numbered in order of publishing
``(ns, topics, ids, topic)``          how old they are; also the key of the timer
====================================  ==============================================================

A topic remembers a limited number of ids, for a limited time. As with the age of messages, that
time is measured without a clock, as `TICKS` ticks of a timer.

An id is still remembered after retention has deleted its message. Deleting the topic clears its
ids, so from format 9 a topic is not deleted as idle while it has any.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.domains.topics import leftovers, model
from coordinator.wire import systemkey
from coordinator_sdk.errors import AlreadyExists
from coordinator_sdk.protocol.topics import TopicPublishResult

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicPublish

IDS_MAX: Final = 10_000
"""Most ids that a topic remembers; the oldest are dropped first."""
KEPT_MS: Final = 86_400_000
"""Shortest time for which an id is remembered, unless there are too many."""
TICKS: Final = 8
TICK_MS: Final = KEPT_MS // TICKS
SLICE_MAX: Final = 125
"""Most ids that one entry forgets."""
KIND: Final = "ids"
"""The kind of a topic's `AgesRecord`, and of its timer."""


class IdRecord(Struct, array_like=True, gc=False):
    """A message that was published with an id.

    Attributes:
        sequence: The sequence of the message.
        number: The number of its id among the topic's ids.
        digest: The hash of its payload.
    """

    sequence: int
    number: int
    digest: bytes


class AgesRecord(Struct, array_like=True):
    """How old the ids of a topic are.

    Attributes:
        marks: The number of the newest id at each of the latest ticks.
        forgotten: The ids up to this number are being deleted.
    """

    marks: list[int] = []
    forgotten: int = 0


_decode = msgspec.msgpack.Decoder(IdRecord).decode
_decode_ages = msgspec.msgpack.Decoder(AgesRecord).decode
_decode_id = msgspec.msgpack.Decoder(str).decode


def _last_number(txn: DomainTxn, namespace: str, topic: str) -> int:
    """Return the number of the newest id; 0 if there is none."""
    recent = systemkey.children(namespace, model.DOMAIN, "recent", topic)
    stored = txn.scan(*recent, limit=1, reverse=True)
    return int(systemkey.unpack(stored[0].key)[4]) if stored else 0


def _digest(payload: bytes) -> bytes:
    return blake2b(payload, digest_size=16).digest()


def duplicate_error(topic: str, id: str, what: str, sequence: int = 0) -> AlreadyExists:
    """Return the error for an id that another message has."""
    return AlreadyExists(
        f"id: {id!r} is that of {what} of topic {topic!r} with another payload; "
        "a new message needs an id of its own",
        field="id",
        topic=topic,
        sequence=sequence,
    )


def earlier_publish(txn: DomainTxn, command: TopicPublish) -> TopicPublishResult | None:
    """Return the result of the earlier publish with this id; None if there was none.

    Raises:
        AlreadyExists: It has another payload.
    """
    namespace, topic, id = command.namespace, command.topic, command.id
    stored = leftovers.find(txn, namespace, topic, model.key_of("id", namespace, topic, id))
    if stored is None:
        return None
    record = _decode(stored.value)
    if record.digest != _digest(command.payload):
        raise duplicate_error(topic, id, f"message {record.sequence}", record.sequence)
    return TopicPublishResult(stored.mod_revision, record.sequence, id, changed=False)


def remember(txn: DomainTxn, command: TopicPublish, sequence: int) -> None:
    """Store the id of a message that is being published."""
    namespace, topic = command.namespace, command.topic
    number = _last_number(txn, namespace, topic) + 1
    key = model.key_of("id", namespace, topic, command.id)
    txn.delete(key)  # A record may be left from before the topic was deleted.
    txn.put(key, model.encode(IdRecord(sequence, number, _digest(command.payload))))
    txn.put(model.key_of("recent", namespace, topic, number), model.encode(command.id))
    _forget_oldest(txn, namespace, topic, number - IDS_MAX, limit=2)
    ages = model.key_of(KIND, namespace, topic)
    if txn.get(ages) is None:
        txn.put(ages, model.encode(AgesRecord()))
        txn.set_timer(ages, TICK_MS)


def _forget_oldest(txn: DomainTxn, namespace: str, topic: str, up_to: int, limit: int) -> int:
    """Forget at most ``limit`` ids with numbers up to ``up_to``; return how many."""
    if up_to <= 0:
        return 0
    start, _ = systemkey.children(namespace, model.DOMAIN, "recent", topic)
    end = model.key_of("recent", namespace, topic, up_to + 1)
    oldest = txn.scan(start, end, limit=limit)
    for stored in oldest:
        forget(txn, stored)
    return len(oldest)


def forget(txn: DomainTxn, recent: KeyValue) -> None:
    """Forget an id, given its ``recent`` record."""
    namespace, _, _, topic, number = systemkey.unpack(recent.key)
    txn.delete(recent.key)
    key = model.key_of("id", str(namespace), str(topic), _decode_id(recent.value))
    stored = txn.get(key)
    if stored is not None and _decode(stored.value).number == number:
        txn.delete(key)


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Record a tick, and forget a slice of the ids that are too old."""
    stored = txn.get(key)
    if stored is None:
        return
    namespace, _, _, topic = map(str, systemkey.unpack(key))
    ages = _decode_ages(stored.value)
    last = _last_number(txn, namespace, topic)
    if not ages.forgotten:  # A tick, and not the pause between two slices.
        ages.marks.append(last)
        if len(ages.marks) > TICKS:
            ages.forgotten = ages.marks.pop(0)
    pause_ms = model.SLICE_PAUSE_MS
    if _forget_oldest(txn, namespace, topic, ages.forgotten, SLICE_MAX) < SLICE_MAX:
        if ages.forgotten == last:
            txn.delete(key)
            return
        ages.forgotten, pause_ms = 0, TICK_MS
    txn.put(key, model.encode(ages))
    txn.set_timer(key, pause_ms)


def has_any(txn: DomainTxn, namespace: str, topic: str) -> bool:
    """Return whether a topic remembers an id."""
    return txn.get(model.key_of(KIND, namespace, topic)) is not None


def stop_aging(txn: DomainTxn, namespace: str, topic: str) -> None:
    """Stop measuring how old the ids of a topic are, as it is deleted."""
    key = model.key_of(KIND, namespace, topic)
    txn.delete(key)
    txn.cancel_timer(key)


def on_return(txn: DomainTxn, key: bytes) -> None:
    """Start measuring the age of ids that a restore has brought back."""
    txn.set_timer(key, TICK_MS)
