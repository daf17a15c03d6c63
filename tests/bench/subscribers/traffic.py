"""Publish at a fixed rate, and account for every message."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections.abc import AsyncIterator, Iterable
from typing import Any

from tests.bench.measure import latencies
from tests.bench.meter import cpu_seconds_of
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
    """When each message was sent, acknowledged and first received, and its user, by its number."""

    def __init__(self) -> None:
        self.sent: list[float] = []
        self.users: list[int] = []
        self.acknowledged: dict[int, float] = {}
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
        self._longest_lag_s = 0.0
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
            number = len(sent)
            self.ledger.users.append(generator.randrange(self._topics))
            sent.append(time.monotonic())
            writes.create_task(self._publish(number))
            due = began + len(sent) / WRITES_PER_SECOND
            await asyncio.sleep(due - time.monotonic())
            self._longest_lag_s = max(self._longest_lag_s, time.monotonic() - due)

    async def _publish(self, number: int) -> None:
        payload = str(number).encode().ljust(PAYLOAD_BYTES)
        await self._system.publish(topic_of(self.ledger.users[number]), payload)
        self.ledger.acknowledged[number] = time.monotonic()

    def longest_delay(self) -> float:
        """Return how far the publisher has fallen behind its schedule since the last call."""
        longest_s, self._longest_lag_s = self._longest_lag_s, 0.0
        return longest_s

    async def delivered(self) -> bool:
        """Wait until the messages sent so far have arrived; False if they take too long."""
        missing = set(range(len(self.ledger.sent))).difference(self.ledger.arrived)
        deadline = time.monotonic() + DELIVERY_SECONDS
        while missing and time.monotonic() < deadline:
            await asyncio.sleep(POLL_SECONDS)
            await self._collect()
            missing = {number for number in missing if number not in self.ledger.arrived}
        return not missing

    async def _collect(self) -> None:
        """Fetch all arrivals so far, however long that takes; any left would count as lost."""
        while True:
            answers = await self._clients.ask("arrivals")
            for arrivals in answers:
                self.ledger.record(arrivals)
            if max(map(len, answers)) < ARRIVALS_PER_ANSWER:
                return

    async def measure(self, seconds: float) -> dict[str, Any]:
        """Measure the latency, and the CPU use in percent of one core."""
        first, meter = len(self.ledger.sent) - 1, Usage(self._system, self._clients)
        before = {pid: cpu_seconds_of(pid) for pid in self._system.pids()}
        await asyncio.sleep(seconds)
        usage = meter.so_far()
        shares = [
            100 * (cpu_seconds_of(pid) - was) / usage["elapsed_s"] for pid, was in before.items()
        ]
        numbers = range(first, len(self.ledger.sent))
        await self.delivered()
        return latencies(self.ledger.delays(numbers)) | usage | {"member_percents": shares}
