"""How a program keeps what it holds: the columns of the table.

Each way holds something, and then awaits `Cell.work`, during which another process judges it.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any
from unittest import mock

from coordinator_sdk import Client, sync
from tests.sdk.holding.kinds import KINDS, Kind, settled


@dataclass
class Cell:
    """One kind, held in one way with a client of its own."""

    url: str
    name: str
    kind: Kind
    is_sync: bool
    stream: Any = None
    is_working: asyncio.Event = field(default_factory=asyncio.Event)
    is_judged: asyncio.Event = field(default_factory=asyncio.Event)
    kept: list[Any] = field(default_factory=list)

    async def new_client(self) -> Any:
        """Return a client to which only the caller refers."""
        if self.is_sync:
            return sync.Client(self.url)
        return await Client(self.url).connect() if self.kind.calls_connect else Client(self.url)

    async def kept_client(self) -> Any:
        """Return a client that lasts, like one at module level."""
        self.kept.append(await self.new_client())
        return self.kept[-1]

    def make(self, client: Any) -> Any:
        """Create the object."""
        handle = self.kind.make(client, self.name)
        if self.kind.read is not None:
            self.stream = handle
        return handle

    async def take(self, client: Any) -> Any:
        """Hold it without a block, and return its handle."""
        handle = self.make(client)
        await settled(self.kind.take(handle))
        return handle

    async def enter(self, manager: Any) -> Any:
        """Enter a context manager through a new exit stack, and return the stack."""
        if self.is_sync:
            with ExitStack() as stack:
                stack.enter_context(manager)
                return stack.pop_all()
        async with AsyncExitStack() as async_stack:
            await async_stack.enter_async_context(manager)
            return async_stack.pop_all()

    async def work(self) -> None:
        """Stand for the work that relies on what is held."""
        if self.kind.subscribe is not None:
            await settled(self.kind.subscribe(self.stream, self.name))
        self.is_working.set()
        await self.is_judged.wait()


async def with_block(cell: Cell) -> None:
    client = await cell.kept_client()
    if cell.is_sync:
        with cell.make(client):
            await cell.work()
    else:
        async with cell.make(client):
            await cell.work()


async def kept_stack(cell: Cell) -> None:
    stack = await cell.enter(cell.make(await cell.kept_client()))
    await cell.work()
    await settled(stack.close() if cell.is_sync else stack.aclose())


async def dropped_stack(cell: Cell) -> None:
    client = await cell.kept_client()
    await cell.enter(client)
    await cell.enter(cell.make(client))
    await cell.work()


async def dropped_handle(cell: Cell) -> None:
    await cell.take(await cell.kept_client())
    await cell.work()


async def dropped_client(cell: Cell) -> None:
    await cell.take(await cell.new_client())
    await cell.work()


async def application_factory(cell: Cell) -> None:
    async def create_app() -> None:
        extension = SimpleNamespace(client=await cell.new_client())
        extension.handle = await cell.take(extension.client)
        extension.cycle = extension  # Only the cyclic collector frees this.

    await create_app()
    await cell.work()


async def looked_at(cell: Cell, look: Callable[[Any], object]) -> None:
    client = await cell.kept_client()
    look(await cell.take(client))
    look(client)
    await cell.work()


async def inspected(cell: Cell) -> None:
    await looked_at(cell, inspect.getmembers)


async def mocked(cell: Cell) -> None:
    await looked_at(cell, lambda target: mock.Mock(spec=target))


async def decorator(cell: Cell) -> None:
    decorate = cell.make(await cell.kept_client())
    loop = asyncio.get_running_loop()

    def work() -> None:
        asyncio.run_coroutine_threadsafe(cell.work(), loop).result()

    await (asyncio.to_thread(decorate(work)) if cell.is_sync else decorate(cell.work)())


Way = Callable[[Cell], Coroutine[Any, Any, None]]
ENDING: list[Way] = [with_block, kept_stack, decorator]
"""The ways that release it after the work."""
LASTING: list[Way] = [
    dropped_stack,
    dropped_handle,
    dropped_client,
    application_factory,
    inspected,
    mocked,
]
"""The ways that hold it until the process exits."""


def table(prefix: str) -> dict[str, tuple[Kind, Way]]:
    """Return every combination, by the name of its cell."""
    return {
        f"{prefix}-{title}-{way.__name__}": (kind, way)
        for title, kind in KINDS.items()
        for way in ENDING + LASTING
        if kind.decorates or way is not decorator
    }
