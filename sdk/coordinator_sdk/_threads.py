"""Runs the SDK's blocking calls without the default executor, which the application may fill."""

from __future__ import annotations

import asyncio
import concurrent.futures
from contextvars import copy_context
from functools import partial
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")


async def run_in_thread(function: Callable[..., T], *arguments: object) -> T:
    """Call a function in a new thread, and return its result.

    These calls are rare, so no pool is kept, and nothing has to be reset after a fork.
    """
    executor = concurrent.futures.ThreadPoolExecutor(1, "coordinator-io")
    call = partial(copy_context().run, function, *arguments)
    try:
        return await asyncio.get_running_loop().run_in_executor(executor, call)
    finally:
        executor.shutdown(wait=False)
