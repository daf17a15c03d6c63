"""List the open streams at this member, and how far each is behind."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from heapq import nlargest
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.checks import limit_check
from coordinator.api.connection import Connection
from coordinator.api.registry import Live, Operation
from coordinator.api.route import Route
from coordinator_sdk.protocol.cluster import StreamInfo, StreamList, StreamListResult
from coordinator_sdk.protocol.kv import Watch

if TYPE_CHECKING:
    from coordinator.state.keyspace.watcher import Lag

LIMIT_MAX: Final = 10_000
STREAMS_PER_TURN: Final = 1000
"""How many streams are scanned in one turn."""
_NAMED_BY: Final = ("name", "service", "pattern", "topic")
"""The request fields that name the object of a domain's stream."""

Connections = Callable[[], Iterable[Connection]]


def operations(connections: Connections) -> dict[type[Any], Operation]:
    """Return the operation that lists the streams of ``connections``."""
    route = Route("GET /cluster/streams", "List the streams that this member serves")
    return {StreamList: Live(partial(_list, connections), limit_check(LIMIT_MAX), route=route)}


async def _list(connections: Connections, connection: Connection, id: int, op: StreamList) -> None:
    node = connection.node
    hub = node.hub
    streams: list[StreamInfo] = []
    total = watches = 0
    async with node.turns:
        for client in list(connections()):
            for stream in list(client.streams):
                request = client.requests.get(stream)
                if request is None:
                    continue
                total += 1
                watches += type(request) is Watch
                streams.append(_stream_info(client, request, hub.lag_of(client.watches, stream)))
                if total % STREAMS_PER_TURN == 0:
                    streams = _slowest(streams, op.limit)
                    await node.turns.next()
    others = max(0, len(hub) - watches)
    result = StreamListResult(_slowest(streams, op.limit), total, others)
    await connection.answer_long(id, node.revision, result)


def _slowest(streams: list[StreamInfo], limit: int) -> list[StreamInfo]:
    return nlargest(limit, streams, key=lambda info: info.lag)


def _stream_info(connection: Connection, request: Any, lag: Lag | None) -> StreamInfo:
    caller = connection.caller
    info = StreamInfo(
        caller.origin, caller.actor, caller.client, str(request.__struct_config__.tag)
    )
    if type(request) is Watch:
        info.space, info.key, info.range_end = request.space, request.key, request.range_end
        if lag is not None:
            info.state, info.lag = lag.state.name.lower(), lag.behind
    else:
        info.namespace = getattr(request, "namespace", "")
        named = (getattr(request, field, "") for field in _NAMED_BY)
        info.name = next(filter(None, named), "")
    return info
