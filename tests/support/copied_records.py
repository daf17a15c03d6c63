"""Fills a member with many objects quickly, by copying the records of one."""

from __future__ import annotations

from coordinator.node.node import Node
from coordinator.state.keyspace.records import SYSTEM


def copy_records(node: Node, original: str, first: int, end: int) -> None:
    """Copy all system records that contain a name, under numbered names."""
    keyspace, name = node.keyspace, original.encode()
    stored = [record for key, record in keyspace.stores[SYSTEM].live.items() if name in key]
    txn = keyspace.begin()
    for number in range(first, end):
        other = b"n%05d" % number
        for record in stored:
            key, value = record.key.replace(name, other), record.value.replace(name, other)
            txn.put(SYSTEM, key, value, record.lease)
    node.hub.publish(txn.revision, txn.commit().events)
