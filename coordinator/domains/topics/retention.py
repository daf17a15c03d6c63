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
from coordinator.domains.topics.consumers.holding import groups_behind, holding_groups, skip_removed
from coordinator.domains.topics.model import SLICE_PAUSE_MS, TopicRecord
from coordinator.state.domain import DomainTxn
from coordinator.wire import features
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import TopicPublish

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


def age_tick_ms(max_ms: int) -> int:
    """Return the duration of the timer that measures a maximum age or idle time."""
    return max(max_ms // AGE_TICKS, AGE_TICK_MIN_MS)


def start_aging(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Start the age timer, after a topic's first message or a change of its maximum age."""
    key = model.key_of("age", namespace, topic)
    if record.retention.max_age_ms <= 0:
        txn.cancel_timer(key)
    elif model.first_message(txn, namespace, topic, record.first_sequence) is not None:
        txn.set_timer(key, age_tick_ms(record.retention.max_age_ms))


def age_tick(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete the expired messages except the newest one, and tick again if any can still expire."""
    first, last = model.bounds(txn, namespace, topic, record)
    tick_ms = age_tick_ms(record.retention.max_age_ms)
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
        txn.set_timer(model.key_of("age", namespace, topic), tick_ms)
    model.write_topic(txn, namespace, topic, record)


def find_pushed_out(
    txn: DomainTxn, command: TopicPublish, record: TopicRecord, sequence: int, cumulative: int
) -> list[KeyValue]:
    """Return the messages that a new one pushes out, at most `PUBLISH_TRIM_MAX` + 1.

    A group may keep copies of those that it has taken and not settled.

    Raises:
        TopicFull: A consumer group holds one of them. Nothing has been changed yet.
    """
    namespace, topic, retention = command.namespace, command.topic, record.retention
    # The size of all messages ever published is an upper bound of the size of the stored ones.
    if not (record.is_trimming or (retention.max_bytes and cumulative > retention.max_bytes)):
        limit = retention.max_messages
        if not limit or record.distance(record.first_sequence, sequence) < limit:
            return []
    start, end = model.messages(namespace, topic)
    pushed_out = []
    for message in txn.scan(start, end, model.PUBLISH_TRIM_MAX + 1):
        if not is_over(record, message.key, message.value, sequence, cumulative):
            break
        pushed_out.append(message)
    if not pushed_out:
        return []
    released, newest = record.released, model.sequence_of(pushed_out[-1].key)
    live = [one for one in pushed_out if model.sequence_of(one.key) >= record.first_sequence]
    stops_early, groups = txn.format >= features.SHARED_QUOTAS, []
    for group in groups_behind(txn, namespace, topic, record, newest):
        groups.append(group)
        for message in live if stops_early else ():
            group.check_room(record, message, sequence)
    if record.released != released:
        model.write_topic(txn, namespace, topic, record)
    for message, group in product(() if stops_early else live, groups):
        group.check_room(record, message, sequence)
    for message, group in product(live[: model.PUBLISH_TRIM_MAX], groups):
        group.keep(message)
    return pushed_out


def start_trimming(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Start the timer that deletes the excess messages, unless it is running."""
    if not record.is_trimming:
        record.is_trimming = True
        txn.set_timer(model.key_of("trim", namespace, topic), SLICE_PAUSE_MS)
        model.write_topic(txn, namespace, topic, record)


def is_over(record: TopicRecord, key: bytes, value: bytes, last: int, cumulative: int) -> bool:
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


def trim(
    txn: DomainTxn, namespace: str, topic: str, record: TopicRecord, surplus_up_to: int = 0
) -> None:
    """Delete a slice of the excess messages, and set the timer if there are more.

    In format 10, the messages up to the sequence ``surplus_up_to`` also count as excess. The caller
    writes the changed record.
    """
    newest = model.last_message(txn, namespace, topic, record.first_sequence)
    last = record.first_sequence - 1 if newest is None else model.sequence_of(newest.key)
    cumulative = 0 if newest is None else model.decode_head(newest.value).cumulative
    slice_max = SLICE_MAX if txn.format >= features.LARGE_TRIM_SLICES else SLICE_MAX_BEFORE_4
    oldest = txn.scan(*model.messages(namespace, topic), limit=slice_max + 1)
    may_last_expire = txn.format < features.LAST_MESSAGE_KEPT
    expired_up_to = max(record.aged, surplus_up_to)

    def is_excess(message: KeyValue) -> bool:
        sequence = model.sequence_of(message.key)
        is_expired = sequence <= expired_up_to and (sequence != last or may_last_expire)
        return is_over(record, message.key, message.value, last, cumulative) or is_expired

    over, excess = 0, list(takewhile(is_excess, oldest))
    up_to = model.sequence_of(excess[-1].key) if excess else 0
    groups = list(groups_behind(txn, namespace, topic, record, up_to)) if excess else []
    for message in excess:
        is_retained = model.sequence_of(message.key) >= record.first_sequence
        if is_retained and any(group.blocks(record, message) for group in groups):
            break
        over += 1
    if groups:
        skip_removed(txn, namespace, topic, record, oldest[:slice_max][:over])
    for message in oldest[:slice_max][:over]:
        for group in groups if model.sequence_of(message.key) >= record.first_sequence else ():
            group.keep(message)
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
    key = model.key_of("trim", namespace, topic)
    if record.is_trimming:
        txn.set_timer(key, SLICE_PAUSE_MS)
    else:
        txn.cancel_timer(key)
