"""Connects the rules for garbage collection to a member that has its process to itself."""

from __future__ import annotations

import gc
from functools import partial
from typing import TYPE_CHECKING

from coordinator.node.old_objects import OldObjects
from coordinator.node.young_objects import YoungObjects

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.node import Node


def collect_on_ticks(node: Node) -> None:
    """Exclude all existing objects from collections, and check on each tick whether one is due."""
    gc.freeze()  # This happens only once, so the garbage among these objects is bounded too.
    young = YoungObjects()
    old = OldObjects(partial(count_records, node), partial(step_aside, node))
    node.on_tick.append(lambda: young.collect_if_overdue(node.machine.index))
    node.on_tick.append(lambda: old.collect_if_grown(node.replica.now_ms))


def count_records(node: Node) -> int:
    """Return how many keys, old versions and leases a member stores."""
    keyspace = node.keyspace
    keys = sum(len(store.live) for store in keyspace.stores)
    return keys + len(keyspace.superseded) + len(keyspace.late) + len(keyspace.leases)


def step_aside(node: Node, pause_ms: float, pause: Callable[[], None]) -> None:
    """Call ``pause``; a leader first transfers leadership if its followers might time out.

    If the transfer fails, the pause happens anyway, because memory must stay bounded.
    """
    is_long = pause_ms > node.config.election_timeout_ms / 2
    if is_long and node.replica.is_leader and node.cluster.has_successor:
        node.cluster.membership.transfer(0, lambda _: node.soon(pause))
    else:
        pause()
