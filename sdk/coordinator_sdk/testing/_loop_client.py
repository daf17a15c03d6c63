"""A client for tests, each of which may have its own event loop that ends with the test."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

from ..client import CLOSE_SECONDS, Client
from ..errors import ConnectionLost
from ..sessions import AT_EXIT

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from .._connection.connection import ClusterConnection


class LoopClient(Client):
    """A client that starts its workers in each event loop, and ends its sessions with that loop."""

    def _new_connection(self) -> ClusterConnection:
        connection = super()._new_connection()
        begin = connection.begin

        def begin_for_this_loop() -> asyncio.Future[None]:
            ready = begin()
            self._start_workers()
            self._cleanup = self._close_with_the_loop(connection)
            self._cleanup_starter = connection.own_loop.create_task(_start(self._cleanup))
            return ready

        connection.begin = begin_for_this_loop  # type: ignore[method-assign]
        return connection

    async def _close_with_the_loop(
        self, connection: ClusterConnection
    ) -> AsyncGenerator[None, None]:
        """Release everything when the loop shuts down its asynchronous generators."""
        try:
            yield
        finally:
            if not connection.closed:
                connection.closing = True  # nothing is to be registered again
                try:
                    await self.sessions._close(CLOSE_SECONDS, AT_EXIT)
                finally:
                    connection.abort(ConnectionLost("the event loop is shutting down"))
                    await asyncio.sleep(0)  # the transport closes its socket in the next turn

    def close_anywhere(self) -> None:
        """Close the client from code that has no running event loop."""
        connection = self._connection
        if connection.is_begun and not connection.own_loop.is_closed():
            connection.own_loop.run_until_complete(self._close(None, AT_EXIT))
            return
        with contextlib.closing(asyncio.new_event_loop()) as loop:
            loop.run_until_complete(self._close(None, AT_EXIT))


async def _start(generator: AsyncGenerator[None, None]) -> Any:
    await anext(generator)
