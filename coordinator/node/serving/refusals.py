"""Refuses commands that this member cannot take now, before they go to the leader."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator_sdk.errors import NoSpace, Unavailable

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator_sdk.errors import NotApplied


def refusal_of(node: Node, body: Any, client: int, sequence: int) -> NotApplied | None:
    """Return the error that refuses a command now; None if it may be proposed or forwarded.

    A full disk refuses only on the leader, and never a retry that was already applied, which stores
    nothing more.
    """
    if node.refusal is not None:
        return node.refusal
    if not node.is_disk_full or type(body) not in node.machine.consuming:
        return None
    if not node.replica.standing.is_leader or node.machine.requests.has(client, sequence):
        return None
    if node.group.has_successor:
        return Unavailable("the disk of this member is full; another one takes over")
    return NoSpace("the disk of this member is full; free some space", limit="disk")
