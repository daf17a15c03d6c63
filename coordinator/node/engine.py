"""The interface between a node and the engine that keeps its log."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Config
    from coordinator.net.tls.credentials import TlsCredentials
    from coordinator.node.cluster_view import ClusterHost, ClusterView
    from coordinator.node.environment import Environment
    from coordinator.node.opened import OpenedMember
    from coordinator.replica.effects import OnEvents
    from coordinator.state.domain import Domain


class Engine(Protocol):
    """Keeps the log of one node, which calls `boot`, `cluster_view` and `close` in that order."""

    async def boot(
        self,
        config: Config,
        domains: Sequence[Domain],
        environment: Environment,
        on_events: OnEvents,
    ) -> OpenedMember:
        """Open or create the data directory, and build the replica from it."""

    def cluster_view(self, host: ClusterHost) -> ClusterView:
        """Build the booted member's view of its cluster, not yet started."""

    async def close(self) -> None:
        """Release what the cluster view does not own. Also called if `boot` failed or never ran."""

    @property
    def peer_credentials(self) -> TlsCredentials | None:
        """The TLS credentials of the peer port; None without TLS or without such a port."""
