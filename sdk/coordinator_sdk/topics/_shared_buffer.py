"""One bounded buffer for the subscriptions of a reader, which take turns to be read.

Credit keeps the busy subscriptions within half of the buffer, so that a quiet one finds room.
Credit alone is no bound, because it counts messages, and each subscription has some. Messages that
arrive at a full buffer are therefore discarded, and their subscription is *paused*: it is closed
without having advanced. Paused subscriptions are reopened in order, each with room reserved for its
next message, and the server sends the discarded messages again.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from typing import TYPE_CHECKING, Final

from .._connection.client_stream import CREDIT_ITEMS
from .._parts.timeouts import NO_TIMEOUT
from ..protocol.topics import TopicMessages, TopicReady
from ._message_stream import BUFFER_BYTES_MAX, MessageStream

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._connection.connection import ClusterConnection
    from ..protocol.topics import TopicGap, TopicItem, TopicMessage, TopicSubscribe
    from ._checkpoint import Checkpoint

FIRST_CREDIT: Final = 32
"""The credit of a subscription while the size of its messages is unknown."""
MESSAGE_OVERHEAD_BYTES: Final = 512
HEADER_OVERHEAD_BYTES: Final = 192
"""Estimates of the memory that Python needs beyond the text and the payload."""
RESERVATION_SECONDS: Final = 2.0
"""How long room stays reserved for a reopened subscription, whose message may no longer exist."""


class SharedBuffer:
    """The unread messages of several subscriptions.

    Attributes:
        used_bytes: The size of the unread messages and of the reservations.
        turns: The subscriptions that have a message or an error to be read, next first.
        paused: The paused subscriptions, oldest first, each with the size of its next message.
        waiter: The future on which the reader waits for a turn.
    """

    def __init__(self) -> None:
        self.used_bytes = 0
        self.turns: deque[SharingStream] = deque()
        self.paused: OrderedDict[SharingStream, int] = OrderedDict()
        self.waiter: asyncio.Future[None] | None = None

    def wake(self) -> None:
        """Wake the reader, if it is waiting."""
        if self.waiter is not None and not self.waiter.done():
            self.waiter.set_result(None)

    def free(self, size: int) -> None:
        """Make room, and give it to the paused subscriptions."""
        self.used_bytes -= size
        while self.paused and self.used_bytes < BUFFER_BYTES_MAX:
            stream, needed = self.paused.popitem(last=False)
            stream.resume(needed)


class SharingStream(MessageStream):
    """A subscription whose messages count toward a `SharedBuffer`.

    Attributes:
        settled: Set once it has become active, has failed or was discarded.
        has_turn: Whether it is in the buffer's ``turns``.
        is_discarded: Whether it has ended, and its unread messages were dropped.
    """

    def __init__(
        self,
        connection: ClusterConnection,
        buffer: SharedBuffer,
        body: TopicSubscribe,
        on_gap: Callable[[TopicGap], None] | None,
        checkpoint: Checkpoint | None,
    ) -> None:
        super().__init__(body, FIRST_CREDIT, on_gap, checkpoint)
        self.bind(connection)
        self.settled = asyncio.Event()
        self.has_turn = False
        self.is_discarded = False
        self._connection = connection
        self._shared = buffer
        self._sizes: deque[int] = deque()
        """The size of each unread message."""
        self._reserved_bytes = 0
        self._expiry: asyncio.TimerHandle | None = None

    # ------------------------------------------------------------- receiving

    def _handle_item(self, item: TopicItem, size: int) -> None:
        if type(item) is TopicMessages and item.messages and not self._has_room(item.messages):
            self._pause(_memory_of(item.messages[0]))
            return
        if self._reserved_bytes and type(item) is TopicReady and self._expiry is None:
            loop = self._connection.own_loop
            self._expiry = loop.call_later(RESERVATION_SECONDS, self._end_reservation)
        super()._handle_item(item, size)

    def _has_room(self, messages: list[TopicMessage]) -> bool:
        if self._shared.used_bytes < BUFFER_BYTES_MAX:
            return True
        return sum(map(_memory_of, messages)) <= self._reserved_bytes

    def _adjust_credit(self, size: int, count: int) -> None:
        """Count the messages that were just buffered, and fit the credit to a fair share."""
        shared, items = self._shared, self.items
        sizes = [_memory_of(items[index]) for index in range(len(self._sizes) - len(items), 0)]
        if not sizes:
            return  # All were duplicates.
        added = sum(sizes)
        self._sizes += sizes
        shared.used_bytes += added
        if self._reserved_bytes:
            self._end_reservation()
        busy = len(shared.turns) + len(shared.paused) + (not self.has_turn)
        share = BUFFER_BYTES_MAX * len(sizes) // (2 * busy * added)
        credit = min(share, 2 * self.credit, CREDIT_ITEMS) or 1
        self.owed += credit - self.credit
        self.credit = credit

    def _establish(self) -> None:
        if not self.ready:
            self.ready = True
            self.settled.set()

    def _notify(self) -> None:
        if self.error is not None:
            self.settled.set()
        is_readable = self.items or (self.ready and self.error is not None)
        if is_readable and not (self.has_turn or self.is_discarded):
            self.has_turn = True
            self._shared.turns.append(self)
            self._shared.wake()

    # ------------------------------------------------------------- pausing

    def _pause(self, needed: int) -> None:
        self._connection.close_stream(self)
        self._shared.paused[self] = needed
        self._end_reservation()

    def resume(self, needed: int) -> None:
        """Reopen it for one message, and reserve ``needed`` bytes for that."""
        self._reserved_bytes = needed
        self._shared.used_bytes += needed
        self.credit = 1
        self.closed = False
        if not self._connection.closed:
            self._connection.open(self, NO_TIMEOUT)

    def _end_reservation(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
            self._expiry = None
        reserved, self._reserved_bytes = self._reserved_bytes, 0
        self._shared.free(reserved)

    # ------------------------------------------------------------- reading

    def take(self) -> TopicMessage:
        """Use the turn that was just removed from ``turns``, and queue for another if needed."""
        shared = self._shared
        message = self.items.popleft()
        self.owed += 1
        if self.owed * 2 >= self.credit:
            self._connection.grant(self, self.credit_due())
        if self.items or self.error is not None:
            shared.turns.append(self)
        else:
            self.has_turn = False
            self._progress.advance(1)  # Frees the records of all but the message that may return.
        shared.free(self._sizes.popleft())
        return message

    def put_back(self, message: TopicMessage) -> None:
        """Undo the last `take`."""
        if not self.is_discarded:
            self.items.appendleft(message)
            self._sizes.appendleft(_memory_of(message))
            self._shared.used_bytes += self._sizes[0]
            self.owed -= 1
            self._notify()

    def discard(self) -> None:
        """End it, and drop its unread messages; its checkpoint stays before them."""
        shared = self._shared
        self.is_discarded = True
        self._connection.close_stream(self)
        self._progress.drop_unread(len(self.items))
        self.items.clear()
        if self.has_turn:
            self.has_turn = False
            shared.turns.remove(self)
        shared.paused.pop(self, None)
        shared.free(sum(self._sizes))
        self._sizes.clear()
        self._end_reservation()
        self.settled.set()


def _memory_of(message: TopicMessage) -> int:
    size = MESSAGE_OVERHEAD_BYTES + len(message.topic) + len(message.payload)
    if message.headers:
        for name, value in message.headers.items():
            size += HEADER_OVERHEAD_BYTES + len(name) + len(value)
    return size
