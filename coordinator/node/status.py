"""Builds the status of this member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator import __version__
from coordinator.state.keyspace.records import USER
from coordinator.wire.command import FORMAT
from coordinator_sdk.protocol.cluster import ClusterStatusResult

if TYPE_CHECKING:
    from coordinator.node.node import Node


def status_of(node: Node) -> ClusterStatusResult:
    """Return the status of a member."""
    standing = node.replica.standing
    keyspace = node.keyspace
    return ClusterStatusResult(
        node.cluster_id,
        node.member_id,
        node.name,
        __version__,
        node.group.leader,
        standing.role,
        standing.term,
        standing.last_index,
        node.machine.index,
        keyspace.revision,
        keyspace.compact_revision,
        keyspace.key_count(USER),
        keyspace.bytes_used,
        node.machine.quota_bytes,
        node.alarms(),
        watches=len(node.hub),
        leases=len(keyspace.leases),
        uptime_ms=node.uptime_ms,
        commit_index=standing.committed,
        format=node.machine.format,
        reads_format=FORMAT,
        differs_from=node.group.comparison.diverged_at(node.member_id),
        engine=node.group.engine,
        behind=node.group.behind,
    )


def client_urls(node: Node, *, others_only: bool = False) -> list[str]:
    """Return the client URLs of all members, this one's first."""
    own = node.member_id
    members = node.machine.members
    # Each member rotates the list to its own id, so that clients fail over to different members.
    order = sorted(members, key=lambda member: (member < own, member))
    urls = [] if others_only else list(node.config.advertise_client_urls)
    for member in order:
        if member != own:
            urls += [url for url in members[member].client_urls if url not in urls]
    return urls
