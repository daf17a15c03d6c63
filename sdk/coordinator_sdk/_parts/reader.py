"""The base of the SDK's asynchronous iterators over streams."""

from __future__ import annotations

import asyncio
from types import MethodType
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar

from .._base.arguments import Duration, check_timeout
from .._base.unused_warnings import WarnsIfUnused
from ..errors import ClientClosed, CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Coroutine

    from .._connection.client_stream import ClientStream
    from .._connection.connection import ClusterConnection

T = TypeVar("T")
ItemT = TypeVar("ItemT")


class Reader(WarnsIfUnused, Generic[T]):
    """Iterates over the items of a stream, with ``async for``.

    The first iteration opens the stream. So does ``async with``, which also waits for the server's
    confirmation, so that nothing after that point is missed. The stream is closed at the end of
    ``async with``, by `close`, or when the iterator is garbage collected. If opening it fails with
    a retryable error, the next read tries again.
    """

    def __init__(self, connection: ClusterConnection, stream: ClientStream[Any]) -> None:
        self._connection = connection
        self._stream = stream
        self._opened = False

    @property
    def resumes(self) -> int:
        """How often the stream was reopened after a broken connection."""
        return self._stream.resumes

    @property
    def stands_still(self) -> bool:
        """Whether the stream is stalled: there is no connection, or the member has no leader."""
        return self._connection.stands_still

    @property
    def closed(self) -> bool:
        """Whether the stream has ended."""
        return self._stream.done()

    async def open(self) -> Self:
        """Open the stream and wait until the server has confirmed it.

        Raises:
            CoordinatorError: It cannot be opened.
        """
        self._begin()
        stream = self._stream
        while not stream.ready:
            if stream.error is not None:
                self._allow_retry(stream.error)
                raise stream.error
            waiter = self._new_waiter()
            try:
                await waiter
            finally:
                stream.wake = None
        return self

    async def close(self) -> None:
        """End the stream."""
        self._creation_site = None
        self._connection.close_stream(self._stream)
        if self._stream.wake is not None:
            self._stream.wake()

    def _unused_warning(self) -> str:
        name = type(self).__name__
        return f"{name} was never opened: use it in `async for` or `async with`, without `await`"

    def _begin(self) -> None:
        self._creation_site = None
        if not self._opened:
            self._opened = True
            self._stream.id, self._stream.error = 0, None
            self._connection.open(self._stream)

    def _allow_retry(self, error: Exception) -> None:
        """Let the next read open the stream again, if this error has only delayed its start."""
        is_temporary = isinstance(error, CoordinatorError) and error.retryable
        if is_temporary and not (self._stream.ready or self._stream.closed):
            self._opened = False

    def _new_waiter(self) -> asyncio.Future[None]:
        """Return a future for the stream's next update; the caller must then reset ``wake``."""
        stream = self._stream
        if stream.wake is not None:
            raise ClientClosed(
                "another task is already reading this iterator: create one iterator per task"
            )
        waiter: asyncio.Future[None] = self._connection.create_future()
        stream.wake = MethodType(_wake, waiter)  # Cheaper than a partial, which is three objects.
        return waiter

    async def _next(self) -> Any:
        """Return the next item, waiting for it if necessary."""
        stream = self._stream
        if not self._opened:
            self._begin()
        while not stream.items:
            if stream.error is not None:
                self._allow_retry(stream.error)
                raise stream.error
            if stream.closed:
                raise StopAsyncIteration
            waiter = self._new_waiter()
            try:
                await waiter
            finally:
                stream.wake = None
        item = stream.items.popleft()
        stream.owed += 1
        if stream.owed * 2 >= stream.credit and (due := stream.credit_due()):
            self._connection.grant(stream, due)
        return item

    def __aiter__(self) -> Self:
        return self

    def __anext__(self) -> Coroutine[Any, Any, T]:
        return self._next()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    def __del__(self) -> None:
        super().__del__()
        if self._opened and not self._stream.done() and not self._connection.closed:
            loop = self._connection.own_loop
            if not loop.is_closed():
                loop.call_soon_threadsafe(self._connection.close_stream, self._stream)


class Receives(Generic[T]):
    """Adds `receive` to an iterator whose ``__anext__`` loses no progress when it is cancelled."""

    def __anext__(self) -> Coroutine[Any, Any, T]:
        raise NotImplementedError

    async def receive(self, timeout: Duration | None = None) -> T | None:
        """Return the next item, or None if none arrives in time.

        A timeout or a cancellation never loses an item.

        Args:
            timeout: Maximum seconds to wait; None to wait forever, 0 to take only an item that has
                already arrived.

        Raises:
            ClientClosed: The stream or its client has been closed.
            CoordinatorError: The error that iterating would raise.
        """
        try:
            async with asyncio.timeout(check_timeout(timeout)):
                return await self.__anext__()
        except TimeoutError:
            return None
        except StopAsyncIteration:
            raise ClientClosed("the stream has been closed") from None


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
