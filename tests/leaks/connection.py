"""A WebSocket on which many tasks make requests at once, without the SDK's retries and state."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from websockets.asyncio.client import ClientConnection, connect

from coordinator_sdk.errors import NotApplied, error_from_wire
from coordinator_sdk.protocol.auth import Login, Reauthenticate
from coordinator_sdk.protocol.cluster import CLIENT_FEATURES, Hello
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import Failure, Result, Stream
from coordinator_sdk.protocol.kv import Credit
from tests.support import production


class RawConnection:
    """One connection. It drops the items of streams, unless somebody waits for them.

    Attributes:
        succeeded: How often each operation has succeeded, by tag.
        revision: The member's revision in its latest frame.
    """

    def __init__(self, socket: ClientConnection) -> None:
        self.succeeded: Counter[str] = Counter()
        self.revision = 0
        self._socket = socket
        self._last_id = 0
        self._unsent: list[tuple[int, Any]] = []
        self._has_unsent = asyncio.Event()
        self._answers: dict[int, asyncio.Future[Result | Failure]] = {}
        self._items: dict[int, asyncio.Future[Stream]] = {}

    def send(self, request: Any) -> int:
        """Send a request at the end of this turn, and return its id."""
        self._last_id += 1
        self._unsent.append((self._last_id, request))
        self._has_unsent.set()
        return self._last_id

    async def call(self, request: Any) -> Any:
        """Perform an operation, and return its result."""
        while True:
            try:
                return await self._result(self.send(request), request)
            except NotApplied as error:
                # Unlike the SDK, this client runs ahead of a slow change, such as a new password.
                if error.details.get("limit") != "in_flight":
                    raise

    async def open(self, request: Any) -> int:
        """Perform an operation that may open a stream, and return the id of that stream."""
        id = self.send(request)
        await self._result(id, request)
        return id

    def credit(self, stream: int) -> None:
        """Allow a stream one more item; this request has no answer."""
        self.send(Credit(stream, 1))
        self.succeeded["stream.credit"] += 1

    def next_item(self, stream: int) -> asyncio.Future[Stream]:
        """Return a future for the next item that arrives for a stream."""
        return self._items.setdefault(stream, asyncio.get_running_loop().create_future())

    async def log_in(self) -> Any:
        """Log in as the user of the production profile, and return the answer."""
        return await self.call(Login(production.USER, production.PASSWORD))

    async def _result(self, id: int, request: Any) -> Any:
        self._answers[id] = asyncio.get_running_loop().create_future()
        answer = await self._answers[id]
        if isinstance(answer, Failure):
            error = error_from_wire(answer.code, answer.message, answer.details)
            error.add_note(f"in answer to {request!r}")
            raise error
        self.succeeded[request.__struct_config__.tag] += 1
        return request.decode_answer(answer.result)

    async def _write(self) -> None:
        while await self._has_unsent.wait():
            self._has_unsent.clear()
            requests, self._unsent = self._unsent, []
            floor = min(self._answers, default=requests[0][0])
            await self._socket.send(MSGPACK.encode_requests(floor, requests))

    async def _read(self) -> None:
        while True:
            header, items = MSGPACK.decode_frame(await self._socket.recv(decode=False))
            self.revision = header.revision
            for item in items:
                if isinstance(item, Stream):
                    for id in self._items.keys() & item.ids:
                        _resolve(self._items.pop(id), item)
                elif isinstance(item, Result | Failure):
                    _resolve(self._answers.pop(item.id, None), item)


def _resolve(future: asyncio.Future[Any] | None, result: object) -> None:
    if future is not None and not future.done():
        future.set_result(result)


@asynccontextmanager
async def connected(
    url: str, login: Login | Reauthenticate | None = None
) -> AsyncIterator[RawConnection]:
    """Connect to a member under the production profile, log in and greet."""
    options: dict[str, Any] = {"ssl": production.client_context(), "subprotocols": [MSGPACK.name]}
    options |= {"compression": None, "max_size": None, "ping_interval": None, "proxy": None}
    async with (
        connect(f"{url.replace('https', 'wss')}/v1/ws", **options) as socket,
        asyncio.TaskGroup() as group,
    ):
        connection = RawConnection(socket)
        tasks = [group.create_task(connection._write()), group.create_task(connection._read())]
        await (connection.log_in() if login is None else connection.call(login))
        await connection.call(Hello(features=list(CLIENT_FEATURES)))
        yield connection
        for task in tasks:
            task.cancel()
