"""Both Python clients, called through the connection that all their methods use."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from msgspec import Raw

from coordinator_sdk import TLS, Client, Token, sync
from coordinator_sdk._blocking.wrappers import unwrap
from coordinator_sdk._connection.client_stream import ClientStream
from coordinator_sdk._parts.reader import Reader
from tests.bench.interfaces.interface import Interface, repeated
from tests.support import production

TIMEOUT_SECONDS = 120


class _AnyStream(ClientStream[bytes]):
    """Decodes the items of any stream, and keeps their bytes for the search for a marker."""

    def __init__(self, body: Any) -> None:
        super().__init__()
        self._body = body

    def request(self) -> Any:
        return self._body

    def deliver(self, raw: Raw) -> None:
        self._body.decode_item(raw)
        self.items.append(bytes(raw))
        self._notify()


class AsyncClient(Interface):
    """The asynchronous client, which is the baseline of all ratios."""

    name = "async"

    async def connect(self, count: int) -> None:
        trust, auth = TLS(production.certificate("ca")), Token(self.target.token)
        options = {"tls": trust, "auth": auth, "timeout": TIMEOUT_SECONDS}
        self._clients = await repeated(partial(self._connect, options), count)
        self._readers: list[tuple[Any, Reader[bytes]]] = []

    async def _connect(self, options: dict[str, Any]) -> Any:
        return await self.stack.enter_async_context(Client(self.target.url, **options))

    async def _run(self, client: Any, work: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        return await work()

    async def call(self, encoded: Any) -> Any:
        async def call() -> Any:
            return await link.call(encoded)

        link = unwrap(self._clients[0])._connection
        return await self._run(self._clients[0], call)

    async def open(self, encoded: Any) -> None:
        for client in self._clients:
            reader = Reader[bytes](unwrap(client)._connection, _AnyStream(encoded))
            self._readers.append((client, await self._run(client, reader.open)))

    async def receive(self, marker: str) -> None:
        for client, reader in self._readers:
            while marker.encode() not in await self._run(client, partial(anext, reader)):
                pass

    async def close_streams(self) -> None:
        while self._readers:
            client, reader = self._readers.pop()
            await self._run(client, reader.close)


class SyncClient(AsyncClient):
    """The synchronous client. It blocks the benchmark's loop, as a thread would add to its cost."""

    name = "sync"
    readers_max = 100
    """Each has a thread and an event loop, and sends the member the same as `AsyncClient`."""

    def obstacle(self, tag: str) -> str:
        return "It would block the client that replies." if tag == "topics.request" else ""

    async def _connect(self, options: dict[str, Any]) -> Any:
        return self.stack.enter_context(sync.Client(self.target.url, **options))

    async def _run(self, client: Any, work: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        return client._portal.run(work)
