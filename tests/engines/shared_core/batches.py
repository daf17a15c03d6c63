"""Writes and reads many batches."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from typing import Any, cast

from coordinator.engines.shared.core.ports import LoggedBatch, LogUnreachable, SharedLog

ALL = 1 << 40
"""Behind the end of every log."""


async def insist(call: Any, *arguments: Any) -> Any:
    """Make a call until the log is reached again."""
    while True:
        try:
            return await call(*arguments)
        except LogUnreachable:
            await asyncio.sleep(0.01)


async def fill(log: SharedLog, count: int) -> None:
    """Append many small batches, ``old.0`` and so on, some at a time."""
    for first in range(0, count, 128):
        numbers = range(first, min(first + 128, count))
        await asyncio.gather(*(log.append(f"old.{n}", first, b"%d" % n) for n in numbers))


async def read(log: SharedLog, after: int = 0, until: int = ALL) -> list[LoggedBatch]:
    """Read the batches that the log's system has behind one position, up to another."""
    if isinstance(own := getattr(log, "_own", None), dict):
        own.clear()  # Or the last appends would come from this process's memory.
    until = min(until, await log.end())
    return (await gathered(log, after, until))[: until - after] if after < until else []


async def gathered(log: SharedLog, after: int, until: int) -> list[LoggedBatch]:
    """Follow the log up to a position."""
    batches: list[LoggedBatch] = []
    async with aclosing(cast("Any", log.follow(after))) as following:
        async for some in following:
            batches += some
            if batches[-1].position >= until:
                break
    return batches
