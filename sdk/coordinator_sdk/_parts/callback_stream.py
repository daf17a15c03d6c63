"""Streams that the client consumes itself, to follow the state of a job, latch or group."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from .._connection.client_stream import ClientStream
from .timeouts import NO_TIMEOUT

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from msgspec import Raw

    from .._connection.connection import ClusterConnection
    from ..protocol.requests import StreamRequest

T = TypeVar("T")


class CallbackStream(ClientStream[T]):
    """Passes each item to a callback instead of buffering it for a reader."""

    def __init__(
        self,
        request: StreamRequest[T],
        on_item: Callable[[T], None],
        on_error: Callable[[Exception], None],
    ) -> None:
        super().__init__()
        self._request = request
        self._on_item = on_item
        self._on_error = on_error

    def request(self) -> StreamRequest[T]:
        return self._request

    def deliver(self, raw: Raw) -> None:
        self._on_item(self._request.decode_item(raw))

    def set_exception(self, exception: BaseException, /) -> None:
        super().set_exception(exception)
        if isinstance(exception, Exception):
            self._on_error(exception)


async def wait_for_item(
    connection: ClusterConnection, request: StreamRequest[T], matches: Callable[[T], bool]
) -> T:
    """Follow a stream, across reconnects, and return the first item that matches."""
    result: asyncio.Future[T] = connection.loop.create_future()

    def on_item(item: T) -> None:
        if not result.done() and matches(item):
            result.set_result(item)

    def on_error(error: Exception) -> None:
        if not result.done():
            result.set_exception(error)

    stream = CallbackStream(request, on_item, on_error)
    connection.open(stream, NO_TIMEOUT)
    try:
        return await result
    finally:
        connection.close_stream(stream)
