"""How topics age before cluster format 6. Pure."""

from coordinator.domains.topics import model, retention
from coordinator.domains.topics.consumers.holding import holding_groups
from coordinator.domains.topics.model import TopicRecord
from coordinator.state.domain import DomainTxn


def age_tick(txn: DomainTxn, namespace: str, topic: str, record: TopicRecord) -> None:
    """Delete the expired messages, including the newest one."""
    _, last = model.bounds(txn, namespace, topic, record)
    tick_ms = retention.age_tick_ms(record.retention.max_age_ms)
    record.marks.append(last)
    if len(record.marks) > -(-record.retention.max_age_ms // tick_ms):  # Rounded up.
        aged = record.marks.pop(0)
        if aged >= record.first_sequence:
            if holding_groups(txn, namespace, topic):
                record.aged = aged
                retention.trim(txn, namespace, topic, record)
            else:
                retention.drop_up_to(txn, namespace, topic, record, aged)
    if last < record.first_sequence:
        record.marks = []
    else:
        txn.set_timer(model.key_of("age", namespace, topic), tick_ms)
    model.write_topic(txn, namespace, topic, record)
