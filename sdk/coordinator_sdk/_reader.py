"""Reading a stream: an asynchronous iterator that closes itself."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar

from ._unused import Unused
from .errors import ClientClosed

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Coroutine

    from ._connection.client_stream import ClientStream
    from ._connection.connection import ClusterConnection

T = TypeVar("T")
ItemT = TypeVar("ItemT")


class Reader(Unused, Generic[T]):
    """What a stream brings, for ``async for``.

    The stream is opened by the first step of the iteration, or by ``async with``, which also
    waits until the server has confirmed it: what happens after that is not missed. It is
    closed at the end of ``async with``, by `close`, or when the iterator is dropped.
    """

    def __init__(self, link: ClusterConnection, stream: ClientStream[Any]) -> None:
        self._link = link
        self._stream = stream
        self._opened = False

    @property
    def resumes(self) -> int:
        """How often the stream was opened again after a broken connection."""
        return self._stream.resumes

    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""
        return not self._link.connected or self._link.leaderless is not None

    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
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
                raise stream.error
            waiter = self._new_waiter()
            try:
                await waiter
            finally:
                stream.wake = None
        return self

    async def close(self) -> None:
        """End the stream."""
        self._made_at = None
        self._link.close_stream(self._stream)
        if self._stream.wake is not None:
            self._stream.wake()

    def _left_undone(self) -> str:
        return f"{type(self).__name__} was never opened: use it in `async for` or `async with`"

    def _begin(self) -> None:
        self._made_at = None
        if not self._opened:
            self._opened = True
            self._link.open(self._stream)

    def _new_waiter(self) -> asyncio.Future[None]:
        """What is done when the stream has something to say; ``wake`` has to be taken back then."""
        stream = self._stream
        if stream.wake is not None:
            raise ClientClosed("the iterator is being read by another task already")
        waiter: asyncio.Future[None] = self._link.create_future()
        stream.wake = partial(_wake, waiter)
        return waiter

    async def _next(self) -> Any:
        """The next item of the stream."""
        stream = self._stream
        if not self._opened:
            self._begin()
        while not stream.items:
            if stream.error is not None:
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
            self._link.grant(stream, due)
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
        if self._opened and not self._stream.done() and not self._link.closed:
            loop = self._link.own_loop
            if not loop.is_closed():
                loop.call_soon_threadsafe(self._link.close_stream, self._stream)


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)
