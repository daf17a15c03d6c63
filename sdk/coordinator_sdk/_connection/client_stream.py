"""The client's end of a stream: buffering, flow control and resumption.

Pure. A stream buffers items until its reader takes them; for each one taken the server gets
*credit*, the right to send one more. After a broken connection the protocol state reopens it with
`ClientStream.request`, which asks for exactly what has not been received yet.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .calls import READ, decode_nothing

if TYPE_CHECKING:
    from asyncio import Future
    from collections.abc import Callable

    from msgspec import Raw

    from ..errors import CoordinatorError
    from ..protocol.requests import BaseRequest

T = TypeVar("T")

CREDIT_ITEMS = 1024
"""How many items the server may send ahead of the reader."""


class ClientStream(Generic[T]):
    """A stream of items.

    Attributes:
        id: Id of the request that opened it on this connection; 0 while there is none.
        mode: ``READ`` if opening it may be repeated freely, otherwise ``CHANGE``.
        decode: Decodes the answer to the opening request.
        items: Received and not yet read.
        ready: Whether the server has confirmed it, at least once.
        closed: Whether its reader has closed it.
        error: The error that ended it.
        resumes: How often it was reopened after a broken connection.
        attempts: Retryable failures since the last item.
        wake: Called when there is something new for the reader.
        owed: Items read or dropped since the server last got credit.
        read: Decodes an item once for all streams that receive it; None to use `deliver`.
        ends_itself: Whether the server ends it by itself, so that closing sends no `Cancel`.
        _is_resumable: Whether it misses nothing when it is reopened on another connection.
        _denial: The error with which a revocation interrupted it, until it is open again.
    """

    mode = READ
    credit = CREDIT_ITEMS
    ends_itself = False
    _is_resumable = True
    _denial: CoordinatorError | None = None
    read: Callable[[Raw], Any] | None = None

    def __init__(self) -> None:
        self.id = 0
        self.decode: Callable[[Raw], Any] = decode_nothing
        self.items: deque[T] = deque()
        self.ready: bool = False
        self.closed = False
        self.error: Exception | None = None
        self.resumes = 0
        self.attempts = 0
        self.wake: Callable[[], None] | None = None
        self.owed: int = 0

    @property
    def awaited(self) -> Future[Any] | None:
        """The future that its opener waits for; None for a stream of continuous items."""
        return None

    # As the sink of the call that opens the stream.

    def done(self) -> bool:
        """Whether no more items will arrive."""
        return self.closed or self.error is not None

    def cancelled(self) -> bool:
        """Whether its reader has closed it."""
        return self.closed

    def set_result(self, result: Any, /) -> None:
        """Take the answer to the opening request."""
        self.answered(0, result)

    def set_exception(self, exception: BaseException, /) -> None:
        """End the stream with an error; buffered items can still be read."""
        if self.error is None and isinstance(exception, Exception):
            self.error = exception
            self._notify()

    # For subclasses to override.

    def request(self) -> BaseRequest[Any]:
        """Return the request that opens the stream at its resume point."""
        raise NotImplementedError

    def answered(self, revision: int, value: Any) -> None:
        """Handle the answer to the opening request; the stream is live from ``revision`` on."""
        self._establish()

    def deliver(self, raw: Raw) -> None:
        """Handle an encoded item."""
        raise NotImplementedError

    def deliver_decoded(self, item: Any) -> None:
        """Handle an item that `read` has decoded, and that other streams share."""
        raise NotImplementedError

    def survives(self, error: CoordinatorError) -> bool:
        """Whether the stream can be reopened after an error that is not retryable."""
        return False

    # The reader's side.

    def take(self) -> T:
        """Remove and return the oldest item."""
        item = self.items.popleft()
        self.owed += 1
        return item

    def credit_due(self) -> int:
        """Return the credit to grant the server now; 0 until half of it is used."""
        if self.owed * 2 < self.credit:
            return 0
        owed, self.owed = self.owed, 0
        return owed

    def room(self) -> int:
        """Return the credit for the opening request."""
        self.owed = 0
        return max(1, self.credit - len(self.items))

    def _establish(self) -> None:
        if not self.ready:
            self.ready = True
            self._notify()

    def _notify(self) -> None:
        if self.wake is not None:
            self.wake()
