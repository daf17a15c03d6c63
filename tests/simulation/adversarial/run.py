"""One adversarial run: a few seconds of rapid faults, a recovery, and a last power cut."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any
from unittest.mock import patch

from coordinator.node import loop, persistence
from coordinator.node.snapshots import transfer
from coordinator.raft import replication
from coordinator_sdk.protocol.cluster import ClientRegister
from tests.replica.cores import core_of
from tests.simulation.adversarial.calls import Calls, visit
from tests.simulation.adversarial.faults import RapidFaults
from tests.simulation.adversarial.leases import Leases
from tests.simulation.adversarial.load import CLIENTS, Load
from tests.simulation.adversarial.machines import BareCluster
from tests.simulation.adversarial.members import OPERATOR, Members
from tests.simulation.adversarial.outcomes import Outcomes
from tests.simulation.adversarial.steps import Steps
from tests.simulation.checkers import check_final_state
from tests.simulation.clock import VirtualLoop, end_loop
from tests.simulation.cluster import Host
from tests.simulation.doubt import LATE_SECONDS
from tests.simulation.record import Record, listening, recording
from tests.simulation.run import Result, play_until_broken, small_scale
from tests.simulation.slices import small_slices

SIZES = (1, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5)
LEARNER_SHARES = {1: 0.8, 2: 0.4, 3: 0.2}
"""By the number of voters, the share of the seeds in which a learner joins before the faults."""
JOIN_SECONDS = 1.0
FAULT_SECONDS = 3.0
OUTAGE_SHARE = 0.15
"""The share of the seeds in which the last faults outlast every timeout."""
RECOVERY_SECONDS = 45.0
"""This allows for three failed attempts at a rebuild."""
FORMING_SECONDS = 300.0
"""Members keep crashing while the cluster forms, and each crash can go unnoticed for 30 seconds."""
PROMPT_SECONDS = 0.04
"""A healthy cluster answers within this time, which is too short to wait for a tick."""
LIMITS: list[tuple[Any, str, tuple[int, ...]]] = [
    (replication, "WINDOW_MESSAGES", (1, 3, replication.WINDOW_MESSAGES)),
    (replication, "MESSAGE_BYTES_MAX", (200, replication.MESSAGE_BYTES_MAX)),
    (persistence, "CUT_CHECK_ENTRIES", (1, 5)),
    (persistence, "COLLECT_ROWS", (2, persistence.COLLECT_ROWS)),
    (transfer, "CAUGHT_UP_ENTRIES", (2,)),
    (loop, "APPLIED_TOGETHER", (2, loop.APPLIED_TOGETHER)),
]
"""The values from which a seed draws, so that a hundred writes reach these limits."""


class _Stuck(Exception):
    """The cluster has not recovered in time."""


class AdversarialRun:
    """One run under one seed."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.rng = rng = random.Random(f"adversarial {seed}")
        self.loop = VirtualLoop()
        self.cluster = cluster = BareCluster(
            self.loop, rng, rng.choice(SIZES), snapshot_count=rng.choice((1, 1, 4, 16))
        )
        self.record = record = Record(
            now=self.loop.time,
            note=cluster.note,
            violations=cluster.complaints,
            counts=cluster.counts,
        )
        outcomes = Outcomes(record)
        self.calls = calls = Calls(record)
        self.steps = steps = Steps(cluster, record, outcomes)
        self.faults = RapidFaults(cluster, cluster.fork(), record.altered)
        self.load = Load(cluster.fork(), record, calls, outcomes, steps)
        self.leases = Leases(cluster.fork(), record, calls, steps)
        self.members = Members(
            cluster, cluster.fork(), calls, steps, keeps_founders=self.faults.damages_states
        )

    def play(self) -> Result:
        """Play the seed, up to its first violation."""
        record, cluster = self.record, self.cluster
        self.loop.set_exception_handler(self._report_exception)
        with listening(cluster.note):
            with recording(record), self.steps.observing(), self._small_limits():
                play_until_broken(self.loop, self._play(), record)
            violations, trace = list(record.violations), list(cluster.trace)
            result = Result(self.seed, violations, record.digest(), +cluster.counts, trace)
            cluster.risks.clear()
            end_loop(self.loop, cluster.lives)
        cluster.let_go()
        return result

    def _report_exception(self, _: object, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, Exception) and "future" not in context:
            self.record.violate(f"a callback has raised {error!r}")

    @contextmanager
    def _small_limits(self) -> Iterator[None]:
        with ExitStack() as patches:
            patches.enter_context(small_scale())
            if self.rng.random() < 0.3:
                patches.enter_context(small_slices())
            for module, name, values in LIMITS:
                patches.enter_context(patch.object(module, name, self.rng.choice(values)))
            yield

    async def _play(self) -> None:
        supervising = asyncio.ensure_future(self.faults.supervise())
        with suppress(_Stuck):
            await self._until(self._unregistered, FORMING_SECONDS)
            if self.rng.random() < LEARNER_SHARES.get(self.cluster.size, 0):
                visit(self.cluster.hosts[0], self.members.add_learner)
                await asyncio.sleep(JOIN_SECONDS)
            await self._request_during(asyncio.ensure_future(self.faults.inject(FAULT_SECONDS)))
            if self.rng.random() < OUTAGE_SHARE:
                await self._outlast_timeouts()
            self.faults.heal()
            await self._until(self._unsettled)
            await self._check_service()
            await self._until(self._unsettled)
            self._check_states()
            for host in self.cluster.wanted:
                host.crash()
            await self._until(self._unsettled)
            self._check_states()
        supervising.cancel()

    async def _until(
        self, obstacles: Callable[[], Iterator[str]], seconds: float = RECOVERY_SECONDS
    ) -> None:
        deadline = self.loop.now + seconds
        while any(obstacles()):
            if self.loop.now > deadline:
                self.record.violate(f"no recovery: {'; '.join(obstacles())}")
                raise _Stuck
            await asyncio.sleep(0.05)

    def _unregistered(self) -> Iterator[str]:
        """Ask the leader to register the clients that it does not know, and describe them."""
        leader = self.cluster.leader
        if leader is None or leader.node is None or leader.life is None:
            yield "there is no leader"
            return
        node = leader.node
        requests = node.machine.requests
        unknown = [each for each in (*CLIENTS, OPERATOR) if requests.outcomes_of(each) is None]
        for client in unknown:
            leader.life.send(partial(node.propose, ClientRegister(client), done=lambda _: None))
        yield from (f"client {client} is not registered" for client in unknown)

    async def _request_during(self, faults: asyncio.Future[None]) -> None:
        rng, load = self.rng, self.load
        uses_leases = rng.random() < 0.5
        is_settled = self.cluster.size > 2 and not self.faults.damages_states and rng.random() < 0.5
        weights = {
            load.write: 4,
            load.write_without_id: 5,
            load.write_and_delete: 2,
            load.write_batch: 1,
            load.retry: 2,
            load.read: 6,
            load.watch: 0.3,
            self.leases.grant: uses_leases,
            self.leases.renew: 5 * uses_leases,
            self.members.change: 0 if is_settled else rng.choice((1, 3)),
        }
        while not faults.done():
            await asyncio.sleep(rng.random() * 0.06)
            if hosts := [host for host in self.cluster.hosts if host.node is not None]:
                host = rng.choice(hosts)
                for action in rng.choices(list(weights), list(weights.values()), k=2):
                    visit(host, action)
        faults.result()

    async def _outlast_timeouts(self) -> None:
        self.cluster.counts["long outages"] += 1
        self.faults.begin_outage()
        await self._request_during(asyncio.ensure_future(asyncio.sleep(0.3)))
        await asyncio.sleep(LATE_SECONDS + 1)
        for call in self.calls.unanswered:
            # A member that shuts down on a full disk waits for space, and serves nobody.
            if call.times_out and not call.node.is_stopping:
                self.record.violate(f"{call.name} does not time out")

    def _unsettled(self) -> Iterator[str]:
        """Describe what distinguishes the cluster from a healthy and idle one."""
        for host in self.cluster.wanted:
            yield from (f"{host.name} {text}" for text in self._unsettled_at(host))
        for call in self.calls.unanswered:
            if not call.host.is_removed:
                yield f"{call.name} has no answer"

    def _unsettled_at(self, host: Host) -> Iterator[str]:
        node = host.node
        if node is None or not node.is_ready():
            yield "does not serve"
            return
        core = core_of(node.replica)
        if not node.machine.index == core._log.applied == core.last_index == self.steps.committed:
            yield f"is at {node.machine.index} of {self.steps.committed}"
        if not core._may_campaign:
            yield "may not campaign"
        if node.keyspace.leases:
            yield "has leases that nobody renews"
        if node.cluster.pending_commands():
            yield "has pending commands"
        if node._persistence._pins:
            yield "pins its log"
        if not self.load.has_watched_all(node):
            yield "has a watch that differs from the history"

    async def _check_service(self) -> None:
        """Check that the time comes when every member serves each kind of request promptly."""
        load, leases = self.load, self.leases
        for _ in range(10):
            errors = load.errors + leases.errors
            for host in self.cluster.wanted:
                for action in (load.write, load.write_without_id, load.read, leases.renew):
                    visit(host, action)
            await asyncio.sleep(PROMPT_SECONDS)
            is_answered = all(call.host.is_removed for call in self.calls.unanswered)
            if is_answered and errors == load.errors + leases.errors:
                return
            await asyncio.sleep(0.5)
        self.record.violate("requests still fail or wait after the faults have ended")

    def _check_states(self) -> None:
        for host in self.cluster.wanted:
            assert host.node is not None
            for text in check_final_state(self.record, host.node.keyspace):
                self.record.violate(f"{host.name}: {text}")
