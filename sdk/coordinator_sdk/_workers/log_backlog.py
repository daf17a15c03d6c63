"""Slows a worker whose log records are queued faster than the program's handlers finish them.

Only the synchronous client queues records. Without the pause, a burst of failures would fill that
queue with tracebacks, each of which keeps the variables of its frames alive.
"""

from __future__ import annotations

import asyncio
from contextvars import ContextVar
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sized

BACKLOG_MAX = 4
"""How many records may wait; even a slow handler must finish them while a process exits."""
_POLL_SECONDS = 0.005

log_backlog: ContextVar[Sized | None] = ContextVar("log_backlog", default=None)
"""The queue to which the current task has added a record since it last waited."""


async def wait_for_log_handlers() -> None:
    """Wait until the queue to which the current task has logged is short again."""
    backlog = log_backlog.get() or ()
    log_backlog.set(None)
    while len(backlog) > BACKLOG_MAX:  # noqa: ASYNC110 - another thread empties it
        await asyncio.sleep(_POLL_SECONDS)
