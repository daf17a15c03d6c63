"""The records, keys and API views of delayed messages. Pure.

=================================================  =================================================
``(ns, topics, planned, topic, id)``               a message that is still to be published
``("", topics, due, at, revision, n, ns, …, id)``  index of the messages by time, so that the
                                                   leader need not read all of them
``(ns, topics, overdue, topic, at, …, id)``        replaces the ``due`` key of a message that waits
                                                   for room in its topic
=================================================  =================================================
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec
from msgspec import Struct

from coordinator.domains.topics import leftovers, model
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.wire import features, systemkey
from coordinator_sdk.protocol.publishing import PlannedMessage, PlannedMessageList

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.domain import DomainTxn, ListableRecords
    from coordinator_sdk.protocol.kv import KeyValue

KIND: Final = "planned"
OVERDUE: Final = "overdue"
"""The kind of the keys that queue a full topic's due messages, and of the timer that retries."""
SHOWN_BYTES_MAX: Final = 1024
"""Most bytes of a payload that a list shows."""


class DelayedRecord(Struct, array_like=True, gc=False):
    """A message that is still to be published.

    Attributes:
        at_ms: When to publish it.
        revision: The revision at which it was planned.
        number: Its position among the messages that this revision planned for the same time.
        is_named: Whether the publisher chose its id, which is then remembered after publishing.
    """

    at_ms: int
    revision: int
    number: int
    is_named: bool
    payload: bytes
    headers: dict[str, str]


class Delay(Struct, array_like=True, gc=False):
    """The delay of a message that was planned with ``delay_ms`` rather than ``at_ms``.

    Attributes:
        since_ms: When the delay began, by the clock that measured it.
        delay_ms: Its length.
    """

    since_ms: int
    delay_ms: int


class Due(NamedTuple):
    """The parts of a ``due`` key."""

    at_ms: int
    revision: int
    number: int
    namespace: str
    topic: str
    id: str

    @property
    def key(self) -> bytes:
        """The key."""
        return systemkey.pack("", model.DOMAIN, "due", *self)

    @property
    def overdue_key(self) -> bytes:
        """The key that queues the message in its topic, in the same order."""
        place = self.at_ms, self.revision, self.number, self.id
        return systemkey.pack(self.namespace, model.DOMAIN, OVERDUE, self.topic, *place)

    @classmethod
    def of(cls, key: bytes) -> Due:
        """Parse a key."""
        return cls(*systemkey.unpack(key)[3:])  # type: ignore[arg-type]


encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(DelayedRecord).decode
_decode_delay = msgspec.msgpack.Decoder(Delay).decode


def delay_of(due: KeyValue) -> Delay | None:
    """Return the delay that a message waits for; None if it was planned for a certain time."""
    return _decode_delay(due.value) if due.value else None


def delayed_key(namespace: str, topic: str, id: str) -> bytes:
    """Return the key of a delayed message."""
    return systemkey.pack(namespace, model.DOMAIN, KIND, topic, id)


def due_at(*at: int) -> tuple[bytes, bytes]:
    """Return the range of all ``due`` keys, or of those of a time, or of a time and revision."""
    return systemkey.children("", model.DOMAIN, "due", *at)


def due_until(at_ms: int) -> tuple[bytes, bytes]:
    """Return the range of what is due by some time."""
    return due_at()[0], systemkey.pack("", model.DOMAIN, "due", at_ms + 1)


def overdue(namespace: str, topic: str) -> tuple[bytes, bytes]:
    """Return the range of the ``overdue`` keys of a topic."""
    return systemkey.children(namespace, model.DOMAIN, OVERDUE, topic)


def delayed_list(
    records: ListableRecords, request: PlannedMessageList
) -> Iterator[list[PlannedMessage]]:
    """Yield the delayed messages of the topics that match a pattern, by topic and id."""
    namespace, pattern = request.namespace, request.pattern
    prefix = pattern_prefix(pattern)
    if prefix is None:
        start, end = systemkey.children(namespace, model.DOMAIN, KIND, pattern)
    else:
        start, end = systemkey.text_prefix(namespace, model.DOMAIN, KIND, prefix=prefix)
    if request.page:  # Topic and id of the last message shown, with a space between.
        topic, _, id = request.page.partition(" ")
        start = max(start, delayed_key(namespace, topic, id) + b"\0")
    for chunk in records.chunks(start, end):
        shown = []
        for stored in chunk:
            _, _, _, topic, id = map(str, systemkey.unpack(stored.key))
            if model.matches(pattern, topic) and not leftovers.is_leftover(
                records, namespace, topic, stored
            ):
                delayed = decode(stored.value)
                size, preview = len(delayed.payload), _preview(delayed.payload)
                shown.append(PlannedMessage(topic, id, delayed.at_ms, size, preview))
        yield shown


def _preview(payload: bytes) -> bytes:
    """Shorten a payload for a list, without splitting a UTF-8 character."""
    end = SHOWN_BYTES_MAX
    if len(payload) <= end:
        return payload
    while end > SHOWN_BYTES_MAX - 4 and payload[end] & 0xC0 == 0x80:
        end -= 1
    return payload[:end]


def message_at(txn: DomainTxn, place: Due) -> KeyValue:
    """Read the delayed message that an index key stands for."""
    stored = txn.get(delayed_key(place.namespace, place.topic, place.id))
    assert stored is not None, "the keys of a delayed message come and go together"
    return stored


def remove(txn: DomainTxn, stored: KeyValue) -> None:
    """Delete a delayed message."""
    namespace, _, _, topic, id = map(str, systemkey.unpack(stored.key))
    message = decode(stored.value)
    txn.delete(stored.key)
    place = Due(message.at_ms, message.revision, message.number, namespace, topic, id)
    txn.delete(place.key)
    if txn.format >= features.OVERDUE_QUEUES:
        txn.delete(place.overdue_key)


def reschedule(txn: DomainTxn, stored: KeyValue, place: Due, delay: Delay | None = None) -> None:
    """Plan a message for another time; the caller has deleted its former ``due`` key."""
    message = decode(stored.value)
    message.at_ms = place.at_ms
    txn.put(stored.key, encode(message))
    txn.put(place.key, b"" if delay is None else encode(delay))
