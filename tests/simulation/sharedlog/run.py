"""Runs the shared log simulation for one seed, and checks the resulting history."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import Counter, deque
from collections.abc import Iterator
from typing import Any, cast
from unittest.mock import patch

from coordinator.engines.shared.core import ports, sequencer, validation
from coordinator.engines.shared.core.appending import AppendBatch, BatchAppender
from coordinator.replica.replica import Replica
from coordinator.wire.command import FORMAT
from coordinator_sdk.protocol.kv import Put
from tests.engines.shared_core.memory import MemorySystem
from tests.simulation import checkers
from tests.simulation.checkers.consensus import Consensus
from tests.simulation.client import Client
from tests.simulation.clock import Life, VirtualLoop, end_loop
from tests.simulation.cluster import DRIFT_MAX, TRACE_EVENTS, Environment
from tests.simulation.domains import simulated_domains
from tests.simulation.faults import Profile
from tests.simulation.record import Record, listening, recording
from tests.simulation.run import END_SECONDS, Result, play_until_broken
from tests.simulation.sharedlog.log import SimulatedLog, Weather
from tests.simulation.sharedlog.node import SharedNode
from tests.simulation.workload import Workload
from tests.storage.memory_state import MemoryDatabase

REPLICAS = 3
FAULT_SECONDS = 10.0
WINDOW = 24
"""So that a writer is too late after dozens of batches, and not after a thousand."""
PAUSES = (0.05, 0.3, 1.0, 3.0, 6.0)
FAULTS = {
    "crash": 20,
    "pause": 20,
    "cut": 20,
    "outage": 8,
    "stall": 8,
    "full log": 8,
    "restart": 8,
    "newcomer": 8,
    "clock jump": 8,
    "snapshot": 30,
}
JOBS = {
    "write": 2,
    "write_plainly": 1,
    "write_at_once": 1,
    "lock": 2,
    "read": 1,
    "read_on": 1,
    "publish": 1,
    "compact": 1,
    "give_up": 1,
}
"""The clients of every run, and how many there are of each kind."""
SOMETIMES = ("share", "nest", "use_limits", "serve", "run_once", "share_messages")
"""What further clients do in some seeds."""


class OneLog(Consensus):
    """What replicas apply is the same everywhere; nobody votes and nobody leads."""

    def led(self, replica: Replica) -> None:
        """There is nothing to count."""


class SharedHost:
    """A machine and the replica that runs on it, if it runs."""

    def __init__(self, run: SharedRun, name: str) -> None:
        self._run = run
        self._rng = run.fork()
        self.loop = run.loop
        self.name = name
        self.member = self._rng.getrandbits(62) + 1
        self.database = MemoryDatabase()
        self.wall_offset_ms = self._rng.choice((0, 0, 250, -3000))
        self.pace = 1 + DRIFT_MAX * (2 * self._rng.random() - 1)
        self.booted_at = 0.0
        self.life: Life | None = None
        self.node: SharedNode | None = None
        self.log: SimulatedLog | None = None

    @property
    def is_serving(self) -> bool:
        """Whether clients may connect."""
        return self.node is not None and self.node.sequencer.is_connected

    def boot(self) -> None:
        """Start the replica."""
        assert self.life is None
        run, rng = self._run, self._rng
        self.life = Life(self.loop)
        run.lives.append(self.life)
        self.booted_at = self.loop.now - rng.random() * 1000
        self.log = SimulatedLog(run.system, run.weather, self.loop, run.fork(), run.counts)
        environment = Environment(cast(Any, self), rng.getrandbits(64))
        node = SharedNode(
            self.name, self.member, self.log, self.database, environment, run.fork(), self._failed
        )
        self.life.start(self._start(node))

    async def _start(self, node: SharedNode) -> None:
        await node.start()
        self.node = node
        self._run.counts["starts"] += 1

    def _failed(self, error: BaseException) -> None:
        self._run.record.violate(f"{self.name} stopped over {error!r}")

    def crash(self) -> None:
        """End the process without a word."""
        life, self.life, self.node = self.life, None, None
        if life is not None:
            life.end()

    async def stop(self) -> None:
        """Stop the replica in good order."""
        node, life = self.node, self.life
        if node is not None and life is not None:
            task = life.start(node.stop())
            while not task.done() and self.life is life:  # noqa: ASYNC110 - in virtual time
                await asyncio.sleep(0.01)
        if self.life is life:
            self.crash()


class SharedRun:
    """One run under one seed."""

    def __init__(self, seed: int, profile: Profile) -> None:
        self.seed = seed
        self.rng = random.Random(f"shared log {seed}")
        self.loop = VirtualLoop()
        self.profile = profile
        self.counts: Counter[str] = Counter()
        self.lives: list[Life] = []
        self.trace: deque[str] = deque(maxlen=TRACE_EVENTS)
        self.record = Record(now=self.loop.time, note=self.note, counts=self.counts)
        self.record.consensus = OneLog(self.record.violate, self.note)
        self.system = MemorySystem()
        self.system.only_appends = self.rng.random() < 0.5
        self.weather = Weather(
            self.rng.choice((0.0, 0.05, 0.15)),
            self.rng.choice((0.0, 0.03)),
            self.rng.choice((0.0, 0.05, 0.2)),
            self.rng.choice((0.0, 0.005, 0.03)),
        )
        self.hosts = [SharedHost(self, f"r{number}") for number in range(1, REPLICAS + 1)]
        self.workload = Workload(self.record, self.fork())
        self._clients: list[Client] = []
        self._pace_seconds = self.rng.choice((0.2, 0.6, 1.6))

    def fork(self) -> random.Random:
        """Return a separate random generator for a component."""
        return random.Random(self.rng.getrandbits(64))

    def note(self, text: str) -> None:
        """Remember something that happened, for people."""
        self.trace.append(f"{self.loop.now:.3f}: {text}")

    def _client(self) -> Client:
        hosts = cast(Any, self.hosts)
        client = Client(len(self._clients), self.loop, self.fork(), hosts, self.record)
        self._clients.append(client)
        return client

    # ------------------------------------------------------------ playing

    def play(self) -> Result:
        """Let it all happen, and judge."""
        with recording(self.record), listening(self.note), self._small_scale():
            play_until_broken(self.loop, self._play(), self.record)
        found = list(self.record.violations) or self._judge()
        digest = self.record.digest()
        trace = list(self.trace)
        end_loop(self.loop, self.lives)
        self.counts += self.workload.counts
        self.counts["batches"] = self.system.end
        self.counts["revisions"] = len(self.record.revisions)
        self.counts["acknowledged"] = len(self.record.answered)
        return Result(self.seed, found, digest, self.counts, trace)

    @contextlib.contextmanager
    def _small_scale(self) -> Iterator[None]:
        """Let a window be short, and look at what is sent."""
        request_before = BatchAppender.request

        def request(appending: BatchAppender) -> AppendBatch:
            assert appending._sending is not None
            self.workload.given_up.look(appending._sending.commands)
            return request_before(appending)

        with (
            patch.object(ports, "WINDOW", WINDOW),
            patch.object(validation, "WINDOW", WINDOW),
            patch.object(sequencer, "WINDOW", WINDOW),
            patch.object(BatchAppender, "request", request),
        ):
            yield

    async def _play(self) -> None:
        for host in self.hosts:
            host.boot()
        await self._until_current_format()
        work = self.workload
        names = [name for name, count in JOBS.items() for _ in range(count)]
        names += [name for name in SOMETIMES if self.rng.random() < 0.2 for _ in range(2)]
        names += [name for name in self.profile.more if hasattr(work, name)]
        working = [asyncio.ensure_future(getattr(work, name)(self._client())) for name in names]
        domain = simulated_domains()["publishing"]
        if "publishing" in self.profile.more or self.rng.random() < 0.2:
            working += [
                asyncio.ensure_future(domain.use(work, self._client()))
                for _ in range(domain.clients)
            ]
        await self._inject(FAULT_SECONDS * (2 if self.profile.heal_seconds else 1))
        self._heal()
        work.is_ending = True
        what = "clients still wait"
        try:
            async with asyncio.timeout(END_SECONDS):
                await asyncio.gather(*working)
                what = "no write succeeds any more"
                await self._client().change(Put(b"the end", b"the end"))
                what = "not every session has ended that should"
                while checkers.live_sessions(self.record):  # noqa: ASYNC110 - in virtual time
                    await asyncio.sleep(0.2)
                what = "the replicas do not come to agree"
                await self._until_agreed()
                for host in self.hosts:
                    await host.stop()
                    host.boot()
                what = "the replicas do not start any more"
                await self._until_agreed()
        except TimeoutError:
            self.record.violate(f"no end after {END_SECONDS} s: {what}")

    async def _until_current_format(self) -> None:
        """Wait until the new cluster has the current format, which an early fault would delay."""
        end = self.loop.now + END_SECONDS
        while not all(host.node and host.node.machine.format == FORMAT for host in self.hosts):
            if self.loop.now > end:
                self.record.violate("the replicas do not reach the current format")
                return
            await asyncio.sleep(0.05)

    async def _until_agreed(self) -> None:
        """Wait until all replicas stand at the same entry."""
        while True:
            states = {
                (host.node.machine.index, host.node.machine.chain) if host.node else None
                for host in self.hosts
            }
            if len(states) == 1 and None not in states:
                return
            await asyncio.sleep(0.05)

    # ------------------------------------------------------------ faults

    async def _inject(self, seconds: float) -> None:
        """Let faults happen for a while."""
        weights = dict(self.profile.weights or FAULTS)
        pace = self.profile.pace_seconds or self._pace_seconds
        end = self.loop.now + seconds
        await asyncio.sleep(1.0)
        while self.loop.now < end:
            kind = self.rng.choices(list(weights), list(weights.values()))[0]
            self.counts[kind] += 1
            host = self.rng.choice(self.hosts)
            self.note(f"{kind}, if it is about one: {host.name}")
            await self._harm(kind, host)
            await asyncio.sleep(self.rng.random() * pace)

    async def _harm(self, kind: str, host: SharedHost) -> None:
        weather, rng = self.weather, self.rng
        seconds = self.profile.heal_seconds or rng.choice(PAUSES)
        if kind in ("crash", "restart", "newcomer"):
            await self._end(kind, host)
        elif kind == "pause" and host.life is not None:
            host.life.pause(seconds)
        elif kind == "cut" and host.log is not None:
            host.log.is_cut = True
            self.loop.call_later(seconds, setattr, host.log, "is_cut", False)
        elif kind == "outage":
            weather.is_down = True
            self.loop.call_later(seconds, setattr, weather, "is_down", False)
        elif kind == "stall":
            weather.is_stalled = True
            self.loop.call_later(seconds, weather.go_on)
        elif kind == "full log":
            self.system.is_full = True
            self.loop.call_later(seconds, setattr, self.system, "is_full", False)
        elif kind == "clock jump":
            host.wall_offset_ms += rng.choice((-3_600_000, -500, 500, 86_400_000))
        elif kind == "snapshot" and host.node is not None and host.life is not None:
            host.life.start(self._save_snapshot(host.node))

    async def _end(self, kind: str, host: SharedHost) -> None:
        if kind == "restart":
            await host.stop()
        host.crash()
        if kind == "newcomer":
            host.database = MemoryDatabase()
            host.member = self.rng.getrandbits(62) + 1
        await asyncio.sleep(self.rng.random() * 0.8)
        if host.life is None:
            host.boot()

    async def _save_snapshot(self, node: SharedNode) -> None:
        try:
            self.counts["snapshots"] += await node.save_snapshot()
        except ports.LogError:
            self.counts["snapshots that failed"] += 1

    def _heal(self) -> None:
        self.note("everything is healed")
        weather = self.weather
        weather.lost_answers = weather.lost_requests = 0.0
        weather.repeated_requests = weather.lost_batches = 0.0
        weather.is_down = self.system.is_full = False
        weather.go_on()
        for host in self.hosts:
            if host.log is not None:
                host.log.is_cut = False
            if host.life is None:
                host.boot()

    # ------------------------------------------------------------ the verdict

    def _judge(self) -> list[str]:
        record, work = self.record, self.workload
        found = checkers.check_writes(record)
        found += checkers.check_locks(record)
        found += checkers.check_semaphores(record)
        found += checkers.check_limits(record)
        found += checkers.check_jobs(record)
        found += checkers.check_consumers(record)
        found += simulated_domains()["publishing"].check(record)
        found += checkers.check_leases(record, work.sessions)
        found += checkers.check_reads(record, work.reads)
        found += checkers.check_topics(record)
        found += checkers.check_schedules(record)
        for host in self.hosts:
            if host.node is not None:
                complaints = checkers.check_final_state(record, host.node.keyspace)
                found += [f"{host.name}: {text}" for text in complaints]
        return found
