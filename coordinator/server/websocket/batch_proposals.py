"""Add the plain changes of a frame to the turn's batch together, as they need no handler."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from coordinator.api.dispatch import applied
from coordinator.api.limits.untrusted import is_kept_from_log
from coordinator.replica.effects import VALID_MS, Proposal

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.server.websocket.connection import WebSocketConnection
    from coordinator_sdk.protocol.codec import Request


def propose_batch(
    connection: WebSocketConnection,
    requests: list[Request[Any]],
    start: int,
    is_plain: Callable[[Any], bool],
) -> int | None:
    """Propose consecutive plain requests of the same type.

    Args:
        connection: The connection that received them.
        requests: All requests of the frame.
        start: The index of the first request of the batch.
        is_plain: The `Change.is_plain` of that request's type.

    Returns:
        How many were proposed. The next request must be served individually: it has another type,
        is not plain, or may be a retry. None if all requests of the frame must be served
        individually.
    """
    node = connection.node
    caller = connection.caller
    client = caller.client
    actor = caller.actor
    first_id = max(connection.first_id, 1)
    if actor and is_kept_from_log(node, caller):
        return None
    if not client or (not actor and node.machine.auth.enabled) or not node.open_batch():
        return None
    now_ms = node.replica.now_ms
    sent_ms = connection.sent_ms
    until_ms = (min(sent_ms, now_ms) if sent_ms > 0 else now_ms) + VALID_MS
    floor = connection.floor
    origin = caller.origin
    answer_batch = connection.answer_batch
    auth_revision, scope = (caller.auth_revision, caller.scope) if actor else (0, "")
    kind = type(requests[start].body)
    proposals: list[Proposal] = []
    for request in requests[start:] if start else requests:
        id = request.id
        body = request.body
        if type(body) is not kind or id < first_id or not is_plain(body):
            break
        proposals.append(
            Proposal(
                body,
                partial(applied, connection, id),
                client,
                id,
                floor,
                actor,
                origin,
                since_ms=now_ms,
                auth_revision=auth_revision,
                scope=scope,
                until_ms=until_ms,
                answer_all=answer_batch,
            )
        )
    if node.traffic.wants_sample and proposals:
        node.traffic.time(proposals)
    if proposals and not node.replica.propose_all(proposals):
        return None
    return len(proposals)
