"""An `httpx` transport that an application declares at import time, before it has a client."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

import httpx

from .._base.unused_warnings import ExplainsAttributes
from ..errors import ClientClosed

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from ..client import Client


class DeclaredTransport(ExplainsAttributes, httpx.AsyncBaseTransport):
    """Delegates to the transport of the running application; see `coordinated.transport`."""

    def __init__(self, options: dict[str, Any]) -> None:
        self._options = options
        self._current: httpx.AsyncBaseTransport | None = None

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request.

        Raises:
            ClientClosed: The application is not running.
        """
        if self._current is None:
            raise ClientClosed(
                "a transport cannot be used while its application is not running: pass the "
                "`coordinated` object as lifespan=; in tests, use `with TestClient(app):`"
            )
        return await self._current.handle_async_request(request)

    def _attribute_hint(self, name: str) -> str:
        hint = "this transport is asynchronous; pass it to `httpx.AsyncClient`"
        return hint if hasattr(httpx.BaseTransport, name) else ""

    @asynccontextmanager
    async def _opened(self, client: Client) -> AsyncIterator[None]:
        async with client.services.transport(**self._options) as self._current:
            try:
                yield
            finally:
                self._current = None
