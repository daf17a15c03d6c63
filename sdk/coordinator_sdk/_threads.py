"""Runs the SDK's blocking calls without the default executor, which the application may fill."""

from __future__ import annotations

import asyncio
import concurrent.futures
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from . import _green

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")


async def run_in_thread(
    function: Callable[..., T], *arguments: object, is_users: bool = False
) -> T:
    """Call a function in a new thread, and return its result.

    These calls are rare, so no pool is kept, and nothing has to be reset after a fork. Under
    gevent or eventlet, a function that ``is_users`` runs in a greenlet, where its sockets work.
    """
    call = partial(copy_context().run, function, *arguments)
    if _green.is_in_client_loop():
        hub = _green.program_hub() if is_users else None
        return await _run_with(_green.start_native if hub is None else hub.spawn, call)
    executor = concurrent.futures.ThreadPoolExecutor(1, "coordinator-io")
    try:
        return await asyncio.get_running_loop().run_in_executor(executor, call)
    finally:
        executor.shutdown(wait=False)


async def _run_with(start: Callable[[Callable[[], None]], object], call: Callable[[], T]) -> T:
    """Await a call that ``start`` runs in another thread, without sharing a patched lock."""
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    results: list[T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            results.append(call())
        except BaseException as error:
            errors.append(error)
        with suppress(RuntimeError):  # The loop has been closed.
            loop.call_soon_threadsafe(ended.set)

    start(run)
    await ended.wait()
    if errors:
        raise errors.pop()
    return results[0]
