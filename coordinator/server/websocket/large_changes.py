"""Count the large changes of one WebSocket against the member's budget."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.limits.large_changes import COUNTED_CHANGES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.api.limits.large_changes import LargeChangeBudget
    from coordinator.server.websocket.connection import WebSocketConnection
    from coordinator_sdk.protocol.codec import Request


class ConnectionLargeChanges:
    """Tracks one WebSocket's share of the `LargeChangeBudget`."""

    def __init__(self, connection: WebSocketConnection, budget: LargeChangeBudget) -> None:
        self._connection = connection
        self._budget = budget
        self._sizes: dict[int, int] = {}

    def take(self, requests: Sequence[Request[Any]], size: int) -> None:
        """Count a large message until the first change in it is answered; the others soon follow.

        Messages without one of `COUNTED_CHANGES` may wait for other clients; they do not count.
        """
        id = next((each.id for each in requests if isinstance(each.body, COUNTED_CHANGES)), None)
        if id is None or id in self._sizes:
            return
        self._sizes[id] = size
        self._connection.opening.add(id)  # So that `answered` is called.
        self._budget.take(size, self._connection)

    def answered(self, id: int) -> None:
        """Release the bytes counted for one of the connection's `opening` requests, if any."""
        self._connection.opening.discard(id)
        if size := self._sizes.pop(id, 0):
            self._budget.release(size)

    def end(self) -> None:
        """Release everything, as the client is gone."""
        self._budget.waiting.pop(self._connection, None)
        sizes, self._sizes = self._sizes, {}
        self._budget.release(sum(sizes.values()))
