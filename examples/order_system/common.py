"""Names that all parts share, and their startup and shutdown."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable

from coordinator_sdk import Client, CoordinatorError
from coordinator_sdk.sessions import DEFAULT_TTL

SERVICE = "store"
WORKERS = "settlement"
"""The consumer group of the workers that settle orders."""
ELECTION = "scheduler"
STOCK_LOCK = "stock"
CREATED = "store.ordered"
SETTLED = "store.settled"
REPORTS = "reports"

ORDER_ID = "order"
"""The header of a CREATED message that contains the order ID."""

REPORT_KEY = "demo/report"
"""The number of the last report."""
STOCK_KEY = "demo/stock"
"""The number of items that the suppliers have delivered."""
SETTLED_PREFIX = "demo/settled/"
"""The key prefix for receipts, with one key per order ID."""
INVOICED_PREFIX = "demo/invoiced/"
SHIPPED_PREFIX = "demo/shipped/"

TTL_SECONDS = float(os.environ.get("ORDERS_TTL", DEFAULT_TTL))
"""How soon a killed process is replaced; raise it if processes must survive longer pauses."""


def say(text: str) -> None:
    """Print one line under this part's name."""
    print(f"{name():<12} {text}\n", end="", flush=True)  # one write, one line


def log_warnings() -> None:
    """Print the warnings and errors of libraries, with their levels."""
    logging.basicConfig(format="%(levelname)s %(name)s: %(message)s")


def name() -> str:
    """Return this part's name, which the cluster shows as its application."""
    return os.environ.get("COORDINATOR_APPLICATION", "part")


@contextlib.asynccontextmanager
async def stopping() -> AsyncIterator[asyncio.Event]:
    """Yield an event that is set on SIGINT or SIGTERM, or when the parent process exits."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop.set)
    async with ending_with_parent(stop.set):
        yield stop


@contextlib.asynccontextmanager
async def ending_with_parent(end: Callable[[], None]) -> AsyncIterator[None]:
    """Call ``end`` when the parent process exits."""
    parent = os.getppid()

    async def watch_parent() -> None:
        while True:
            await asyncio.sleep(1)
            if os.getppid() != parent:
                end()
                return

    watching = asyncio.create_task(watch_parent())
    try:
        yield
    finally:
        watching.cancel()


async def until_stopped(work: Callable[[Client], Awaitable[None]]) -> None:
    """Connect, and run a part until it is stopped."""
    async with stopping() as stop, Client() as client:
        working = asyncio.ensure_future(work(client))
        stopped = asyncio.ensure_future(stop.wait())
        await asyncio.wait({working, stopped}, return_when=asyncio.FIRST_COMPLETED)
        stopped.cancel()
        if not working.done():
            working.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await working


def run(work: Callable[[Client], Awaitable[None]]) -> None:
    """Run a part; each module calls this as its entry point."""
    log_warnings()
    reason: BaseException | None = None
    try:
        asyncio.run(until_stopped(work))
    except* CoordinatorError as errors:
        reason = errors
    while isinstance(reason, BaseExceptionGroup):
        reason = reason.exceptions[0]
    if reason is not None:
        sys.exit(f"{name()}: {reason}")
