"""Restart the servers as their manuals describe, and explain the slowest deliveries."""

from __future__ import annotations

import bisect
import itertools
import math
import time
from collections import Counter
from typing import Any

import psutil

from tests.bench.measure import latencies
from tests.bench.subscribers.gaps import Gap, by_kind, stages
from tests.bench.subscribers.restarts import RECOVERY_SECONDS, longest_delays, patience
from tests.bench.subscribers.systems import Ours, System
from tests.bench.subscribers.traffic import Ledger, Traffic
from tests.bench.subscribers.usage import Usage
from tests.drill.fleet.commands import ClientProcesses, note

SLOWEST_KEPT = 5
USERS_PER_ANSWER = 40


class Procedure:
    """One rolling restart with a pause before each stop. It polls no client until it has ended."""

    def __init__(
        self,
        system: System,
        clients: ClientProcesses,
        holder: ClientProcesses | None,
        traffic: Traffic,
    ) -> None:
        self._system = system
        self._clients = clients
        self._holder = holder
        self._traffic = traffic
        self._pauses: list[dict[str, Any]] = []
        self._restarts: list[dict[str, Any]] = []
        self._stopped_at: list[float] = []
        self._began = 0.0
        self._ended = 0.0

    async def run(self) -> None:
        """Restart all servers, and wait until the clients have settled."""
        await self._delays()
        self._began = time.monotonic()
        for index in range(len(self._system.ports)):
            await self._pause()
            await self._restart(index)
        self._ended = time.monotonic()
        if isinstance(self._system, Ours):
            # Clients still return to the last member, which can delay their messages too.
            await self._pause()
        await self._clients.ask("expect_recovery")
        await self._clients.until_all(
            "recovered", patience(RECOVERY_SECONDS, self._clients.clients)
        )

    async def _pause(self) -> None:
        usage = Usage(self._system, self._clients)
        problems = await self._system.pause()
        self._pauses.append({"problems": problems, **await self._load(usage)})
        note(f"paused: {self._pauses[-1]}")

    async def _restart(self, index: int) -> None:
        port = self._system.ports[index]
        was_leader = await self._system.leads(index)
        counts = sum(map(Counter, await self._clients.ask("census", port=port)), Counter())
        restart = {
            "was_leader": was_leader,
            "had_publisher": self._system.publisher_port() == port,
            **{name: counts[name] for name in ("active", "active_unprepared", "all_unprepared")},
        }
        usage = Usage(self._system, self._clients)
        self._stopped_at.append(time.monotonic())
        await self._system.restart(index)
        self._restarts.append(restart | await self._load(usage))
        note(f"server {index} has restarted: {self._restarts[-1]}")

    async def _load(self, usage: Usage) -> dict[str, float]:
        used = usage.so_far()
        memory = sum(psutil.Process(one.pid).memory_info().rss for one in self._clients.processes)
        figures = {
            **{name: used[name] for name in ("elapsed_s", "idle_percent", "client_percent")},
            "others_percent": used["others_percent"],
            "generator_mb": memory / 1e6,
            **await self._delays(),
        }
        return {name: round(value, 3) for name, value in figures.items()}

    async def _delays(self) -> dict[str, float]:
        delays = await longest_delays(self._clients, self._holder)
        return delays | {"publisher_delay_s": self._traffic.longest_delay()}

    async def figures(self) -> dict[str, Any]:
        """Return the results, once the traffic has ended."""
        ledger = self._traffic.ledger
        gaps = await self._gaps()
        periods = itertools.pairwise([*self._stopped_at, math.inf])
        for restart, (start, end) in zip(self._restarts, periods, strict=True):
            restart["slowest"] = _slowest(ledger, gaps, start, end)
            restart["gaps"] = by_kind(
                gap for own in gaps.values() for gap in own if start <= gap.disconnected < end
            )
        return {
            "duration_s": self._ended - self._began,
            **latencies(ledger.delays(_sent_between(ledger, self._began, self._ended))),
            "slowest_s": max(ledger.delays(_sent_between(ledger, self._began, math.inf))),
            "pauses": self._pauses,
            "restarts": self._restarts,
        }

    async def _gaps(self) -> dict[int, list[Gap]]:
        gaps = {}
        for first in range(0, self._clients.clients, USERS_PER_ANSWER):
            end = min(self._clients.clients, first + USERS_PER_ANSWER)
            for answer in await self._clients.ask("gaps_of", first=first, end=end):
                gaps |= {user: [Gap(*fields) for fields in own] for user, own in answer}
        return gaps


def _sent_between(ledger: Ledger, start: float, end: float) -> range:
    return range(bisect.bisect_left(ledger.sent, start), bisect.bisect_left(ledger.sent, end))


def _slowest(
    ledger: Ledger, gaps: dict[int, list[Gap]], start: float, end: float
) -> list[dict[str, Any]]:
    numbers = [number for number in _sent_between(ledger, start, end) if number in ledger.arrived]
    numbers.sort(key=lambda number: ledger.sent[number] - ledger.arrived[number])
    deliveries = []
    for number in numbers[:SLOWEST_KEPT]:
        sent = ledger.sent[number]
        own = gaps[ledger.users[number]]
        split = stages(sent, ledger.acknowledged[number], ledger.arrived[number], own)
        deliveries.append({"sent_after_stop_s": round(sent - start, 3), **split})
    return deliveries
