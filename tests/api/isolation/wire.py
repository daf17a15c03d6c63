"""A user's WebSocket that records answers and stream items as plain data."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from typing import Any

from msgspec import Struct
from websockets.exceptions import ConnectionClosed

from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.cluster import Ping
from coordinator_sdk.protocol.frames import Failure, Result, Stream
from coordinator_sdk.protocol.kv import Cancel, Credit, Progress
from coordinator_sdk.protocol.requests import answer_of
from tests.support.member import Running
from tests.support.raw_clients import Socket

BATCH = 200
PATIENCE_SECONDS = 30
UNANSWERED = (Credit, Cancel, Progress)
"""Requests that control a stream, and need not be answered."""


def plain(value: Any) -> Any:
    """Convert structs to dictionaries by field name."""
    if isinstance(value, Struct):
        return {name: plain(getattr(value, name)) for name in value.__struct_fields__}
    if isinstance(value, list | tuple):
        return [plain(each) for each in value]
    return value


def is_error(answer: Any) -> bool:
    """Return whether an answer of `Wire` is a refusal."""
    return isinstance(answer, dict) and "refused" in answer


class Wire:
    """The connection of one user.

    Attributes:
        items: What arrived for each request after its answer, by the request's id.
    """

    def __init__(self, socket: Socket) -> None:
        self._socket = socket
        self._requests: dict[int, Any] = {}
        self._answers: dict[int, asyncio.Future[Any]] = {}
        self.items: dict[int, list[Any]] = defaultdict(list)

    @property
    def last_id(self) -> int:
        """The id of the latest request."""
        return self._socket.next_id - 1

    async def ask(self, request: Any) -> Any:
        """Return the answer to a request, or its refusal."""
        return (await self.ask_all([request]))[0]

    async def perform(self, requests: Sequence[Any]) -> list[Any]:
        """Send requests in batches; all must succeed."""
        answers = []
        for start in range(0, len(requests), BATCH):
            answers += await self.ask_all(requests[start : start + BATCH])
        for request, answer in zip(requests, answers, strict=True):
            assert not is_error(answer), (request, answer)
        return answers

    async def ask_all(self, requests: Sequence[Any]) -> list[Any]:
        """Send requests together, and return their answers."""
        if isinstance(requests[0], UNANSWERED):
            self._requests.update(enumerate(requests, self._socket.next_id))
            ids = await self._socket.send(*requests)
            await self.ask(Ping())
            return [{"items": self.items[id]} for id in ids]
        first, loop = self._socket.next_id, asyncio.get_running_loop()
        futures = [loop.create_future() for _ in requests]
        self._requests.update(enumerate(requests, first))
        self._answers.update(enumerate(futures, first))
        await self._socket.send(*requests, floor=first)
        await asyncio.wait(futures, timeout=PATIENCE_SECONDS)
        assert all(future.done() for future in futures), f"no answer to {requests[0]}"
        return [future.result() for future in futures]

    async def receive(self) -> None:
        """Sort what arrives, until the connection ends."""
        try:
            while True:
                self._sort(await self._socket.item())
        except Exception as error:
            for future in self._answers.values():
                future.set_exception(error)
            if not isinstance(error, ConnectionClosed):
                raise

    def _sort(self, item: Any) -> None:
        if isinstance(item, Stream):
            for id in item.ids:
                request = self._requests[id]
                decode = getattr(request, "decode_item", request.decode_answer)
                self.items[id].append(plain(decode(item.item)))
            return
        assert isinstance(item, Result | Failure), item
        request = self._requests[item.id]
        if isinstance(item, Failure):
            answer = {"refused": item.code, "message": item.message, "details": item.details}
        else:
            answer = plain(request.decode_answer(item.result)) if answer_of(type(request)) else {}
        if item.id in self._answers:
            self._answers.pop(item.id).set_result(answer)
        else:
            self.items[item.id].append(answer)


@contextlib.asynccontextmanager
async def connected(
    member: Running, user: str, password: str, greets: bool = True
) -> AsyncIterator[Wire]:
    """Log in on a new connection."""
    async with member.web_socket(greet=False) as socket:
        assert await socket.call(Login(user, password)) is None
        if greets:
            await socket.greet()
        wire = Wire(socket)
        task = asyncio.ensure_future(wire.receive())
        try:
            yield wire
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
