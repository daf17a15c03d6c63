"""Simulates the instances of the services ``cards`` and ``warehouse``.

Each listens on a free port, and answers every HTTP request with its name.
The check of one instance always fails, so discovery leaves that instance out.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial

from coordinator_sdk import Client

from . import common

INSTANCES = (
    ("cards", "cards-1", "east", ["http", "stable"]),
    ("cards", "cards-2", "west", ["http", "stable"]),
    ("cards", "cards-3", "west", ["http", "canary"]),
    ("warehouse", "warehouse-1", "east", ["http", "primary"]),
    ("warehouse", "warehouse-2", "west", ["http", "replica"]),
)
"""The service, name, zone and tags of each instance."""
UNHEALTHY = "cards-3"
ADDRESS = "127.0.0.1"


async def check(instance: str) -> None:
    """Check an instance's health. The error's text becomes the reason for its status."""
    if instance == UNHEALTHY:
        raise ConnectionError("the card gateway is unreachable (simulated)")


async def answer(instance: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer one HTTP request."""
    status = "503 Service Unavailable" if instance == UNHEALTHY else "200 OK"
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while (await reader.readline()).strip():
            pass  # The request's headers end with an empty line.
        writer.write(f"HTTP/1.0 {status}\r\nContent-Type: text/plain\r\n\r\n{instance}\n".encode())


async def work(client: Client) -> None:
    """Keep the instances registered until this process is stopped."""
    async with contextlib.AsyncExitStack() as stack:
        for service, instance, zone, tags in INSTANCES:
            server = await asyncio.start_server(partial(answer, instance), ADDRESS, 0)
            stack.callback(server.close)
            await stack.enter_async_context(
                client.services.register(
                    service,
                    instance=instance,
                    address=ADDRESS,
                    port=server.sockets[0].getsockname()[1],
                    zone=zone,
                    tags=tags,
                    check=partial(check, instance),
                    ttl=common.TTL_SECONDS,
                )
            )
        await asyncio.Event().wait()


if __name__ == "__main__":
    common.run(work)
