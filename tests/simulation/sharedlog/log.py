"""A simulated shared log that can be slow, distant, full or unresponsive, and loses responses."""

from __future__ import annotations

import asyncio
import contextvars
import random
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TypeVar

from coordinator.engines.shared.core.ports import Appended, LogError, LoggedBatch, LogUnreachable
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.simulation.clock import VirtualLoop

LATENCY_SECONDS = 0.003
LATE_SECONDS = (0.001, 0.03, 0.3, 3.0)
"""How long a batch may be on its way whose writer hears nothing of it."""
TIMEOUT_SECONDS = 1.0

Answer = TypeVar("Answer")


@dataclass
class Weather:
    """What may happen on the way to the log.

    Attributes:
        lost_answers: Share of the batches whose writer hears nothing, though they arrive, perhaps
            late.
        lost_requests: Share of the batches that never arrive.
        repeated_requests: Share of the batches that arrive twice, one soon after the other.
        lost_batches: Share of what is read that gets lost on its way to the reader.
        is_down: Whether nobody gets an answer.
        is_stalled: Whether reads go on, and what is written waits until the log goes on.
    """

    lost_answers: float = 0.0
    lost_requests: float = 0.0
    repeated_requests: float = 0.0
    lost_batches: float = 0.0
    is_down: bool = False
    is_stalled: bool = False
    waiting: list[Callable[[], object]] = field(default_factory=list)

    def go_on(self) -> None:
        """Write what has waited."""
        self.is_stalled = False
        waiting, self.waiting = self.waiting, []
        for write in waiting:
            write()


class SimulatedLog(MemoryLog):
    """One replica's way to the log.

    Attributes:
        is_cut: Whether this replica alone can't reach it.
    """

    def __init__(
        self,
        system: MemorySystem,
        weather: Weather,
        loop: VirtualLoop,
        rng: random.Random,
        counts: Counter[str],
    ) -> None:
        super().__init__(system)
        self.is_cut = False
        self._weather = weather
        self._loop = loop
        self._rng = rng
        self._counts = counts

    async def _travel(self) -> None:
        await asyncio.sleep(self._rng.random() * LATENCY_SECONDS)
        if self.is_cut or self._weather.is_down:
            await asyncio.sleep(self._rng.random() * TIMEOUT_SECONDS)
            raise LogUnreachable("no answer")

    async def _ask(self, serve: Callable[[], Answer]) -> Answer:
        await self._travel()
        answer = serve()
        await self._travel()
        return answer

    def _write(self, name: str, seen: int, data: bytes) -> None:
        """Let a batch arrive whose writer hears nothing of it."""
        if self._weather.is_stalled:
            self._weather.waiting.append(partial(self._write, name, seen, data))
        elif not self._weather.is_down:
            try:
                self.system.append(name, seen, data)
            except LogError:
                self._counts["late batches refused"] += 1

    def _arrive_later(self, seconds: float, name: str, seen: int, data: bytes) -> None:
        """Let a batch arrive some time later, whatever becomes of its writer."""
        outside = contextvars.Context()
        self._loop.call_later(seconds, self._write, name, seen, data, context=outside)

    async def append(self, name: str, seen: int, data: bytes, timeline: int = 0) -> Appended:
        """See `SharedLog.append`."""
        chance, weather = self._rng.random(), self._weather
        if chance < weather.lost_requests:
            self._counts["lost requests"] += 1
        elif chance < weather.lost_requests + weather.lost_answers or weather.is_stalled:
            self._counts["lost answers"] += 1
            self._arrive_later(self._rng.choice(LATE_SECONDS), name, seen, data)
        else:
            if self._rng.random() < weather.repeated_requests:
                self._counts["repeated requests"] += 1
                self._arrive_later(self._rng.random() * 0.1, name, seen, data)
            return await self._ask(partial(self.system.append, name, seen, data))
        await asyncio.sleep(self._rng.random() * TIMEOUT_SECONDS)
        raise LogUnreachable("no answer")

    async def end(self) -> int:
        """See `SharedLog.end`."""
        return await self._ask(lambda: self.system.end)

    async def read(self, after: int, until: int, *, with_data: bool = True) -> list[LoggedBatch]:
        """See `SharedLog.read`."""
        return await self._ask(partial(self.system.read, after, until))

    async def follow(self, after: int) -> AsyncIterator[list[LoggedBatch]]:
        """Follow the log; now and then something gets lost, as etcd has done it."""
        async for batches in super().follow(after):
            if self._rng.random() < self._weather.lost_batches:
                self._counts["lost batches"] += 1
                del batches[self._rng.randrange(len(batches))]
            yield batches

    async def load_piece(self, snapshot: str, number: int) -> bytes | None:
        """See `SharedLog.load_piece`."""
        return await self._ask(partial(self.system.pieces.get, (snapshot, number)))
