"""Ties a connection to one event loop and one process.

A connection cannot move with its client. The client therefore starts a new one in a forked process,
and when the event loop of the previous connection has ended.
"""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from typing import TYPE_CHECKING, Any, Self

from ..errors import ClientClosed
from .calls import contained
from .process import PROCESS

if TYPE_CHECKING:
    from collections.abc import Callable

    from .renewal import LeaseRenewals

_begun: weakref.WeakSet[LoopBound] = weakref.WeakSet()
_inherited: list[LoopBound] = []
"""The parent's connections in a forked process. They are kept alive, because freeing them would
unregister sockets from the selector that both processes share."""


class LoopBound:
    """The part of a connection that knows its event loop.

    Attributes:
        closing: Whether the client is being closed, and is releasing what it holds.
        closed: Whether the client has been closed.
        entered_by: The statement that connects this kind of client, for error messages.
        on_first_call: Called once a call has started it.
        make_successor: Creates the connection that replaces this one.
        on_abandoned: Called if the event loop shuts down while the client is still open.
        deferred_losses: The handlers of losses that have been noticed; see `losses`.
    """

    entered_by = "async with"
    renewals: LeaseRenewals
    workers: Any
    """The `Workers` that use this connection; set by the client, as they are a layer above."""

    def __init__(self) -> None:
        self.closing = False
        self.closed = False
        self.on_first_call: Callable[[], None] | None = None
        self.make_successor: Callable[[], Self] | None = None
        self.on_abandoned: Callable[[], None] | None = None
        self._is_replaced = False
        self._newest: list[Self] = []
        """The latest successor. All predecessors share the list, so none keeps another alive."""
        self._loop: asyncio.AbstractEventLoop | None = None
        self.deferred_losses: list[Callable[[], None]] = []

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The running event loop; see `here`.

        Raises:
            ClientClosed: The client has been closed, or belongs to another running loop.
        """
        return self.here().own_loop

    def create_future(self) -> asyncio.Future[Any]:
        """Create a future in the running event loop; see `loop`."""
        loop = self._loop
        if loop is None or self.closed or loop is not asyncio.get_running_loop():
            loop = self.loop
        return loop.create_future()

    @property
    def own_loop(self) -> asyncio.AbstractEventLoop:
        """The event loop in which it was started."""
        if self._loop is None:
            raise self.not_connected()
        return self._loop

    @property
    def is_begun(self) -> bool:
        """Whether it was started, in any event loop."""
        return self._loop is not None

    def not_connected(self) -> ClientClosed:
        """Return the error that says why nothing can be sent."""
        if self.closed or self.closing:
            return ClientClosed("the client has been closed")
        return ClientClosed(
            f"the client is not connected: use it in `{self.entered_by}`, or call connect() first"
        )

    def is_elsewhere(self) -> bool:
        """Whether it was started in an event loop other than the running one."""
        return self._loop is not None and self._loop is not asyncio.get_running_loop()

    def runs_elsewhere(self) -> bool:
        """Whether it belongs to another event loop that is still running."""
        return self.is_elsewhere() and self.own_loop.is_running()

    def defer_loss(self, handle: Callable[[], None]) -> None:
        """Have the event loop handle a loss; any thread or signal handler may call this."""
        self.deferred_losses.append(handle)
        if self._loop is not None and not self.closed:
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                self._loop.call_soon_threadsafe(self.handle_losses)

    def handle_losses(self) -> None:
        """Handle the deferred losses now, before an operation that must not overtake them."""
        while self.deferred_losses and not self.runs_elsewhere():
            with contained("handling a loss"):
                self.deferred_losses.pop(0)()

    def here(self) -> Self:
        """Return the connection to use in the running event loop: this one, or its successor.

        A connection that was never started begins to connect.

        Raises:
            ClientClosed: The client has been closed, or belongs to another running loop.
        """
        if self.closed:
            raise self.not_connected()
        if self._is_replaced:
            return self._newest[0].here()
        if self._loop is asyncio.get_running_loop():
            return self
        if self._loop is None:
            self.begin()
            if self.on_first_call is not None:
                self.on_first_call()
        elif self.runs_elsewhere():
            raise ClientClosed(
                "the client belongs to another running event loop: create one client per event "
                "loop; in synchronous code, use coordinator_sdk.sync.Client instead of "
                "async_to_sync or asyncio.run"
            )
        elif self.is_elsewhere():
            assert self.make_successor is not None
            successor = self.make_successor()
            successor._newest = self._newest
            self._newest[:] = [successor]
            self._is_replaced = True
            self._sever("the client's event loop has ended")
            return successor.here()
        return self

    def begin(self) -> asyncio.Future[None]:
        """Start connecting in the background; return a future for the first connection."""
        raise NotImplementedError

    def _sever(self, reason: str) -> None:
        """Abandon the socket, without writing to it or using its event loop."""
        raise NotImplementedError

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        """Notice the end of ``asyncio.run``, which cancels the connection's task."""
        if task.cancelled() and self.on_abandoned and not (self.closing or self.closed):
            self.on_abandoned()

    def _bind_to(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        _begun.add(self)

    def _unbind(self) -> None:
        self._loop = None
        _begun.discard(self)


def begun_connections() -> list[LoopBound]:
    """Return the connections started in this process, including closed ones."""
    return list(_begun)


def _forked() -> None:
    """In a forked child, abandon the parent's connections and prepare their successors."""
    for connection in begun_connections():
        _inherited.append(connection)
        if (
            not connection.closed
            and not connection._is_replaced
            and connection.make_successor is not None
        ):
            with contextlib.suppress(ClientClosed):
                connection.make_successor()
        connection.closing = connection.closed = True
        connection._sever("the process was forked")
        # Only the parent renews them. Their loss is never handled, as that would send releases.
        for renewal in connection.renewals.by_lease.values():
            renewal.record_reason("it belongs to the parent of this forked process")
    _begun.clear()


PROCESS.after_fork(_forked)
