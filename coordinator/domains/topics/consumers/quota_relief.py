"""Removes the acknowledged messages of work queues when a quota runs out. Pure.

A message stays if another group with ``hold`` has yet to handle it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import holding
from coordinator.state.keyspace.records import OVERHEAD_BYTES

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.topics import TopicPublish

EXAMINED_MIN: Final = 1000
"""How many messages of a queue an entry may examine, if it publishes nothing large."""
NEARLY_FULL_PERCENT: Final = 90
"""Acknowledgements leave the rest of a quota to other writes, such as the results of tasks."""


def after_publish(txn: DomainTxn, command: TopicPublish) -> None:
    """Make room for a message in a work queue: in that queue first, and then in the others."""
    namespace, topic = command.namespace, command.topic
    if txn.uses_quota(namespace, 100) and topic in (queues := holding.work_queues(txn, namespace)):
        for queue in dict.fromkeys([topic, *queues[: holding.HOLDERS_MAX]]):
            _trim(txn, namespace, queue, 100, EXAMINED_MIN + len(command.payload) // OVERHEAD_BYTES)


def after_acknowledgement(txn: DomainTxn, namespace: str, group: str) -> None:
    """Trim a group's topic, if it is a work queue and a quota is nearly full."""
    is_nearly_full = txn.uses_quota(namespace, NEARLY_FULL_PERCENT)
    if is_nearly_full and group in holding.work_queues(txn, namespace):
        _trim(txn, namespace, group, NEARLY_FULL_PERCENT, EXAMINED_MIN)


def _trim(txn: DomainTxn, namespace: str, topic: str, percent: int, limit: int) -> None:
    record = model.read_topic(txn, namespace, topic)
    if record is None or not txn.uses_quota(namespace, percent):
        return
    groups = holding.holding_groups(txn, namespace, topic)
    leaving: list[KeyValue] = []
    for message in txn.scan(*model.messages(namespace, topic, record.first_sequence), limit)[:-1]:
        holders = [group for group in groups if group.holds(message)]
        if not all(each.may_keep(message) or not each.blocks(record, message) for each in holders):
            break
        leaving.append(message)
        if holders:
            continue
        holding.skip_removed(txn, namespace, topic, record, leaving)
        for each in leaving:
            for group in groups:
                group.keep(each)
            txn.delete(each.key)
        leaving, record.first_sequence = [], model.sequence_of(message.key) + 1
        record.removal = model.removal_up_to(message, txn.revision)
        if not txn.uses_quota(namespace, percent):
            break
    model.write_topic(txn, namespace, topic, record)
