"""Waits for conditions that no event announces."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any

PATIENCE_SECONDS = 60.0
"""How long a test waits for another process before it assumes a hang."""
IDLE_SECONDS = 0.001


async def until(
    condition: Callable[[], object], *, interval: float = 0, deadline: float | None = None
) -> None:
    """Wait until a condition holds.

    Args:
        condition: Returns a true value when the wait is over.
        interval: Seconds between checks. By default every iteration of the event loop checks, so
            that no short-lived state is missed. Virtual time advances only with an interval.
        deadline: Seconds after which `TimeoutError` is raised. By default, only the test's own
            timeout applies.
    """
    async with asyncio.timeout(deadline):
        while not condition():
            if not interval:
                _rest_while_idle()
            await asyncio.sleep(interval)


def _rest_while_idle() -> None:
    """Wait briefly for I/O if the loop has nothing to do, so that `until` occupies no core."""
    loop: Any = asyncio.get_running_loop()
    if isinstance(loop, asyncio.SelectorEventLoop) and not loop._ready:
        loop._selector.select(IDLE_SECONDS)  # This consumes no event.


async def poll(
    ask: Callable[[], Awaitable[Any]], *, interval: float = 0.1, deadline: float | None = None
) -> Any:
    """Ask another process until its answer is a true value, and return that answer.

    `interval` and `deadline` are those of `until`.
    """
    async with asyncio.timeout(deadline):
        while not (answer := await ask()):  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(interval)
    return answer


def block_until(what: str, condition: Callable[[], Any], *, pause: float = 0.02) -> Any:
    """Block until a condition returns a true value, and return it; a failure names `what`."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"never came: {what}"
        time.sleep(pause)
    return value
