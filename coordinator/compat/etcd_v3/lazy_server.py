"""Load the etcd API when its first client connects, which saves start-up time and memory.

Message tables, Protocol Buffers and header compression are a large part of a member's imports, and
a member without etcd clients needs none of them.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Any

from coordinator.compat.etcd_v3 import server_metrics
from coordinator.compat.etcd_v3.call_metrics import ClientBytes

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Mapping

    from starlette.types import Receive, Scope, Send

    from coordinator.api.admission.connection_slots import ConnectionSlot
    from coordinator.compat.etcd_v3.call_metrics import CallMetrics
    from coordinator.compat.etcd_v3.calls import Served
    from coordinator.compat.etcd_v3.gateway import Gateway
    from coordinator.metrics import Metrics
    from coordinator.operations.maintenance import Backups
    from coordinator.server.serving import MakeHttp2, Serving

_CALL_LABELS = ("grpc_type", "grpc_service", "grpc_method")


class LazyEtcdServer:
    """Serves gRPC, and the JSON gateway as an ASGI application; loads both when needed.

    Args:
        serving: The state that all connections share.
        backups: Makes the files that the Snapshot call sends.
    """

    def __init__(self, serving: Serving, backups: Backups) -> None:
        self._serving = serving
        self._backups = backups
        self._client_bytes = ClientBytes()

    @staticmethod
    def covers(path: str) -> bool:
        """Whether a path belongs to the gateway."""
        return path.startswith("/v3") and path.split("/", 2)[1] in ("v3", "v3beta")

    @cached_property
    def served(self) -> Mapping[str, Served]:
        """The served methods by path."""
        from coordinator.compat.etcd_v3.server import services

        return services(self._serving, self._backups)

    def register(self, metrics: Metrics) -> None:
        """Register the metrics of calls; they have no samples before the first client."""
        metrics.section = "etcd clients"
        metrics.counter(
            "grpc_server_started_total",
            "Calls started by etcd clients, over gRPC or the JSON gateway.",
            lambda: [(each.labels, each.begun) for each in self._call_metrics()],
            _CALL_LABELS,
        )
        metrics.counter(
            "grpc_server_handled_total",
            "Completed calls.",
            lambda: [sample for each in self._call_metrics() for sample in each.handled()],
            (*_CALL_LABELS, "grpc_code"),
        )
        metrics.histograms(
            "grpc_server_handling_seconds",
            "Call duration; a stream counts as one call.",
            lambda: [(each.labels, each.times) for each in self._call_metrics() if each.begun],
            _CALL_LABELS,
        )

        client_bytes = self._client_bytes
        metrics.counter(
            "etcd_network_client_grpc_received_bytes_total",
            "Bytes received from clients over gRPC.",
            lambda: client_bytes.received,
        )
        metrics.counter(
            "etcd_network_client_grpc_sent_bytes_total",
            "Bytes sent to clients over gRPC.",
            lambda: client_bytes.sent,
        )
        server_metrics.register(metrics, self._serving)

    def _call_metrics(self) -> list[CallMetrics]:
        """Return the metrics of all methods; none while the services are not loaded."""
        served: Mapping[str, Served] = self.__dict__.get("served", {})
        return [served[path].metrics for path in sorted(served)]

    def http2(
        self, connections: set[Any], client: tuple[str, int], slot: ConnectionSlot
    ) -> asyncio.Protocol:
        """Make the protocol object for an HTTP/2 connection.

        Args:
            connections: uvicorn's set of all connections.
            client: The client's host and port.
            slot: The connection's place under the connection limit.
        """
        return self._http2(connections, client, slot)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request to the gateway."""
        await self._gateway(scope, receive, send)

    @cached_property
    def _http2(self) -> MakeHttp2:
        from coordinator.compat.etcd_v3.server import http2

        return http2(self._serving, dict(self.served), self._client_bytes)

    @cached_property
    def _gateway(self) -> Gateway:
        from coordinator.compat.etcd_v3.gateway import Gateway

        return Gateway(self._serving, self.served)
