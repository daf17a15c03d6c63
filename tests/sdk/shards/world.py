"""Owners of parts with real clients and HTTP servers."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

import httpx
import uvicorn
from fastapi import FastAPI, Request

from coordinator_sdk import Client, Part, Registration
from tests.support.waiting import until


@dataclass
class Owner:
    """An instance, the parts whose functions run in it, and the requests that it has processed."""

    client: Client
    registration: Registration
    app: FastAPI
    port: int
    parts: dict[int, Part] = field(default_factory=dict)
    processed: list[bytes] = field(default_factory=list)
    starts: int = 0

    async def own(self, part: Part) -> None:
        self.parts[part.number] = part
        self.starts += 1
        try:
            await part.serve()
        finally:
            del self.parts[part.number]


@dataclass
class World:
    """A service and its shards, which both have the same `name`."""

    url: str
    name: str
    stack: contextlib.AsyncExitStack
    client: Client = field(init=False)

    async def connect(self) -> Client:
        return await self.stack.enter_async_context(Client(self.url, connect_timeout=60))

    async def listen(self, app: Any) -> int:
        listener = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        server = uvicorn.Server(uvicorn.Config(app, log_config=None, lifespan="off", ws="none"))
        server.capture_signals = contextlib.nullcontext
        serving = asyncio.create_task(server.serve([listener]))

        async def stop() -> None:
            server.should_exit = True
            await serving

        self.stack.push_async_callback(stop)
        await until(lambda: server.started)
        return listener.getsockname()[1]

    async def owner(
        self, parts: int = 0, function: Callable[[Part], Awaitable[None]] | None = None
    ) -> Owner:
        """Start an instance; with ``parts``, it declares the shards."""
        client, app = await self.connect(), FastAPI()

        @app.post("/keys/{key:path}")
        async def handle(key: str, request: Request) -> int:
            body = await request.body()
            assert "coordinator-to" not in request.headers
            async with client.groups.part(self.name, key):
                owner.processed.append(body)
                return owner.port

        port = await self.listen(app)
        registration = await client.services.register(self.name, address="127.0.0.1", port=port)
        owner = Owner(client, registration, app, port)
        if parts:
            client.groups.shards(self.name, parts)(function or owner.own)
        return owner

    async def http(self, timeout: float = 30) -> httpx.AsyncClient:
        transport = self.client.services.transport()
        http = httpx.AsyncClient(
            transport=transport, base_url=f"http://{self.name}", timeout=timeout
        )
        return await self.stack.enter_async_context(http)
