"""Limit the memory of large changes that are in flight, by pausing the clients that send them.

Until it is applied, a change is in memory several times: as a request, an entry and a record. While
the large ones together exceed the limit, the member stops reading from connections that send large
messages, whatever their protocol. Nothing is refused.
"""

from __future__ import annotations

from typing import Protocol

from coordinator_sdk.protocol.kv import Put, Txn
from coordinator_sdk.protocol.publishing import TopicPublishMany
from coordinator_sdk.protocol.topics import TopicPublish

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
