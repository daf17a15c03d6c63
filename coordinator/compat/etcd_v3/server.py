"""Build etcd's services, and the HTTP/2 protocol that serves them."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from coordinator.api.dispatch import Dispatcher
from coordinator.api.registry import Change
from coordinator.compat.etcd_v3.calls import Headers, Served
from coordinator.compat.etcd_v3.http2.connection import Http2Connection
from coordinator.compat.etcd_v3.http2.grpc_router import GrpcRouter
from coordinator.compat.etcd_v3.service_records import ServiceRecords
from coordinator.compat.etcd_v3.services.auth import AuthService
from coordinator.compat.etcd_v3.services.elections import ElectionService
from coordinator.compat.etcd_v3.services.health import HealthService
from coordinator.compat.etcd_v3.services.kv import KVService
from coordinator.compat.etcd_v3.services.leases import LeaseService
from coordinator.compat.etcd_v3.services.locks import LockService
from coordinator.compat.etcd_v3.services.maintenance import MaintenanceService
from coordinator.compat.etcd_v3.services.members import MemberService
from coordinator.compat.etcd_v3.services.service import Shared
from coordinator.compat.etcd_v3.services.watches import WatchService
from coordinator.config.values import dns_zone
from coordinator_sdk.protocol.auth import AuthEnable

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.call_metrics import ClientBytes
    from coordinator.compat.etcd_v3.calls import Call, CallHandler, OpenHandler
    from coordinator.node.node import Node
    from coordinator.operations.maintenance import Backups
    from coordinator.server.serving import MakeHttp2, Serving

SERVICES = (
    KVService,
    WatchService,
    LeaseService,
    MemberService,
    MaintenanceService,
    AuthService,
    LockService,
    ElectionService,
    HealthService,
)


def services(serving: Serving, backups: Backups) -> dict[str, Served]:
    """Build all services, and return their methods by path.

    Args:
        serving: The state that all connections share.
        backups: Makes the files that the Snapshot call sends.
    """
    node = serving.node
    zones = tuple(map(dns_zone, node.config.dns_zones))
    service_records = ServiceRecords(node, zones) if zones else None
    operations = _unchecked(serving.dispatcher, service_records)
    shared = Shared(serving, Headers(node), operations, backups, service_records)
    return {
        served.method.path: served
        if served.open_handler is None
        else replace(served, open_handler=partial(_open_unless_refused, node, served.open_handler))
        for service in SERVICES
        for served in service(shared).methods()
    }


def _unchecked(dispatcher: Dispatcher, service_records: ServiceRecords | None) -> Dispatcher:
    """Copy a dispatcher without our request checks: the services apply etcd's rules instead."""
    operations = {
        kind: replace(operation, check=None, checks_fields=True)
        for kind, operation in dispatcher.operations.items()
    }
    # Like etcd, enable authentication even if root can't log in: it may have only a certificate.
    enable = operations[AuthEnable]
    assert isinstance(enable, Change)
    operations[AuthEnable] = replace(enable, admit=None)
    if service_records is not None:
        operations = service_records.operations(operations)
    return Dispatcher(dispatcher.node, [operations], dispatcher.limits, dispatcher.accounts)


def _open_unless_refused(node: Node, open_handler: OpenHandler, call: Call) -> CallHandler:
    """Open the handler of a streaming call, unless this member refuses all requests.

    Raises:
        Unavailable: The reason why it does.
    """
    if node.refusal is not None:
        raise node.refusal
    return open_handler(call)


def http2(serving: Serving, served: dict[str, Served], client_bytes: ClientBytes) -> MakeHttp2:
    """Return the factory of the protocol objects for HTTP/2 connections.

    Its arguments are those of `LazyEtcdServer.http2`.
    """
    router = GrpcRouter(served)
    serving.node.on_refusal.append(router.end_streams)
    serving.node.cluster.leader_watch.on_lost.append(router.end_streams_needing_leader)
    return partial(Http2Connection, serving, router.start, client_bytes)
