"""A stream: how it resumes, and how much the server may send ahead.

Pure. A stream collects items until its reader takes them; the reader's pace gives the server
credit. After a broken connection the conversation opens it again with `ClientStream.request`,
which asks for exactly what has not been received yet.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .calls import READ, nothing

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
        id: The request that opened it on this connection; 0 while there is none.
        mode: Whether opening it may be repeated, ``READ``, or is a ``CHANGE``.
        decode: Makes the answer to its opening of bytes.
        items: Received and not yet read.
        ready: Whether the server has confirmed it, at least once.
        closed: Whether its reader wants no more.
        error: What ended it.
        resumes: How often it was opened again after a broken connection.
        attempts: How often the cluster asked to try later, since the last item.
        wake: Called when there is something new for the reader.
        owed: How many items were read or dropped since the server got credit.
        read: Makes an item of its bytes, where streams that get the same one share it.
        ends_itself: Whether the server ends it without being told that its reader has gone.
    """

    mode = READ
    credit = CREDIT_ITEMS
    ends_itself = False
    read: Callable[[Raw], Any] | None = None

    def __init__(self) -> None:
        self.id = 0
        self.decode: Callable[[Raw], Any] = nothing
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
        """What its opener waits for; None if that is not one answer but what comes all the time."""
        return None

    # As the sink of the call that opens the stream.

    def done(self) -> bool:
        """Whether nothing more will come."""
        return self.closed or self.error is not None

    def cancelled(self) -> bool:
        """Whether its reader wants no more."""
        return self.closed

    def set_result(self, result: Any, /) -> None:
        """Take the answer to the opening."""
        self.answered(0, result)

    def set_exception(self, exception: BaseException, /) -> None:
        """End with an error; what was received before can still be read."""
        if self.error is None and isinstance(exception, Exception):
            self.error = exception
            self._notify()

    # What the kinds of streams differ in.

    def request(self) -> BaseRequest[Any]:
        """The operation that opens the stream at its resume point."""
        raise NotImplementedError

    def answered(self, revision: int, value: Any) -> None:
        """Take in the answer to the opening; the stream stands from ``revision`` on."""
        self._establish()

    def deliver(self, raw: Raw) -> None:
        """Take in an item."""
        raise NotImplementedError

    def take_in(self, item: Any) -> None:
        """Take in an item that `read` has made, and others get as well."""
        raise NotImplementedError

    def survives(self, error: CoordinatorError) -> bool:
        """Whether the stream can be opened again after an error that is not retryable."""
        return False

    # The reader's side.

    def take(self) -> T:
        """Take out the oldest item."""
        item = self.items.popleft()
        self.owed += 1
        return item

    def credit_due(self) -> int:
        """How much credit to give the server now; 0 for none yet."""
        if self.owed * 2 < self.credit:
            return 0
        owed, self.owed = self.owed, 0
        return owed

    def room(self) -> int:
        """The credit to open with."""
        self.owed = 0
        return max(1, self.credit - len(self.items))

    def _establish(self) -> None:
        if not self.ready:
            self.ready = True
            self._notify()

    def _notify(self) -> None:
        if self.wake is not None:
            self.wake()
