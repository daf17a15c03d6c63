"""The commands that change delayed messages, as the state machine applies them. Pure.

The planned time is in the record. The leader proposes a reading of its clock, and the entry
publishes what is due by then: so a message is published once, whichever member leads and however
often it proposes.

A due message that its topic refuses joins the topic's queue of overdue messages, and so do all that
fall due while that queue exists. A timer retries the head of the queue, which keeps them in order
and writes nothing while the topic stays full.
"""

from __future__ import annotations

from typing import Any, ClassVar, Final

from msgspec import Struct

from coordinator.domains.topics import leftovers, message_ids, model
from coordinator.domains.topics.delayed import before_6, records
from coordinator.domains.topics.delayed.records import OVERDUE as OVERDUE
from coordinator.domains.topics.delayed.records import Delay, DelayedRecord, Due
from coordinator.state.domain import DomainCommand, DomainTxn
from coordinator.state.permissions.rules import Requester, Rule, allowed, listing
from coordinator.wire import features, systemkey
from coordinator.wire.culprit import mark_culprit
from coordinator_sdk.errors import NotApplied, NotFound
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.publishing import PlannedMessageCancel, PlannedMessageList
from coordinator_sdk.protocol.topics import TopicPublish, TopicPublishResult, TopicResult

DUE_PER_ENTRY: Final = 100
"""Most delayed messages that one entry publishes."""
DUE_BYTES_MAX: Final = 1 << 20
"""Payload bytes after which an entry publishes no further message."""
REFUSED_RETRY_MS: Final = 5000
"""Delay before a due message that its topic refused is tried again."""
PROGRESS_RETRY_MS: Final = 250
"""The same after an attempt that published some of the topic's overdue messages."""
MOVED_PER_ENTRY: Final = 100
"""Most delayed messages that one entry reschedules."""
AHEAD_MS: Final = 2000
"""A delay that began more than this far in the future was measured by a wrong clock."""


class DelayedMessagesPublish(Struct, array_like=True, tag="topics.publish_planned"):
    """Proposed by the leader: publish the next messages that are due by ``until_ms``.

    Attributes:
        skip: The ``due`` keys of messages that have failed; they stay planned.
    """

    fields_since: ClassVar = {"skip": 6}

    until_ms: int
    skip: list[bytes] = []


class DelayedMessagesMove(Struct, array_like=True, tag="topics.move_planned"):
    """Proposed by the leader: restart the delays that began in the future.

    They were measured by a clock that was ahead.

    Attributes:
        start: The ``due`` key of the first such message.
        now_ms: The leader's wall clock.
    """

    start: bytes
    now_ms: int


def plan(txn: DomainTxn, command: TopicPublish) -> TopicPublishResult | None:
    """Store a message until it is due; return None if it is due already."""
    clock_ms = txn.meta.clock_ms
    at_ms = command.at_ms or clock_ms + command.delay_ms
    if at_ms <= clock_ms:
        return None
    namespace, topic, id = command.namespace, command.topic, command.id
    id = id or _free_id(txn, namespace, topic)
    same_time = txn.scan(*records.due_at(at_ms, txn.revision), limit=1, reverse=True)
    number = Due.of(same_time[0].key).number + 1 if same_time else 0
    key = records.delayed_key(namespace, topic, id)
    if (leftover := txn.get(key)) is not None:  # From before the topic was deleted.
        records.remove(txn, leftover)
    delayed = DelayedRecord(
        at_ms, txn.revision, number, bool(command.id), command.payload, command.headers
    )
    txn.put(key, records.encode(delayed))
    delay = records.encode(Delay(clock_ms, command.delay_ms)) if command.delay_ms else b""
    txn.put(Due(at_ms, txn.revision, number, namespace, topic, id).key, delay)
    return TopicPublishResult(txn.revision, 0, id, at_ms)


def _free_id(txn: DomainTxn, namespace: str, topic: str) -> str:
    prefix = f"{txn.revision}."
    of_entry = systemkey.text_prefix(namespace, model.DOMAIN, records.KIND, topic, prefix=prefix)
    number = txn.count(*of_entry)
    while txn.get(records.delayed_key(namespace, topic, f"{prefix}{number}")) is not None:
        number += 1
    return f"{prefix}{number}"


def delayed_before(txn: DomainTxn, command: TopicPublish) -> TopicPublishResult | None:
    """Return the result of the delayed message with this id; None if there is none.

    Raises:
        AlreadyExists: It has another payload.
    """
    namespace, topic, id = command.namespace, command.topic, command.id
    stored = leftovers.find(txn, namespace, topic, records.delayed_key(namespace, topic, id))
    if stored is None:
        return None
    message = records.decode(stored.value)
    if message.payload != command.payload:
        raise message_ids.duplicate_error(topic, id, "a planned message")
    return TopicPublishResult(message.revision, 0, id, message.at_ms, changed=False)


def apply_cancel(txn: DomainTxn, command: PlannedMessageCancel) -> TopicResult:
    """Cancel a message that is still to be published.

    Raises:
        NotFound: There is none with this id.
    """
    namespace, topic, id = command.namespace, command.topic, command.id
    stored = leftovers.find(txn, namespace, topic, records.delayed_key(namespace, topic, id))
    if stored is None:
        raise NotFound(
            f"no message {id!r} is planned for topic {topic!r}: it was published or cancelled, or "
            "never planned",
            topic=topic,
            id=id,
        )
    records.remove(txn, stored)
    return TopicResult(txn.revision)


def apply_publish_delayed(txn: DomainTxn, command: DelayedMessagesPublish) -> None:
    """Publish the next messages that are due."""
    size, skip = 0, set(command.skip)
    scanned = txn.scan(*records.due_until(command.until_ms), limit=DUE_PER_ENTRY + len(skip))
    for due in [each for each in scanned if each.key not in skip][:DUE_PER_ENTRY]:
        if size >= DUE_BYTES_MAX:
            return
        try:
            if txn.format >= features.OVERDUE_QUEUES:
                size += _publish_or_queue(txn, Due.of(due.key))
            else:
                size += before_6.publish_delayed(txn, due, command.until_ms + REFUSED_RETRY_MS)
        except Exception as error:
            mark_culprit(error, due.key)
            raise


def _publish_or_queue(txn: DomainTxn, place: Due) -> int:
    """Publish a due message, or queue it in its topic; return the size of what was published."""
    if not txn.scan(*records.overdue(place.namespace, place.topic), limit=1):
        size = _try_publish(txn, records.message_at(txn, place))
        if size is not None:
            return size
        txn.set_timer(model.key_of(OVERDUE, place.namespace, place.topic), REFUSED_RETRY_MS)
    txn.delete(place.key)
    txn.put(place.overdue_key, b"")
    return 0


def _try_publish(txn: DomainTxn, stored: KeyValue) -> int | None:
    """Publish a delayed message and return its size; None, with nothing changed, if refused."""
    namespace, _, _, topic, id = map(str, systemkey.unpack(stored.key))
    message = records.decode(stored.value)
    if not leftovers.is_leftover(txn, namespace, topic, stored):
        # With its id, the message would count as a duplicate of its own planned record.
        body = TopicPublish(namespace, topic, message.payload, message.headers)
        txn.is_finishing = True
        try:
            result = txn.perform(body)
        except NotApplied:
            return None
        if message.is_named:
            body.id = id
            message_ids.remember(txn, body, result.sequence)
    records.remove(txn, stored)
    return len(message.payload)


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Publish a topic's overdue messages in order, as far as the topic has room."""
    namespace, _, _, topic = map(str, systemkey.unpack(key))
    total = 0
    for count, queued in enumerate(
        txn.scan(*records.overdue(namespace, topic), limit=DUE_PER_ENTRY + 1)
    ):
        if count == DUE_PER_ENTRY or total >= DUE_BYTES_MAX:
            txn.set_timer(key, model.SLICE_PAUSE_MS)
            return
        id = str(systemkey.unpack(queued.key)[-1])
        stored = txn.get(records.delayed_key(namespace, topic, id))
        assert stored is not None, "the keys of a delayed message come and go together"
        size = _try_publish(txn, stored)
        if size is None:
            # A topic that took some messages is being consumed, and soon has room for more.
            txn.set_timer(key, PROGRESS_RETRY_MS if count else REFUSED_RETRY_MS)
            return
        total += size


def apply_move(txn: DomainTxn, command: DelayedMessagesMove) -> None:
    """Restart the delays that were measured by a clock that was ahead."""
    now_ms = command.now_ms
    for due in txn.scan(command.start, records.due_at()[1], limit=MOVED_PER_ENTRY):
        if not is_ahead(due, now_ms):
            continue
        place, delay = Due.of(due.key), records.delay_of(due)
        stored = records.message_at(txn, place)
        assert delay is not None, "only delays are measured"
        txn.delete(due.key)
        delay.since_ms = now_ms
        records.reschedule(txn, stored, place._replace(at_ms=now_ms + delay.delay_ms), delay)


def is_ahead(due: KeyValue, now_ms: int) -> bool:
    """Return whether a message's delay began in the future."""
    delay = records.delay_of(due)
    return delay is not None and delay.since_ms > now_ms + AHEAD_MS


COMMANDS: Final[dict[type[Any], DomainCommand]] = {
    PlannedMessageCancel: DomainCommand(apply_cancel, allowed("topic:publish", on="topic")),
    DelayedMessagesPublish: DomainCommand(apply_publish_delayed, None),
    DelayedMessagesMove: DomainCommand(apply_move, None),
}
"""Part of the commands of the topics domain."""

_LISTED: Final = listing("topic:publish", "messages", "topic")


def _hide(requester: Requester, request: PlannedMessageList, result: Any) -> None:
    """Drop messages that the requester may not publish, and payloads that it may not read."""
    assert _LISTED.hide is not None
    _LISTED.hide(requester, request, result)
    for message in result.messages:
        if not requester.rights.may("topic:subscribe", request.namespace, message.topic):
            message.payload = b""


QUERIES: Final = {PlannedMessageList: Rule(_LISTED.needs, _LISTED.allows, _hide)}
