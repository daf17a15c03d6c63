"""Deletes the messages that exceed the limits of their topic. Pure.

Retention deletes in bounded slices. A publish deletes a few messages that exceed the limits, which
normally keeps the topic within them. Any backlog, and the messages of a deleted topic, are deleted
slice by slice on the timer ``trim``.

Age is measured without a clock. While a topic has messages, the timer ``age`` ticks `AGE_TICKS`
times per maximum age, and each tick records the last sequence. Messages up to the sequence recorded
that many ticks ago are older than the maximum age, whatever clocks say. They are at most one tick
older, plus one tick for each change of leader, which restarts the running tick.

From format 6 the newest message outlives the maximum age. Once it is expired and alone, the timer
stops, so a quiet topic costs no entries. The next publish deletes it and restarts the timer.

``max_bytes`` counts payloads, headers and 16 bytes per message. A tick lasts at least one second,
and changing the maximum age restarts the count.
"""

from itertools import product, takewhile

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers.holding import holding_groups, skip_removed
from coordinator.domains.topics.model import SLICE_PAUSE_MS, TopicRecord
from coordinator.state.domain import DomainTxn
from coordinator.wire import features
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import Retention, TopicPublish

AGE_TICKS = 8
AGE_TICK_MIN_MS = 1000
SLICE_MAX = 250
"""Most messages that an entry other than a publish deletes; enough to outrun any publisher."""
SLICE_MAX_BEFORE_4 = 100
"""The same before format 4; every member must delete the same number."""


def drop_up_to(
    txn: DomainTxn, namespace: str, topic: str, record: TopicRecord, sequence: int | None
) -> None:
    """Mark the messages up to a sequence as gone (None: all), and delete a slice."""
    last = model.last_message(txn, namespace, topic, record.first_sequence)
    if last is not None:
        end = model.sequence_of(last.key)
        following = (end if sequence is None else min(sequence, end)) + 1
        start, _ = model.messages(namespace, topic, record.first_sequence)
        stop = model.message_key(namespace, topic, following)
        if txn.format >= features.MESSAGE_POSITIONS and (
            dropped := txn.scan(start, stop, limit=1, reverse=True)
        ):
            record.removal = model.removal_up_to(dropped[0], txn.revision)
        record.first_sequence = following
        if record.first_sequence > end:
            record.last_revision = last.mod_revision
    trim(txn, namespace, topic, record)


def age_tick_ms(retention: Retention) -> int:
    """Return the duration of the age timer."""
    return max(retention.max_age_ms // AGE_TICKS, AGE_TICK_MIN_MS)


def start_aging(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Start the age timer, after a topic's first message or a change of its maximum age."""
    key = model.timer_key("age", namespace, topic)
    if record.retention.max_age_ms <= 0:
        txn.cancel_timer(key)
    elif model.first_message(txn, namespace, topic, record.first_sequence) is not None:
        txn.set_timer(key, age_tick_ms(record.retention))


def age_tick(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete the expired messages except the newest one, and tick again if any can still expire."""
    first, last = model.bounds(txn, namespace, topic, record)
    tick_ms = age_tick_ms(record.retention)
    record.marks.append(last)
    if len(record.marks) > -(-record.retention.max_age_ms // tick_ms):  # Rounded up.
        record.aged = record.marks.pop(0)
    expired = min(record.aged, last - 1)
    if expired >= first:
        if holding_groups(txn, namespace, topic):
            trim(txn, namespace, topic, record)
        else:
            drop_up_to(txn, namespace, topic, record, expired)
        first, _ = model.bounds(txn, namespace, topic, record)
    if first > last or (first == last and record.aged >= last):
        record.marks = []
    else:
        txn.set_timer(model.timer_key("age", namespace, topic), tick_ms)
    model.write_topic(txn, namespace, topic, record)


def find_pushed_out(
    txn: DomainTxn, command: TopicPublish, record: TopicRecord, sequence: int, cumulative: int
) -> list[KeyValue]:
    """Return the messages that a new one pushes out, at most `PUBLISH_TRIM_MAX` + 1.

    A work queue keeps copies of those that it has taken and not settled.

    Raises:
        TopicFull: A consumer group holds one of them. Nothing has been changed yet.
    """
    namespace, topic, retention = command.namespace, command.topic, record.retention
    if not (record.is_trimming or retention.max_bytes):
        limit = retention.max_messages
        if not limit or record.distance(record.first_sequence, sequence) < limit:
            return []

    def is_over(message: KeyValue) -> bool:
        return _is_over(record, message.key, message.value, sequence, cumulative)

    oldest = model.first_message(txn, namespace, topic, 0)
    if oldest is None or not is_over(oldest):
        return []
    pushed_out = txn.scan(*model.messages(namespace, topic), limit=2)
    if is_over(pushed_out[-1]):  # Rare: more than one.
        pushed_out = txn.scan(*model.messages(namespace, topic), limit=model.PUBLISH_TRIM_MAX + 1)
    # Decode no further than the fast path does, or a damaged message would fail only this one.
    pushed_out = list(takewhile(is_over, pushed_out))
    if groups := holding_groups(txn, namespace, topic):
        live = [one for one in pushed_out if model.sequence_of(one.key) >= record.first_sequence]
        for message, group in product(live, groups):
            group.check_room(record, message, sequence)
        for message, group in product(live[: model.PUBLISH_TRIM_MAX], groups):
            group.keep(message)
    return pushed_out


def start_trimming(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Start the timer that deletes the excess messages, unless it is running."""
    if not record.is_trimming:
        record.is_trimming = True
        txn.set_timer(model.timer_key("trim", namespace, topic), SLICE_PAUSE_MS)
        model.write_topic(txn, namespace, topic, record)


def _is_over(record: TopicRecord, key: bytes, value: bytes, last: int, cumulative: int) -> bool:
    """Return whether to delete a message: it is marked as gone, or exceeds a limit.

    The newest message never exceeds a limit.
    """
    sequence, retention = model.sequence_of(key), record.retention
    if sequence < record.first_sequence:
        return True
    if sequence == last:
        return False
    if retention.max_messages and record.distance(sequence, last) >= retention.max_messages:
        return True
    if not retention.max_bytes:
        return False
    return cumulative - model.decode_head(value).bytes_before > retention.max_bytes


def trim(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete a slice of the excess messages, and set the timer if there are more.

    Changes ``first_sequence`` and ``is_trimming`` of the record; the caller writes it.
    """
    newest = model.last_message(txn, namespace, topic, record.first_sequence)
    last = record.first_sequence - 1 if newest is None else model.sequence_of(newest.key)
    cumulative = 0 if newest is None else model.decode_head(newest.value).cumulative
    slice_max = SLICE_MAX if txn.format >= features.LARGE_TRIM_SLICES else SLICE_MAX_BEFORE_4
    oldest = txn.scan(*model.messages(namespace, topic), limit=slice_max + 1)
    may_last_expire = txn.format < features.LAST_MESSAGE_KEPT
    over, groups = 0, holding_groups(txn, namespace, topic)
    for message in oldest:
        sequence = model.sequence_of(message.key)
        is_over = _is_over(record, message.key, message.value, last, cumulative)
        is_expired = sequence <= record.aged and (sequence != last or may_last_expire)
        if not is_over and not is_expired:
            break
        is_retained = sequence >= record.first_sequence
        if is_retained and any(group.holds(message) for group in groups):
            break
        over += 1
    if groups:
        skip_removed(txn, namespace, topic, record, oldest[:slice_max][:over])
    for message in oldest[:slice_max][:over]:
        txn.delete(message.key)
    if over:
        last_deleted = oldest[min(over, slice_max) - 1]
        gone = model.sequence_of(last_deleted.key)
        if txn.format >= features.MESSAGE_POSITIONS and gone >= record.first_sequence:
            record.removal = model.removal_up_to(last_deleted, txn.revision)
        record.first_sequence = max(record.first_sequence, gone + 1)
        if newest is not None and gone == last:
            record.last_revision = newest.mod_revision
    record.is_trimming = over > slice_max
    key = model.timer_key("trim", namespace, topic)
    if record.is_trimming:
        txn.set_timer(key, SLICE_PAUSE_MS)
    else:
        txn.cancel_timer(key)
