"""Enforces the time limit of a job, a scheduled run or a request handler."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, TypeVar

from ._grants.cancel_on_loss import Body
from ._workers.slot import time_limit_error

if TYPE_CHECKING:
    from collections.abc import Awaitable

T = TypeVar("T")


async def run_limited(work: Awaitable[T], time_limit: float | None) -> T:
    """Await a handler in the current task, and cancel it like a lost block after its time limit.

    `asyncio.timeout` would cancel only once, and a library can swallow that cancellation.

    Raises:
        TimeoutError: The time limit has passed.
    """
    if time_limit is None:
        return await work
    task = asyncio.current_task()
    assert task is not None
    body = Body(task)
    message = f"a handler has exceeded time_limit={time_limit:g} s"
    timer = task.get_loop().call_later(time_limit, body.cancel, message)
    is_overdue = False
    try:
        try:
            return await work
        finally:
            timer.cancel()
            is_overdue = body.end()
    except (asyncio.CancelledError, TimeoutError) as error:
        if is_overdue:
            raise time_limit_error(time_limit) from error
        raise
