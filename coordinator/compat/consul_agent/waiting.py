"""Blocking queries that wait for a change, by topic."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.compat.consul_agent.errors import Refusal

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Hashable

WAITERS_MAX: Final = 4096


class Waiters:
    """The waiting queries of an agent; a topic is any name for what a query has asked for."""

    def __init__(self) -> None:
        self._topics: dict[Hashable, set[asyncio.Future[None]]] = {}
        self._count = 0
        self._is_closed = False

    async def wait(
        self, topic: Hashable, seconds: float, caller_left: Callable[[], Awaitable[None]]
    ) -> None:
        """Wait until the topic changes, the time is over, or the caller disconnects.

        Raises:
            Refusal: Too many queries are waiting, or the agent is stopping.
        """
        self._require_open()
        if self._count >= WAITERS_MAX:
            raise Refusal(f"the agent has reached its limit of {WAITERS_MAX} blocking queries", 429)
        loop = asyncio.get_running_loop()
        woken: asyncio.Future[None] = loop.create_future()

        async def watch_caller() -> None:
            await caller_left()
            _wake(woken)

        waiting = self._topics.setdefault(topic, set())
        waiting.add(woken)
        self._count += 1
        timer, watcher = loop.call_later(seconds, _wake, woken), loop.create_task(watch_caller())
        try:
            await woken
        finally:
            timer.cancel()
            watcher.cancel()
            self._count -= 1
            waiting.discard(woken)
            if not waiting:
                del self._topics[topic]
        self._require_open()

    def _require_open(self) -> None:
        # After a successful answer, a proxy would rebuild its routes from an agent that is gone.
        if self._is_closed:
            raise Refusal("the agent is stopping", 503)

    def wake(self, topic: Hashable) -> None:
        """End the waits for a topic."""
        for woken in self._topics.get(topic, ()):
            _wake(woken)

    def close(self) -> None:
        """Fail all waits, now and in future."""
        self._is_closed = True
        for topic in self._topics:
            self.wake(topic)


def _wake(woken: asyncio.Future[None]) -> None:
    if not woken.done():
        woken.set_result(None)
