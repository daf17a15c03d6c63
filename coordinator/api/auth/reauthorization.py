"""Re-authorize open streams when users or roles change, or when a token expires."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Final, Protocol

from coordinator.api.auth.authorization import authorize
from coordinator.api.auth.caller import Caller
from coordinator_sdk.errors import CoordinatorError, PermissionDenied, Unauthenticated
from coordinator_sdk.protocol.auth import INVALID_TOKEN, PERMISSION_DENIED

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.auth.authentication import Authenticator
    from coordinator.api.connection import Connection
    from coordinator.node.node import Node

STREAMS_PER_TICK: Final = 5000
"""How many open streams one tick re-authorizes after users or roles have changed."""
CONNECTION_STREAMS: Final = 10
"""The cost of identifying a connection's user again, counted in streams."""
EXPIRY_GRACE_SECONDS: Final = 3.0
"""How long streams stay open after their token has expired, so that the client can send a new
one."""


class Reauthorizable(Protocol):
    """Has open streams that end when its caller loses the permission for them."""

    def reauthorize(self) -> int:
        """End the streams that the caller has lost permission for; return the cost in streams."""


class Reauthorizer:
    """Ends streams whose callers have lost permission by a logout or a change of users or roles.

    Args:
        node: The member.
        authenticator: Counts the logouts.
        connections: Lists every connection that may have streams.

    Attributes:
        calls: The open calls of etcd's clients, as keys.
    """

    def __init__(
        self,
        node: Node,
        authenticator: Authenticator,
        connections: Callable[[], Iterable[Reauthorizable]],
    ) -> None:
        self._node = node
        self._authenticator = authenticator
        self._connections = connections
        self.calls: dict[Reauthorizable, None] = {}
        self._checked = (-1, -1)  # The auth revision and the number of logouts at the last pass.
        self._waiting: deque[Reauthorizable] = deque()

    def tick(self) -> None:
        """Re-authorize a bounded number of streams; to be called several times a second."""
        if not self._waiting:
            state = (self._node.machine.auth.revision, self._authenticator.logouts)
            if state == self._checked:
                return
            self._checked = state
            self._waiting.extend(self._connections())
            self._waiting.extend(self.calls)
        budget = STREAMS_PER_TICK
        while self._waiting and budget > 0:
            budget -= 1 + self._waiting.popleft().reauthorize()


def reauthorize(connection: Connection) -> int:
    """Identify a connection's user again, and end the streams that this user may not have.

    Returns:
        The cost, in streams; see `CONNECTION_STREAMS`.
    """
    if connection.identify is not None:
        try:
            connection.set_caller(connection.identify())
        except CoordinatorError as error:
            is_enabled = connection.node.machine.auth.enabled
            if is_enabled and connection.is_awaiting_token:
                return CONNECTION_STREAMS
            connection.set_caller(Caller(origin=connection.caller.origin))
            if not is_enabled:
                connection.refuse(error)
                return CONNECTION_STREAMS
    return CONNECTION_STREAMS + end_unauthorized_streams(connection)


def expire(connection: Connection) -> None:
    """Log a connection out unless its token was renewed; its streams end after a grace period."""
    try:
        # The token may have been extended meanwhile, or the timer may have fired early.
        caller = connection.identify() if connection.identify is not None else Caller()
    except CoordinatorError:
        caller = Caller()
    caller = replace(caller, origin=connection.caller.origin)
    connection.set_caller(caller)
    if not caller.actor and connection.streams:
        connection.is_awaiting_token = True
        connection.set_expiry_timer(EXPIRY_GRACE_SECONDS, _end_expired_streams, connection)


def _end_expired_streams(connection: Connection) -> None:
    connection.is_awaiting_token = False
    end_unauthorized_streams(connection, Unauthenticated(INVALID_TOKEN, reason="expired"))


def end_unauthorized_streams(connection: Connection, reason: CoordinatorError | None = None) -> int:
    """End the streams of a connection for which its caller has no permission any more.

    Also call this after a login or logout on the connection.

    Args:
        connection: The connection.
        reason: The error that ends the streams; `PermissionDenied` by default.

    Returns:
        The number of streams that were checked.
    """
    streams = list(connection.streams)
    for id in streams:
        request = connection.requests.get(id)
        if request is None:
            continue
        try:
            authorize(connection.node, connection.caller, request)
        except CoordinatorError:
            connection.fail(id, reason or PermissionDenied(PERMISSION_DENIED))
    return len(streams)
