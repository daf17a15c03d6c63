"""Listeners that can close while clients such as health probes are still connecting."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing, suppress

from coordinator_sdk.testing import free_port

Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

# asyncio takes one iteration each to create the transport, call the handler and start its task.
ACCEPT_ITERATIONS = 3


async def close_listener(server: asyncio.Server) -> None:
    """Close a listener after the connections that it accepted have reached their handler.

    `Server.close` alone leaks a connection that has no transport yet, and the ResourceWarning
    then fails an unrelated test. See https://github.com/python/cpython/issues/109564.
    """
    with closing(server):
        for listener in server.sockets:
            server.get_loop().remove_reader(listener)
        for _ in range(ACCEPT_ITERATIONS):
            await asyncio.sleep(0)


@asynccontextmanager
async def listening(serve: Handler | None = None, port: int = 0) -> AsyncIterator[int]:
    """Listen on loopback, and yield the port.

    Each connection is closed when `serve` returns, or at the end of the block.
    """
    tasks: set[asyncio.Task[None]] = set()

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if serve is not None:
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                await serve(reader, writer)

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(handle(reader, writer))
        tasks.add(task)
        task.add_done_callback(tasks.discard)
        # Unlike a `finally`, this also runs if the task is cancelled before it starts.
        task.add_done_callback(lambda _: writer.close())

    server = await asyncio.start_server(accept, "127.0.0.1", port or free_port())
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        await close_listener(server)
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
