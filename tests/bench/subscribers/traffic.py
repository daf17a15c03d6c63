"""Publish at a fixed rate, and account for every message."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections.abc import AsyncIterator, Iterable

from tests.bench.measure import latencies
from tests.bench.subscribers.clients import ARRIVALS_PER_ANSWER
from tests.bench.subscribers.systems import PAYLOAD_BYTES, System, topic_of
from tests.bench.subscribers.usage import Usage
from tests.drill.fleet.commands import ClientProcesses

WRITES_PER_SECOND = 100
LIVE_DELAY_SECONDS = 0.1
"""A subscriber is live when it has every message that is older than this."""
DELIVERY_SECONDS = 30.0
"""How long a message may take before it counts as lost."""
POLL_SECONDS = 0.1


class Ledger:
    """When each message was sent and when it first arrived, by its number."""

    def __init__(self) -> None:
        self.sent: list[float] = []
        self.arrived: dict[int, float] = {}
        self.repeated = 0

    def record(self, arrivals: Iterable[tuple[int, float]]) -> None:
        """Add what subscribers have received."""
        for number, moment in arrivals:
            self.repeated += number in self.arrived
            self.arrived.setdefault(number, moment)

    def counts(self) -> dict[str, int]:
        """Count the messages that were published, lost and repeated."""
        lost = len(self.sent) - len(self.arrived)
        return {"published": len(self.sent), "lost": lost, "repeated": self.repeated}

    def delays(self, numbers: Iterable[int]) -> list[float]:
        """Return the seconds that messages took, or that they have been missing for."""
        now = time.monotonic()
        return [self.arrived.get(number, now) - self.sent[number] for number in numbers]

    def seconds_until_live(self, reconnected: float) -> float | None:
        """Return how long a subscriber took to become live; None if it never did."""
        moment = reconnected
        for number, sent in enumerate(self.sent):
            if sent > moment - LIVE_DELAY_SECONDS:
                return moment - reconnected
            moment = max(moment, self.arrived.get(number, math.inf))
        return None


class Traffic:
    """Messages to random topics, each of which has exactly one subscriber."""

    def __init__(self, system: System, clients: ClientProcesses, topics: int) -> None:
        self._system = system
        self._clients = clients
        self._topics = topics
        self.ledger = Ledger()

    @contextlib.asynccontextmanager
    async def flowing(self) -> AsyncIterator[None]:
        """Publish during the block. A write that fails ends the benchmark."""
        async with asyncio.TaskGroup() as writes:
            pacer = writes.create_task(self._keep_publishing(writes))
            yield
            pacer.cancel()
        await self.delivered()

    async def _keep_publishing(self, writes: asyncio.TaskGroup) -> None:
        began, sent, generator = time.monotonic(), self.ledger.sent, random.Random(0)
        while True:
            topic = topic_of(generator.randrange(self._topics))
            payload = str(len(sent)).encode().ljust(PAYLOAD_BYTES)
            sent.append(time.monotonic())
            writes.create_task(self._system.publish(topic, payload))
            await asyncio.sleep(began + len(sent) / WRITES_PER_SECOND - time.monotonic())

    async def delivered(self) -> bool:
        """Wait until the messages sent so far have arrived; False if they take too long."""
        expected = set(range(len(self.ledger.sent)))
        deadline = time.monotonic() + DELIVERY_SECONDS
        while not expected <= self.ledger.arrived.keys() and time.monotonic() < deadline:
            await asyncio.sleep(POLL_SECONDS)
            await self._collect()
        return expected <= self.ledger.arrived.keys()

    async def _collect(self) -> None:
        """Fetch all arrivals so far, however long that takes; any left would count as lost."""
        while True:
            answers = await self._clients.ask("arrivals")
            for arrivals in answers:
                self.ledger.record(arrivals)
            if max(map(len, answers)) < ARRIVALS_PER_ANSWER:
                return

    async def measure(self, seconds: float) -> dict[str, float]:
        """Measure the latency, and the CPU use in percent of one core."""
        first, meter = len(self.ledger.sent) - 1, Usage(self._system, self._clients)
        await asyncio.sleep(seconds)
        usage = meter.so_far()
        numbers = range(first, len(self.ledger.sent))
        await self.delivered()
        return latencies(self.ledger.delays(numbers)) | usage
