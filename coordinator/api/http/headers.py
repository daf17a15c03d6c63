"""The response headers that identify the answering member and its state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.http.conversion import format_id

if TYPE_CHECKING:
    from coordinator.node.node import Node


def age_header(node: Node) -> dict[str, str]:
    """Build the header that says how stale an answer may be while there is no leader."""
    age_ms = node.cluster.leader_watch.leaderless_ms
    return {"coordinator-leaderless-ms": str(age_ms)} if age_ms else {}


def member_headers(node: Node, revision: int) -> dict[str, str]:
    """Build the headers with the member, term and revision of an answer."""
    return age_header(node) | {
        "coordinator-cluster": format_id(node.cluster_id),
        "coordinator-member": format_id(node.member_id),
        "coordinator-term": str(node.term),
        "coordinator-revision": str(revision),
    }
