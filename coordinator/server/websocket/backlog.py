"""The requests of one WebSocket that have been read and have not started yet.

Connections take turns, so a burst mainly delays the client that sent it. To keep sessions alive
meanwhile, a renewal can overtake up to 256 KiB of queued requests, but never a login or ``hello``.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from coordinator.node.clients.shares import READ_AHEAD_BYTES
from coordinator_sdk.protocol.auth import Login, Reauthenticate
from coordinator_sdk.protocol.kv import LeaseKeepAlive, Put, Range
from coordinator_sdk.protocol.topics import TopicPublish

if TYPE_CHECKING:
    from coordinator_sdk.protocol.codec import Request

CREDENTIALS: Final = (Login, Reauthenticate)
CHEAP: Final = frozenset((Put, Range, TopicPublish))
CHEAP_PER_REQUEST: Final = 4
"""This many of the `CHEAP` requests count as one request of a share."""
REQUEST_BYTES: Final = 64
"""What a decoded request counts as, in addition to its size in the message."""


@dataclass(slots=True)
class Message:
    """Requests that arrived in one message.

    Attributes:
        requests: The requests, in order.
        floor: The floor of the message. It takes effect when they start, so that it does not pass
            the requests of earlier messages.
        sent_ms: When the message was sent.
        size: The bytes that they count as until the last of them has started.
    """

    requests: list[Request[Any]]
    floor: int
    sent_ms: int
    size: int = 0


class Backlog:
    """Waiting requests in their order, except that renewals come first.

    Attributes:
        count: The number of waiting requests.
        renewals: The waiting renewals, which overtake the other requests.
    """

    __slots__ = ("_bytes", "_last_credential", "_messages", "count", "renewals")

    def __init__(self) -> None:
        self.count = self._bytes = 0
        self.renewals: list[Message] = []
        self._messages: deque[Message] = deque()
        self._last_credential: Message | None = None
        """The last waiting message with a credential; renewals may need it, so they wait."""

    @property
    def is_full(self) -> bool:
        """Whether so many bytes wait that no more should be read."""
        return self._bytes >= READ_AHEAD_BYTES

    def add(self, message: Message, *, may_overtake: bool) -> None:
        """Append the requests of a message; with ``may_overtake``, its renewals go first."""
        requests = message.requests
        if not requests:
            return
        message.size += REQUEST_BYTES * len(requests)
        self.count += len(requests)
        self._bytes += message.size
        kinds = {type(request.body) for request in requests}
        if not kinds.isdisjoint(CREDENTIALS):
            self._last_credential = message
        if LeaseKeepAlive in kinds and may_overtake and self._last_credential is None:
            renewals = [each for each in requests if type(each.body) is LeaseKeepAlive]
            message.requests = [each for each in requests if type(each.body) is not LeaseKeepAlive]
            size = message.size // 2 if message.requests else message.size
            message.size -= size
            self.renewals.append(Message(renewals, 0, message.sent_ms, size))
        if message.requests:
            self._messages.append(message)

    def put_back(self, request: Request[Any], sent_ms: int) -> None:
        """Make a request that was taken the next one again."""
        self.count += 1
        self._messages.appendleft(Message([request], 0, sent_ms))

    def take(self, most: int) -> Message:
        """Remove and return the next requests: at most ``most``, and all of one message."""
        messages = self.renewals or self._messages
        message = messages[0]
        if len(message.requests) > most:
            self.count -= most
            taken = Message(message.requests[:most], message.floor, message.sent_ms)
            del message.requests[:most]
            return taken
        del messages[0]
        self.count -= len(message.requests)
        self._bytes -= message.size
        if message is self._last_credential:
            self._last_credential = None
        return message

    def take_share(self, share: float, most: int) -> tuple[Message, float]:
        """Like `take`, but limited to ``share`` requests; also return what is left of the share."""
        count = 0
        for request in (self.renewals or self._messages)[0].requests:
            share -= 1 / CHEAP_PER_REQUEST if type(request.body) in CHEAP else 1
            count += 1
            if share <= 0 or count == most:
                break
        return self.take(count), share

    def clear(self) -> None:
        """Drop all requests."""
        self.count = self._bytes = 0
        self.renewals.clear()
        self._messages.clear()
        self._last_credential = None
