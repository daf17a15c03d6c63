"""What the agent and the CLI may do beyond the public API; they are released with the SDK."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from ._base.cancellations import count_cancellations as count_cancellations
from ._connection.cluster_check import check_cluster
from ._connection.endpoints import parse_endpoint
from ._connection.renewal import margin as margin
from ._connection.websocket import WebSocket
from ._grants.time_limit import check_time_limit as check_time_limit
from ._workers.slot import time_limit_error as time_limit_error
from .cluster._backup_download import Download as Download

if TYPE_CHECKING:
    from ._connection.connection import ClusterConnection
    from ._parts.reader import Reader
    from ._workers.own_instances import OwnInstances
    from .client import Client
    from .protocol.services import ServiceItem
    from .services._watch_stream import NamespaceStream as NamespaceStream
    from .sessions import Session
    from .web import ServedPort


def connection_of(client: Client) -> ClusterConnection:
    """Return the client's current connection, to send a request or to control its workers."""
    return client._connection


def ticket_of(request: Any) -> Any:
    """Return the ticket that has set a grant's ``asked_to_leave``."""
    return request._ticket


def use_only_given_endpoints(client: Client) -> None:
    """Keep a client that has not connected yet from failing over to other members."""
    client._connection.use_only_given_endpoints()


async def check_address(url: str, cluster: int, timeout: float) -> None:
    """Return once a plain-text address has shown that it belongs to a cluster.

    Raises:
        CoordinatorError: It does not belong to that cluster.
        OSError: It did not answer.
    """
    socket = WebSocket(parse_endpoint(url), lambda _: None, lambda _: None, lambda: None)
    try:
        async with asyncio.timeout(timeout):
            await socket.dial(None, None, timeout)
            await check_cluster(socket, cluster)
    finally:
        socket.abort(ConnectionAbortedError())


async def disconnect(client: Client) -> None:
    """Close a client, and leave its sessions to their TTL."""
    await client._connection.stop()
    await client._reporter.close()


def watch_namespace(client: Client) -> tuple[Reader[ServiceItem], NamespaceStream]:
    """Return an iterator over the changes of all instances, and the stream behind it."""
    from ._parts.reader import Reader
    from .services._watch_stream import NamespaceStream

    stream = NamespaceStream(client.namespace)
    return Reader(client._connection, stream), stream


def mark_lost(session: Session, reason: str) -> None:
    """End a session locally, because the cluster no longer has it."""
    session._end(reason)


def set_failure(served: ServedPort, check: str, reason: str) -> None:
    """Record why a further check of a port fails; an empty reason means that it passes."""
    served._set_failure(check, reason)


def instances_of(served: ServedPort) -> OwnInstances:
    """Return what the client of a port knows about its instances."""
    instances: OwnInstances = served._client._connection.workers.instances
    return instances


def describe(served: ServedPort, **fields: Any) -> None:
    """Change a port's tags, metadata, zone, version or weight."""
    served._describe(**fields)
