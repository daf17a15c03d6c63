"""A minimal client of the named WebSocket subprotocol."""

from __future__ import annotations

import contextlib
import itertools
import json
from collections.abc import AsyncIterator
from typing import Any

from msgspec import Struct
from websockets.asyncio.client import ClientConnection, connect

from coordinator.api.http.json_writer import HTTP_JSON
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED


def to_json(value: Struct, *, named: bool = False) -> dict[str, Any]:
    """Return a struct as a JSON client sees it; ``named`` adds its tag as ``type``."""
    plain: dict[str, Any] = json.loads(HTTP_JSON.encode(value, named=named))
    return plain


class NamedSocket:
    """Sends requests, and buffers incoming messages until the test reads them."""

    def __init__(self, inner: ClientConnection) -> None:
        self.inner = inner
        self.unread: list[dict[str, Any]] = []
        self.ids = itertools.count(1)

    async def send(self, op: str, params: Any = None, **envelope: Any) -> int:
        """Send a request, and return its id."""
        id: int = envelope.pop("id", None) or next(self.ids)
        await self.inner.send(json.dumps({"id": id, "op": op, "params": params, **envelope}))
        return id

    async def next(self, id: int | None) -> dict[str, Any]:
        """Return the next message with an id; notices count as having the id None."""
        while True:
            for message in self.unread:
                if message.get("id") == id and message["type"] != "header":
                    self.unread.remove(message)
                    return message
            text = await self.inner.recv()
            assert isinstance(text, str)
            self.unread.append(json.loads(text))

    async def ask(self, op: str, params: Any = None, **envelope: Any) -> dict[str, Any]:
        """Send a request, and return its answer."""
        return await self.next(await self.send(op, params, **envelope))

    async def call(self, op: str, params: Any = None, **envelope: Any) -> Any:
        """Send a request that must succeed, and return its result."""
        answer = await self.ask(op, params, **envelope)
        assert answer["type"] == "result", answer
        return answer["result"]


@contextlib.asynccontextmanager
async def named_socket(port: int, **options: Any) -> AsyncIterator[NamedSocket]:
    """Connect to a member on this machine, without a greeting."""
    offered: Any = [SUBPROTOCOL_NAMED]
    url = f"ws://127.0.0.1:{port}/v1/ws"
    async with connect(url, subprotocols=offered, max_size=None, **options) as inner:
        yield NamedSocket(inner)
