"""Limit the memory of large changes that are in flight, by pausing the clients that send them.

Until it is applied, a change is in memory several times: as a request, an entry and a record. While
the large ones together exceed the limit, the member stops reading from connections that send large
messages, whatever their protocol. Nothing is refused.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from coordinator_sdk.protocol.kv import Put, Txn
from coordinator_sdk.protocol.publishing import TopicPublishMany
from coordinator_sdk.protocol.topics import TopicPublish

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any

    from coordinator.server.websocket.connection import WebSocketConnection
    from coordinator_sdk.protocol.codec import Request

SMALL_BYTES = 16_384
"""Messages up to this size are not counted, because the limit on requests in flight bounds them.
They are also small enough to copy when a frame's header and body are joined."""
COUNTED_CHANGES = (Put, Txn, TopicPublish, TopicPublishMany)
"""The changes that may be large and are answered as soon as the log has them."""


class LargeSender(Protocol):
    """A connection that sends large messages."""

    def pause_requests(self) -> None:
        """Pause reading from the client."""

    def resume_requests(self) -> None:
        """Resume reading; does nothing if the client is gone."""


class LargeChangeBudget:
    """Counts the bytes of the large changes of all connections.

    Attributes:
        held_bytes: The size of all large changes in flight.
        bytes_max: Above this size, connections that send large messages are paused.
        waiting: The paused connections, in the order in which they are resumed.
    """

    def __init__(self, bytes_max: int) -> None:
        self.held_bytes = 0
        self.bytes_max = bytes_max
        self.waiting: dict[LargeSender, None] = {}

    def take(self, size: int, sender: LargeSender | None = None) -> None:
        """Count a large change, and pause its connection if the budget is exceeded."""
        self.held_bytes += size
        if sender is not None:
            self.check(sender)

    def check(self, sender: LargeSender) -> None:
        """Pause a connection that sends a large message, if the budget is exceeded."""
        if self.held_bytes > self.bytes_max and sender not in self.waiting:
            self.waiting[sender] = None
            sender.pause_requests()

    def release(self, size: int) -> None:
        """Release the bytes of a change that is answered, or whose client is gone."""
        self.held_bytes -= size
        while self.waiting and self.held_bytes <= self.bytes_max:
            sender = next(iter(self.waiting))
            del self.waiting[sender]
            sender.resume_requests()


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
