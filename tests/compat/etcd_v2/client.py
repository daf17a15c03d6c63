"""A small client of the v2 keys API."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator
from typing import Any

import httpx


class Keys(httpx.AsyncClient):
    """Sends requests to ``/v2/keys`` of one server."""

    def __init__(self, url: str, **options: Any) -> None:
        options.setdefault("verify", False)  # Loading the system's certificates is slow.
        super().__init__(base_url=f"{url}/v2/keys", timeout=60, trust_env=False, **options)

    async def ask(self, method: str, path: str, **fields: Any) -> Any:
        """Return the body of a response, which may be an error."""
        if method in ("PUT", "POST"):
            return (await self.request(method, path, data=fields)).json()
        return (await self.request(method, path, params=fields)).json()

    async def write(self, path: str, **fields: Any) -> Any:
        """Write a node, and return it."""
        answer = await self.ask("PUT", path, **fields)
        assert "node" in answer, answer
        return answer["node"]

    async def names(self, path: str) -> list[str]:
        """List a directory."""
        return [node["key"] for node in (await self.ask("GET", path))["node"].get("nodes", ())]

    @contextlib.asynccontextmanager
    async def events(self, path: str, **fields: Any) -> AsyncIterator[AsyncIterator[Any]]:
        """Open a stream of events."""
        params = {"wait": True, "stream": True, **fields}
        async with self.stream("GET", path, params=params) as response:
            assert response.status_code == 200, await response.aread()
            yield (json.loads(line) async for line in response.aiter_lines())


async def next_change(events: AsyncIterator[Any]) -> tuple[str, str]:
    """Return the action and the key of the next event."""
    event = await anext(events)
    return event["action"], event["node"]["key"]
