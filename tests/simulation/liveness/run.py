"""One run of the liveness mode: a baseline, a fault, the recovery, and the time after it."""

from __future__ import annotations

import asyncio
import hashlib
import random
from collections.abc import Callable
from contextlib import ExitStack
from unittest.mock import patch

from coordinator.engines.shared.core.clocks import LOST_MS
from coordinator.node.node import Node
from coordinator.storage.upkeep import SpaceReclaimer
from tests.simulation.clock import VirtualLoop, end_loop
from tests.simulation.cluster import Host
from tests.simulation.liveness.clusters import LivenessCluster
from tests.simulation.liveness.faults import inject, slow_down_disks
from tests.simulation.liveness.load import Load
from tests.simulation.liveness.passive import PassiveClient
from tests.simulation.liveness.scenario import SLOW_SYNC_SECONDS, Scenario
from tests.simulation.liveness.shared import SharedCluster
from tests.simulation.record import Record, listening
from tests.simulation.run import Result, play_until_broken

TURNS_MAX = 5_000_000
STEP_SECONDS = 0.1
START_SECONDS = 30
SETTLE_SECONDS = 3
WINDOW_SECONDS = 10
"""Rates are averaged over this time."""
WINDOWS_AFTER = 4
GROWTH_MAX = 1.5
GROWTH_SLACK = 5
"""After the recovery, a rate may be `GROWTH_MAX` times its baseline, plus this number."""


class LivenessRun:
    """Runs one scenario, which is that of the seed by default."""

    def __init__(self, seed: int, scenario: Scenario | None = None, *, is_shared: bool = False):
        self.seed = seed
        self.scenario = scenario or Scenario.draw(seed)
        self.loop = VirtualLoop(TURNS_MAX)
        kind = SharedCluster if is_shared else LivenessCluster
        self.cluster = kind(self.loop, random.Random(seed), self.scenario)
        self.load = Load(self.cluster)
        self.failover_seconds = 0.0
        """The time from the fault until a member of the majority led."""
        self._majority: list[Host] = []
        self._passive: list[PassiveClient] = []

    def play(self) -> Result:
        """Run the scenario until it ends or a check fails."""
        cluster = self.cluster
        with ExitStack() as stack:
            stack.enter_context(listening(cluster.note))
            stack.enter_context(patch.object(SpaceReclaimer, "start"))  # It needs real files.
            if isinstance(cluster, SharedCluster):
                stack.enter_context(cluster.simulated_directories())
            record = Record(now=self.loop.time, violations=cluster.complaints)
            play_until_broken(self.loop, self._play(), record)
            facts = (cluster.messages, [node.machine.chain for node in self._nodes()])
            digest = hashlib.sha256(repr(facts).encode()).hexdigest()[:16]
            trace = [*cluster.trace, str(self.scenario)]
            result = Result(self.seed, cluster.complaints[:1], digest, cluster.counts.copy(), trace)
            end_loop(self.loop, cluster.lives)
        cluster.let_go()
        return result

    def _nodes(self) -> list[Node]:
        return [host.node for host in self.cluster.hosts if host.node is not None]

    def _term(self) -> int:
        return max(host.node.term for host in self._majority if host.node is not None)

    def _index(self) -> int:
        return max(node.machine.index for node in self._nodes())

    async def _play(self) -> None:
        cluster, scenario = self.cluster, self.scenario
        minority = await self._start()
        baseline = await self._measure()
        if not all(cluster.counts[kind] for kind in ("reads", "writes", "renewals")):
            cluster.complain("the clients have not started")
        if scenario.fault == "slow election":
            slow_down_disks(cluster)
            # The leader dies at any moment of the others' syncs.
            await self._watch(cluster.rng.uniform(0, 2 * SLOW_SYNC_SECONDS))
        cluster.note(f"{scenario.fault} of {[host.name for host in minority]}")
        cluster.counts[scenario.fault] += 1
        if scenario.fault in ("pause", "kill", "slow election"):
            # The SDK itself detects a silent member.
            for client in self._passive:
                client.move()
        fault = asyncio.ensure_future(inject(cluster, minority))
        if scenario.hits_leader:
            await self._watch_failover()
        term = self._term()
        for client in self._passive:
            client.release_lock()
        if scenario.heals:
            await self._watch(float("inf"), fault.done)
            await self._watch_recovery(minority)
            for _ in range(WINDOWS_AFTER):
                self._compare(baseline, await self._measure())
        else:
            await self._watch(scenario.seconds + WINDOW_SECONDS)
        if self._term() != term:
            cluster.complain(f"elections continued, from term {term} to {self._term()}")

    async def _start(self) -> list[Host]:
        """Start the members and the load; return the minority."""
        hosts = self.cluster.hosts
        for host in hosts:
            host.boot()
        await self._expect(
            "the members do not start", START_SECONDS, lambda: all(h.is_serving for h in hosts)
        )
        await self._watch(SETTLE_SECONDS)
        ranked = self.cluster.rng.sample(hosts, len(hosts))
        ranked.sort(key=lambda host: host.is_leading != self.scenario.hits_leader)
        self._majority = ranked[len(hosts) // 2 :]
        self.load.start(self._majority)
        await self._watch(SETTLE_SECONDS)
        minority = ranked[: len(hosts) // 2]
        await self._start_passive_clients(minority)
        return minority

    async def _start_passive_clients(self, minority: list[Host]) -> None:
        self._passive = [PassiveClient(self.cluster, host, self._majority[0]) for host in minority]
        for client in self._passive:
            client.queue_up()
        await self._watch(SETTLE_SECONDS)

    async def _watch_failover(self) -> None:
        began, term, bound = self.loop.now, self._term(), self.scenario.failover_bound
        if isinstance(self.cluster, SharedCluster):
            bound += LOST_MS / 1000  # Only the duties wait; the replicas serve throughout.
        else:
            self.load.failover_ends = began + bound
        is_replaced = await self._watch(bound, lambda: any(h.is_leading for h in self._majority))
        self.failover_seconds = self.loop.now - began
        # A replica of a shared log does not need its disk to stay on duty.
        may_stay = self.scenario.fault == "stalled disk" or self.scenario.seconds <= bound
        if not is_replaced and not may_stay:
            self.cluster.complain("no member of the majority has taken over")
        await self._watch(bound - self.failover_seconds)
        self.cluster.counts["terms"] += self._term() - term

    async def _watch_recovery(self, minority: list[Host]) -> None:
        cluster = self.cluster
        cluster.note("the fault has ended")
        cluster.counts["recoveries"] += 1
        if self.scenario.has_slow_link:
            cluster.counts["slow links"] += 1
            cluster.slow.update(host.name for host in minority if not host.is_leading)

        def is_caught_up() -> bool:
            recent = self._index() - 40  # The entries of two seconds.
            return all(host.node and host.node.machine.index >= recent for host in minority)

        seconds = 15 + self.scenario.seconds / 2
        await self._expect("the minority does not catch up", seconds, is_caught_up)
        cluster.slow.clear()
        await self._watch(SETTLE_SECONDS)

    async def _watch(self, seconds: float, is_done: Callable[[], bool] = lambda: False) -> bool:
        """Check the requests for some time; return whether a condition ended that early."""
        end = self.loop.now + seconds
        while not is_done() and self.loop.now < end:
            await asyncio.sleep(STEP_SECONDS)
            self.load.check()
            for client in self._passive:
                client.check(self.load.failover_ends)
        return is_done()

    async def _expect(self, failure: str, seconds: float, is_done: Callable[[], bool]) -> None:
        if not await self._watch(seconds, is_done):
            self.cluster.complain(f"{failure} within {seconds} s")

    async def _measure(self) -> dict[str, float]:
        messages, index = self.cluster.messages, self._index()
        queued = 0
        for _ in range(WINDOW_SECONDS):
            await self._watch(1 - STEP_SECONDS / 2)
            queued += len(self.load.open)
            for node in self._nodes():
                queued += node.cluster.pending_commands() + self._index() - node.machine.index
        return {
            "messages per second": (self.cluster.messages - messages) / WINDOW_SECONDS,
            "log entries per second": (self._index() - index) / WINDOW_SECONDS,
            "queued requests and entries": queued / WINDOW_SECONDS,
        }

    def _compare(self, baseline: dict[str, float], current: dict[str, float]) -> None:
        for name, before in baseline.items():
            if current[name] > GROWTH_MAX * before + GROWTH_SLACK:
                self.cluster.complain(f"{name} rose from {before:.0f} to {current[name]:.0f}")
