"""How delayed messages are published before cluster format 6. Pure."""

from coordinator.domains.topics import leftovers
from coordinator.domains.topics.delayed import records
from coordinator.state.domain import DomainTxn
from coordinator_sdk.errors import NotApplied
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import TopicPublish


def publish_delayed(txn: DomainTxn, due: KeyValue, retry_ms: int) -> int:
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
