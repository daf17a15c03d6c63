"""How topics age and publish planned messages before cluster format 6. Pure."""

from coordinator.domains.topics import leftovers, model, retention
from coordinator.domains.topics.consumers.holding import holding_groups
from coordinator.domains.topics.model import TopicRecord
from coordinator.domains.topics.planned import records
from coordinator.state.domain import DomainTxn
from coordinator_sdk.errors import NotApplied
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import TopicPublish


def age_tick(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete the expired messages, including the newest one."""
    _, last = model.bounds(txn, namespace, topic, record)
    tick_ms = retention.age_tick_ms(record.retention)
    record.marks.append(last)
    if len(record.marks) > -(-record.retention.max_age_ms // tick_ms):  # Rounded up.
        aged = record.marks.pop(0)
        if aged >= record.first_sequence:
            if holding_groups(txn, namespace, topic, record.first_sequence):
                record.aged = aged
                retention.trim(txn, namespace, topic, record)
            else:
                retention.drop_up_to(txn, namespace, topic, record, aged)
    if last < record.first_sequence:
        record.marks = []
    else:
        txn.set_timer(model.timer_key("age", namespace, topic), tick_ms)
    model.write_topic(txn, namespace, topic, record)


def publish_planned(txn: DomainTxn, due: KeyValue, retry_ms: int) -> int:
    """Publish a due message, or postpone it alone until ``retry_ms``; return its size."""
    place = records.Due.of(due.key)
    stored = records.message_at(txn, place)
    message = records.decode(stored.value)
    records.remove(txn, stored)
    if leftovers.is_leftover(txn, place.namespace, place.topic, stored):
        return 0
    id = place.id if message.is_named else ""
    body = TopicPublish(place.namespace, place.topic, message.payload, message.headers, id=id)
    try:
        txn.perform(body)
    except NotApplied:  # Retry later, so that it does not block the others.
        records.reschedule(txn, stored, place._replace(at_ms=retry_ms))
    return len(message.payload)
