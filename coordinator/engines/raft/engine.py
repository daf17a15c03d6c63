"""The Raft engine, as a node sees it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.engines.raft.boot import Booted, boot
from coordinator.engines.raft.cluster_view import RaftClusterView
from coordinator.net.peers.network import StreamNetwork

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Config
    from coordinator.net.peers.interfaces import PeerNetwork
    from coordinator.net.tls.credentials import TlsCredentials
    from coordinator.node.cluster_view import ClusterHost
    from coordinator.node.environment import Environment
    from coordinator.replica.effects import OnEvents
    from coordinator.state.domain import Domain


class RaftEngine:
    """The `Engine` of a member that replicates the log with its peers. It owns the peer network."""

    _booted: Booted

    def __init__(self) -> None:
        self._network: PeerNetwork | None = None

    async def boot(
        self,
        config: Config,
        domains: Sequence[Domain],
        environment: Environment,
        on_events: OnEvents,
    ) -> Booted:
        """Open or create the data directory, and build the replica from it."""
        # The network comes first, so that wrong TLS files leave the data directory untouched.
        self._network = environment.open_network(config)
        self._booted = await boot(config, domains, environment, on_events)
        return self._booted

    def cluster_view(self, host: ClusterHost) -> RaftClusterView:
        """Build the booted member's view of its cluster, not yet started."""
        assert self._network is not None
        return RaftClusterView(self._booted, self._network, host)

    async def close(self) -> None:
        """Close the peer network."""
        if self._network is not None:
            await self._network.close()

    @property
    def peer_credentials(self) -> TlsCredentials | None:
        """The TLS credentials of the peer port; None without TLS."""
        network = self._network
        return network.credentials if isinstance(network, StreamNetwork) else None
