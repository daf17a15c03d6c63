"""The engine for a log that another system keeps, as a node sees it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.engines.shared.boot import BootedReplica, boot_replica
from coordinator.engines.shared.cluster_view import SharedClusterView

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.config import Config
    from coordinator.engines.shared.core.ports import SharedLog
    from coordinator.node.cluster_view import ClusterHost
    from coordinator.node.environment import Environment
    from coordinator.replica.effects import OnEvents
    from coordinator.state.domain import Domain


class SharedEngine:
    """The `Engine` of a replica whose log etcd or PostgreSQL keeps.

    Args:
        shared_log: The log, which is not open yet.
    """

    _booted: BootedReplica

    def __init__(self, shared_log: SharedLog) -> None:
        self._shared_log = shared_log

    async def boot(
        self,
        config: Config,
        domains: Sequence[Domain],
        environment: Environment,
        on_events: OnEvents,
    ) -> BootedReplica:
        """Open or create the data directory, and build a replica from the newest state."""
        self._booted = await boot_replica(config, domains, environment, on_events, self._shared_log)
        return self._booted

    def cluster_view(self, host: ClusterHost) -> SharedClusterView:
        """Build the booted replica's view of its cluster, not yet started."""
        return SharedClusterView(self._booted, host)

    async def close(self) -> None:
        """Do nothing: the cluster view closes the log when it stops, and so does a failed boot."""

    @property
    def peer_credentials(self) -> None:
        """None, because replicas have no peer port."""
