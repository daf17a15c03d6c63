"""Ids of messages: whoever publishes one again is told of the message that is there. Pure.

====================================  ==============================================================
``(ns, topics, id, topic, id)``       the message that was published with an id
``(ns, topics, recent, topic, n)``    the same ids in the order in which they came
``(ns, topics, ids, topic)``          how old they are; also the key of the timer
====================================  ==============================================================

A topic remembers a limited number of ids, for a limited time. That is measured as the age of
messages is: `TICKS` ticks of a timer, whatever clocks say.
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
    from coordinator.replica.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicPublish

IDS_MAX: Final = 10_000
"""Ids that a topic remembers; the oldest give way."""
KEPT_MS: Final = 86_400_000
"""For how long it does so at least, if there are not too many."""
TICKS: Final = 8
TICK_MS: Final = KEPT_MS // TICKS
SLICE_MAX: Final = 125
"""Ids that are forgotten in one entry."""
KIND: Final = "ids"
"""The kind of the record that tells how old a topic's ids are, and of its timer."""


class IdRecord(Struct, array_like=True, gc=False):
    """A message that was published with an id.

    Attributes:
        sequence: Its number in the topic.
        number: The place of its id among those of the topic.
        digest: Tells its payload from others.
    """

    sequence: int
    number: int
    digest: bytes


class AgesRecord(Struct, array_like=True):
    """How old the ids of a topic are.

    Attributes:
        marks: The place of the last one at each of the latest ticks.
        forgotten: Those up to this place are being forgotten.
    """

    marks: list[int] = []
    forgotten: int = 0


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(IdRecord).decode
_decode_ages = msgspec.msgpack.Decoder(AgesRecord).decode
_decode_id = msgspec.msgpack.Decoder(str).decode


def _key(kind: str, namespace: str, topic: str, *rest: str | int) -> bytes:
    return systemkey.pack(namespace, model.DOMAIN, kind, topic, *rest)


def _last(txn: DomainTxn, namespace: str, topic: str) -> int:
    """Give the place of the newest id; 0 if there is none."""
    recent = systemkey.children(namespace, model.DOMAIN, "recent", topic)
    stored = txn.scan(*recent, limit=1, reverse=True)
    return _place_of(stored[0]) if stored else 0


def _place_of(stored: KeyValue) -> int:
    return int(systemkey.unpack(stored.key)[4])


def _digest(payload: bytes) -> bytes:
    return blake2b(payload, digest_size=16).digest()


def refusal(topic: str, id: str, what: str, sequence: int = 0) -> AlreadyExists:
    """Give the error for an id that another message has."""
    return AlreadyExists(
        f"id: {id!r} is that of {what} of topic {topic!r} with another payload; "
        "a new message needs an id of its own",
        field="id",
        topic=topic,
        sequence=sequence,
    )


def published_before(txn: DomainTxn, command: TopicPublish) -> TopicPublishResult | None:
    """Give the message that was published with the id of this one; None if there is none.

    Raises:
        AlreadyExists: It has another payload.
    """
    namespace, topic, id = command.namespace, command.topic, command.id
    stored = leftovers.find(txn, namespace, topic, _key("id", namespace, topic, id))
    if stored is None:
        return None
    record = _decode(stored.value)
    if record.digest != _digest(command.payload):
        raise refusal(topic, id, f"message {record.sequence}", record.sequence)
    return TopicPublishResult(stored.mod_revision, record.sequence, id, changed=False)


def remember(txn: DomainTxn, command: TopicPublish, sequence: int) -> None:
    """Note the id of a message that is published."""
    namespace, topic = command.namespace, command.topic
    place = _last(txn, namespace, topic) + 1
    key = _key("id", namespace, topic, command.id)
    txn.delete(key)  # It may be left from before the topic was deleted.
    txn.put(key, _encode(IdRecord(sequence, place, _digest(command.payload))))
    txn.put(_key("recent", namespace, topic, place), _encode(command.id))
    _forget(txn, namespace, topic, place - IDS_MAX, limit=2)
    ages = _key(KIND, namespace, topic)
    if txn.get(ages) is None:
        txn.put(ages, _encode(AgesRecord()))
        txn.set_timer(ages, TICK_MS)


def _forget(txn: DomainTxn, namespace: str, topic: str, up_to: int, limit: int) -> int:
    """Forget ids up to a place, not more than ``limit``; tells how many that were."""
    if up_to <= 0:
        return 0
    start, _ = systemkey.children(namespace, model.DOMAIN, "recent", topic)
    end = _key("recent", namespace, topic, up_to + 1)
    oldest = txn.scan(start, end, limit=limit)
    for stored in oldest:
        forget(txn, stored)
    return len(oldest)


def forget(txn: DomainTxn, recent: KeyValue) -> None:
    """Forget an id, given its record among the recent ones."""
    namespace, _, _, topic, place = systemkey.unpack(recent.key)
    txn.delete(recent.key)
    key = _key("id", str(namespace), str(topic), _decode_id(recent.value))
    stored = txn.get(key)
    if stored is not None and _decode(stored.value).number == place:
        txn.delete(key)


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Take in that some time has passed, and forget a slice of what is too old."""
    stored = txn.get(key)
    if stored is None:
        return
    namespace, _, _, topic = map(str, systemkey.unpack(key))
    ages = _decode_ages(stored.value)
    last = _last(txn, namespace, topic)
    if not ages.forgotten:
        ages.marks.append(last)
        if len(ages.marks) > TICKS:
            ages.forgotten = ages.marks.pop(0)
    pause_ms = model.SLICE_PAUSE_MS
    if _forget(txn, namespace, topic, ages.forgotten, SLICE_MAX) < SLICE_MAX:
        if ages.forgotten == last:
            txn.delete(key)
            return
        ages.forgotten, pause_ms = 0, TICK_MS
    txn.put(key, _encode(ages))
    txn.set_timer(key, pause_ms)


def stop_aging(txn: DomainTxn, namespace: str, topic: str) -> None:
    """Stop measuring how old the ids of a topic are, as it is deleted."""
    key = _key(KIND, namespace, topic)
    txn.delete(key)
    txn.cancel_timer(key)


def on_return(txn: DomainTxn, key: bytes) -> None:
    """Start measuring the age of ids that a restore has brought back."""
    txn.set_timer(key, TICK_MS)
