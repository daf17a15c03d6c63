"""What all HTTP requests that wait have in common.

A waiting request follows a stream internally, and counts as an HTTP stream: it has the same limits,
and it ends when its caller loses permission or the member stops. It also ends when the member has
lost the leader, so that the client can ask another one.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.http.credentials import caller_of, credential_of
from coordinator.api.http.streaming import HttpStream
from coordinator.api.session_end import SessionEndWatch
from coordinator.api.trace import TRACE
from coordinator_sdk.errors import CoordinatorError, NoLeader, Unavailable

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from fastapi import Request
    from msgspec import Struct

    from coordinator.api.dispatch import Dispatcher
    from coordinator.api.login.caller import Caller

UNDO_ATTEMPTS: Final = 240
"""How often `Wait.undo` tries; after that, the end of the session has to clean up."""
UNDO_PAUSE_SECONDS: Final = 0.25
UNDO_ANSWER_SECONDS: Final = 1.0
"""How long a response waits for `Wait.undo`; less than a stopping member waits for responses."""

_undoing: set[asyncio.Task[bool]] = set()
"""Keeps the tasks that outlive their requests."""


class Wait(HttpStream):
    """The connection of one waiting request.

    Attributes:
        has_hung_up: Whether the client has closed its connection.
    """

    def __init__(self, request: Request, caller: Caller, item: type[Struct]) -> None:
        serving = request.app.state.serving
        super().__init__(serving, caller, (item,))
        self.has_hung_up = False
        self.trace = TRACE.get()
        self._dispatcher: Dispatcher = serving.dispatcher
        self._first_caller = caller
        self._result: Any = None
        self._session_end: SessionEndWatch | None = None

    def answer(self, id: int, revision: int, result: Struct | None) -> None:
        """Keep the result for `follow`."""
        self._result = result
        super().answer(id, revision, result)

    def report_no_leader(self, leaderless_ms: int) -> None:
        """End the wait if the member has lost the leader."""
        if self.node.cluster.leader_watch.leaderless_ms:
            self.stop(NoLeader("the member has lost the leader"))

    def end_with_session(self, session: int) -> None:
        """End the wait when a session ends; this member must have applied its opening."""
        self._session_end = SessionEndWatch(self.node, session, self.stop)
        self._session_end.check()

    def end(self) -> None:
        """Cancel the streams, and stop watching the session."""
        if self._session_end is not None:
            self._session_end.cancel()
            self._session_end = None  # It refers to this object.
        super().end()

    def check(self) -> None:
        """Raise the error that has ended the wait, if there is one."""
        if self.error is not None:
            raise self.error

    async def follow(self, body: Struct) -> Any:
        """Perform the operation that opens the stream, and return its result."""
        self._dispatcher.table[type(body)](self, 1, body)
        await self.opened
        return self._result

    async def next_item(self) -> Any:
        """Wait for the next item of the stream.

        Raises:
            CoordinatorError: The wait has ended, or the client has hung up.
        """
        while not self._queue:
            self.check()
            self._wake.clear()
            await self._wake.wait()
        size, item = self._queue.popleft()
        self._unread -= size
        return self.decoded(item)

    async def undo(self, change: Struct) -> bool:
        """Make a repeatable change that takes back what the client is not going to receive.

        Returns:
            Whether it is confirmed. While the cluster is unavailable, attempts continue afterwards.
        """
        task = asyncio.create_task(self._repeat(change))
        _undoing.add(task)
        task.add_done_callback(_undoing.discard)
        await asyncio.wait([task], timeout=UNDO_ANSWER_SECONDS)
        return task.done() and task.result()

    async def _repeat(self, change: Struct) -> bool:
        for _ in range(UNDO_ATTEMPTS):
            try:
                # The token may have expired during the wait; the user is still the same.
                await self._dispatcher.call(change, self._first_caller)
            except CoordinatorError as error:
                if error.http_status not in (429, 503, 504):
                    return False
            else:
                return True
            await asyncio.sleep(UNDO_PAUSE_SECONDS)
        return False

    async def notice_hang_up(self, request: Request) -> None:
        """End the wait once the client has closed its connection."""
        await until_hang_up(request)
        self.has_hung_up = True
        self.stop(Unavailable("the client has closed its connection"))


async def until_hang_up(request: Request) -> None:
    """Return once the client has closed its connection."""
    while (await request.receive())["type"] != "http.disconnect":
        pass


@contextlib.asynccontextmanager
async def waiting(request: Request, item: type[Struct]) -> AsyncIterator[Wait]:
    """Admit a request that waits for stream items of one type.

    Raises:
        Exhausted: The limit of HTTP streams is reached.
    """
    serving, scope = request.app.state.serving, request.scope
    wait = Wait(request, await caller_of(request), item)
    wait.admit(scope)
    wait.buffers = None  # Its items are never sent to the client as they are.
    listener = asyncio.create_task(wait.notice_hang_up(request))
    try:
        wait.authenticate(serving.authenticator, credential_of(scope["headers"]))
        yield wait
    finally:
        listener.cancel()
        wait.end()
