"""Connects the rules for garbage collection to a member that has its process to itself."""

from __future__ import annotations

import gc
from typing import TYPE_CHECKING, Final

from coordinator.node.old_objects import OldObjects
from coordinator.node.young_objects import YoungObjects

if TYPE_CHECKING:
    from collections.abc import Sized

    from coordinator.node.node import Node

RECORDS_PER_CONNECTION: Final = 8
"""A WebSocket, with its caller's rights and a stream, accounts for as much as so many records."""


def collect_on_ticks(node: Node, websockets: Sized) -> None:
    """Exclude all existing objects from collections, and check on each tick whether one is due."""
    gc.freeze()  # This happens only once, so the garbage among these objects is bounded too.
    young = YoungObjects()
    old = OldObjects(lambda: count_records(node, websockets))
    node.on_tick.append(lambda: young.collect_if_overdue(node.machine.index))
    node.on_tick.append(lambda: old.collect_if_grown(node.replica.now_ms))


def count_records(node: Node, websockets: Sized = ()) -> int:
    """Return how many keys, old versions, leases and deadlines a member stores.

    Deadlines count because a member creates them all when it becomes the leader. If that growth
    caused a collection, its pause could cause the next election. Connections count because the
    pause would drive away the clients that have just arrived from a restarting member.
    """
    keyspace = node.keyspace
    keys = sum(len(store.live) for store in keyspace.stores)
    versions = len(keyspace.superseded) + len(keyspace.late)
    connections = RECORDS_PER_CONNECTION * len(websockets)
    return connections + keys + versions + len(keyspace.leases) + node.replica.clock.deadline_count
