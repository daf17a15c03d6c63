"""Runs the simulation for one seed, and checks the resulting history."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import random
import time
from collections import Counter
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass, field
from typing import Any
from unittest.mock import patch

from coordinator.node import persistence
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.storage.upkeep import SpaceReclaimer
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.kv import Delete, Put
from tests.replica.cores import core_of
from tests.simulation import checkers
from tests.simulation.administration import Administration
from tests.simulation.alteration import ALTERED_SHARE, Alteration
from tests.simulation.client import Client, Refused
from tests.simulation.clock import Life, NoEnd, NothingLeft, VirtualLoop, end_loop
from tests.simulation.cluster import Cluster, Host
from tests.simulation.domains import simulated_domains
from tests.simulation.domains.namespaces import without_team
from tests.simulation.faults import AS_DRAWN, Faults, Plan, Profile
from tests.simulation.record import Record, listening, recording
from tests.simulation.releases import MIXED_SHARE, Upgrade, two_releases
from tests.simulation.slices import small_slices
from tests.simulation.workload import Workload
from tests.support.usage import counters, recount

FAULT_SECONDS = {1: 16.0, 3: 12.0, 5: 8.0}
"""Virtual seconds in which faults happen, by the number of members."""
END_SECONDS = 120.0
"""Virtual seconds after the last fault by which everything must have come to its end."""
LOOK_SECONDS = 0.25
"""Virtual seconds between two looks at whether a promise is broken already."""
WATCHED_SPACES = {0: USER, 1: SYSTEM, 2: USER, 3: SYSTEM}
GIVING_UP = 0.3
"""Share of the seeds in which somebody gives changes up."""
SHARING = 0.25
"""Share of the seeds in which there is a semaphore."""
READING = 0.25
"""Share of the seeds in which locks are shared."""
TOGETHER = 0.2
"""Share of the seeds in which somebody takes several locks at once."""
SCHEDULING = 0.15
"""Share of the seeds in which there are schedules."""
NESTING = 0.2
"""Share of the seeds in which somebody takes locks inside of others."""
RUNNING_ONCE = 0.3
"""Share of the seeds in which two clients want the same jobs."""
GROUPING = 0.15
"""Share of the seeds in which clients work in groups."""
WRITING_AT_ONCE = 0.2
"""Share of seeds in which clients write many keys in one moment."""
CONSUMING = 0.3
"""Share of the seeds in which clients share messages."""
LATCHING = 0.15
"""Share of the seeds in which clients meet at latches."""
LIMITING = 0.15
"""Share of the seeds in which clients use a rate limit."""
SLICING = 0.1
"""Share of the seeds in which entries that change a few keys are applied in slices."""
PROBING = 0.15
"""Share of the seeds in which the cluster probes instances."""
SIZES = {1: 15, 3: 60, 5: 25}
"""How often clusters of which size are drawn."""


CUT_CHECK_ENTRIES = 40
"""Entries between two looks at whether the log may be cut: logs are short here."""
SAVE_SECONDS = 0.1
"""How long changes gather until they are saved: runs are short as well."""


@contextlib.contextmanager
def small_scale() -> Iterator[None]:
    """Let what takes thousands of entries happen after dozens, and no space be given back."""
    with (
        patch.object(persistence, "CUT_CHECK_ENTRIES", CUT_CHECK_ENTRIES),
        patch.object(persistence, "SAVE_SECONDS", SAVE_SECONDS),
        patch.object(SpaceReclaimer, "start"),
    ):
        yield


@dataclass
class Result:
    """What came of a run.

    Attributes:
        trace: What happened at its end, for people.
        cpu_seconds: What it cost.
    """

    seed: int
    violations: list[str]
    digest: str
    counts: Counter[str] = field(default_factory=Counter)
    trace: list[str] = field(default_factory=list)
    cpu_seconds: float = 0.0


def _draw_size(rng: random.Random) -> int:
    return rng.choices(list(SIZES), list(SIZES.values()))[0]


def size_of(seed: int) -> int:
    """Tell how many members the cluster of a seed begins with."""
    return _draw_size(random.Random(seed))


class Run:
    """One run under one seed."""

    def __init__(self, seed: int, profile: Profile = AS_DRAWN) -> None:
        self.seed = seed
        self.profile = profile
        self.rng = random.Random(seed)
        self.loop = VirtualLoop()
        size = _draw_size(self.rng)
        fork, snapshot_count = self._fork(), self.rng.choice((100, 200, 400))
        self.cluster = Cluster(
            self.loop, fork, size, snapshot_count=profile.snapshot_count or snapshot_count
        )
        self.counts = self.cluster.counts
        self.record = Record(
            now=self.loop.time,
            note=self.cluster.note,
            paused_probes=self.cluster.ports.paused_probes,
            violations=self.cluster.complaints,
            counts=self.counts,
        )
        self.faults = Faults(
            self.cluster,
            Plan.draw(self._fork(), size).follow(profile),
            self._fork(),
            self.record.consensus.wiped,
            self.record.altered,
        )
        self.workload = Workload(self.record, self._fork())
        self._clients: list[Client] = []
        self._working: list[asyncio.Task[None]] = []
        self._watching: list[asyncio.Task[None]] = []
        self._watched_until = 0
        self.administration = Administration(
            self.cluster, self._client(), self._fork(), is_busy=self.rng.random() < 0.6
        )
        # Their chance is their own: what else happens in a seed does not depend on them.
        self.upgrade = Upgrade(
            self.cluster,
            random.Random(f"upgrade {seed}"),
            share=1.0 if profile.is_mixed else MIXED_SHARE,
        )
        self.alteration = Alteration(
            self.cluster,
            random.Random(f"alteration {seed}"),
            self.faults.may_lose_one,
            self.record.altered,
            share=1.0 if profile.is_altered else ALTERED_SHARE,
        )

    def _fork(self) -> random.Random:
        return random.Random(self.rng.getrandbits(64))

    def _client(self) -> Client:
        number = len(self._clients)
        client = Client(number, self.loop, self._fork(), self.cluster.hosts, self.record)
        self._clients.append(client)
        return client

    def play(self) -> Result:
        """Let it all happen, and judge."""
        with recording(self.record), listening(self.cluster.note), self._environment():
            play_until_broken(self.loop, self._play(), self.record)
        found = list(self.record.violations)
        if not found:
            found += self._judge()
        digest = self.record.digest()
        trace = list(self.cluster.trace)
        end_loop(self.loop, self.cluster.lives)
        self.cluster.let_go()
        self.counts += self.workload.counts
        self.counts["retries"] = sum(client.retries for client in self._clients)
        self.counts["torn logs"] = sum(host.disk.torn for host in self.cluster.hosts)
        self.counts["entries"] = len(self.record.chains)
        self.counts["revisions"] = len(self.record.revisions)
        self.counts["acknowledged"] = len(self.record.answered)
        return Result(self.seed, found, digest, self.counts, trace)

    @contextlib.contextmanager
    def _environment(self) -> Iterator[None]:
        watching = self.workload.given_up.watching()
        is_sliced = random.Random(f"slices {self.seed}").random() < SLICING
        with (
            small_scale(),
            watching,
            two_releases() if self.upgrade.is_mixed else contextlib.nullcontext(),
            small_slices() if is_sliced or self.profile.is_sliced else contextlib.nullcontext(),
        ):
            yield

    async def _play(self) -> None:
        for host in self.cluster.hosts:
            host.boot()
        supervising = asyncio.ensure_future(self._supervise())
        work = self.workload
        jobs = [work.write, work.lock, work.lock, work.read, work.write_plainly, work.compact]
        if not self.faults.plan.is_stormy:
            jobs += [work.write, work.lock, work.lock, work.publish, work.read_on]
        jobs += [getattr(work, name) for name in self.profile.more if hasattr(work, name)]
        if random.Random(f"given up {self.seed}").random() < GIVING_UP:
            jobs.append(work.give_up)
        if random.Random(f"permits {self.seed}").random() < SHARING:
            jobs += [work.share, work.share]
        if random.Random(f"nesting {self.seed}").random() < NESTING:
            jobs += [work.nest] * 3
        if random.Random(f"readers {self.seed}").random() < READING:
            jobs += [work.read_and_write, work.read_and_write]
        if random.Random(f"together {self.seed}").random() < TOGETHER:
            jobs += [work.take_together] * 2
        if random.Random(f"once only {self.seed}").random() < RUNNING_ONCE:
            jobs += [work.run_once, work.run_once]
        if random.Random(f"groups {self.seed}").random() < GROUPING:
            jobs += [work.work_in_groups] * 3
        if random.Random(f"latches {self.seed}").random() < LATCHING:
            jobs += [work.use_latches] * 2
        if random.Random(f"consumers {self.seed}").random() < CONSUMING:
            jobs += [work.share_messages] * 3
        if random.Random(f"many puts {self.seed}").random() < WRITING_AT_ONCE:
            jobs += [work.write_at_once] * 3
        self._working = [asyncio.ensure_future(job(self._client())) for job in jobs]
        self._working.append(asyncio.ensure_future(self.administration.work()))
        self._watching = [
            asyncio.ensure_future(work.watch(self._client(), number, space))
            for number, space in WATCHED_SPACES.items()
        ]
        chance = random.Random(f"scheduling {self.seed}")
        if chance.random() < SCHEDULING:
            for _ in range(3):
                worker = Client(
                    len(self._clients), self.loop, chance, self.cluster.hosts, self.record
                )
                self._clients.append(worker)
                self._working.append(asyncio.ensure_future(work.serve(worker)))
        chance = random.Random(f"limiting {self.seed}")
        if chance.random() < LIMITING:
            for _ in range(3):
                user = Client(
                    len(self._clients), self.loop, chance, self.cluster.hosts, self.record
                )
                self._clients.append(user)
                self._working.append(asyncio.ensure_future(work.use_limits(user)))
        chance = random.Random(f"probing {self.seed}")
        if chance.random() < PROBING:
            for _ in range(2):
                owner = Client(
                    len(self._clients), self.loop, chance, self.cluster.hosts, self.record
                )
                self._clients.append(owner)
                self._working.append(asyncio.ensure_future(work.be_probed(owner)))
        self._use_domains()
        if self.upgrade.is_mixed:
            newcomer = Client(
                len(self._clients), self.loop, self.upgrade.rng, self.cluster.hosts, self.record
            )
            self._clients.append(newcomer)
            self._working.append(asyncio.ensure_future(self.upgrade.work()))
            self._working.append(asyncio.ensure_future(self.upgrade.use_new(newcomer)))
        if self.cluster.size > 1 and not self.administration.is_busy:
            self._working.append(asyncio.ensure_future(self.alteration.work()))
        await self.faults.inject(FAULT_SECONDS[self.cluster.size])
        self.faults.heal()
        self.upgrade.is_ending = self.alteration.is_ending = True
        work.is_ending = self.administration.is_ending = True
        await self._until_converged()
        supervising.cancel()
        for task in self._watching:
            task.cancel()
        await self._restart_in_good_order()

    async def _until_converged(self) -> None:
        """All clients get their answers, a new write succeeds, and all members come to agree."""
        what = "clients still wait"
        try:
            async with asyncio.timeout(END_SECONDS):
                await asyncio.gather(*self._working)
                what = "no write succeeds any more"
                await self._write_the_end()
                what = "not every session has ended that should"
                await self._until_sessions_ended()
                what = "watchers still wait"
                await self._until_watched()
                what = "the members do not come to agree"
                await self._until_agreed()
        except TimeoutError:
            state = "; ".join(self._describe(host) for host in self.cluster.wanted)
            self.record.violate(f"no end after {END_SECONDS} s: {what} ({state})")

    async def _write_the_end(self) -> None:
        """Make one more change; with a used-up quota, one that needs no space."""
        client = self._client()
        try:
            await client.change(Put(b"the end", b"the end"))
        except Refused as refused:
            if not isinstance(refused.error, NoSpace):
                raise
            await client.change(Delete(b"the end"))

    def _describe(self, host: Host) -> str:
        node = host.node
        if node is None:
            return f"{host.name} is down"
        core = core_of(node.replica)
        return (
            f"{host.name} {core.role} in term {core.term}, applied {node.machine.index} "
            f"of {core.last_index}"
        )

    async def _until_sessions_ended(self) -> None:
        """Wait until every session has ended that nobody renews."""
        while True:
            alive = checkers.live_sessions(self.record)
            if not alive:
                return
            await asyncio.sleep(0.2)

    async def _until_watched(self) -> None:
        """Wait until every watcher has seen the last revision of its space."""
        watched = self.workload.watched
        while True:
            last = {USER: 0, SYSTEM: 0}
            for revision in self.record.revisions:
                for space, _ in revision.events:
                    last[space] = revision.number
            if all(
                watched[number] and watched[number][-1].kv.mod_revision == last[space]
                for number, space in WATCHED_SPACES.items()
            ):
                self._watched_until = max(last.values())
                return
            # What sessions and timers still do moves the end.
            await asyncio.sleep(0.1)

    async def _until_agreed(self) -> None:
        """Wait until all members stand at the same entry."""
        while True:
            states = {
                (node.machine.index, node.machine.chain, node.revision) if node else None
                for node in (host.node for host in self.cluster.wanted)
            }
            if len(states) == 1 and None not in states:
                return
            await asyncio.sleep(0.05)

    async def _supervise(self) -> None:
        """Start members again whenever they have ended by themselves."""
        seen: dict[Life, None] = {}
        while True:
            await asyncio.sleep(0.05)
            for host in list(self.cluster.hosts):
                if host.life is None or not host.has_ended or host.is_spoiled:
                    continue
                if host.life not in seen:
                    seen[host.life] = None
                    self.loop.call_later(self.rng.random() * 0.3, self._start_again, host)

    def _use_domains(self) -> None:
        """Begin what the domains with a file of their own want, by chances of their own."""
        hosts, record = self.cluster.hosts, self.record
        for name, domain in simulated_domains().items():
            chance = random.Random(f"{name} {self.seed}")
            if name in self.profile.more or chance.random() < domain.share:
                for _ in range(domain.clients):
                    user = Client(len(self._clients), self.loop, chance, hosts, record)
                    self._clients.append(user)
                    using = domain.use(self.workload, user)
                    self._working.append(asyncio.ensure_future(using))

    def _start_again(self, host: Host) -> None:
        if host.life is not None and host.has_ended:
            host.exit()
            if not host.is_removed:
                host.boot()

    async def _restart_in_good_order(self) -> None:
        """Stop and start once more: what the databases hold must be what the history led to."""
        if self.record.violations:
            return
        for host in self.cluster.wanted:
            await host.stop()
        for host in self.cluster.wanted:
            host.boot()
        try:
            async with asyncio.timeout(END_SECONDS):
                while not all(host.is_serving for host in self.cluster.wanted):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
                await self._until_agreed()
        except TimeoutError:
            self.record.violate("the members do not start any more")

    # ------------------------------------------------------------ the verdict

    def _judge(self) -> list[str]:
        record, work = self.record, self.workload
        found = checkers.check_writes(record)
        lasting = without_team(record)
        found += checkers.check_locks(lasting)
        found += checkers.check_semaphores(lasting)
        found += checkers.check_limits(lasting)
        found += checkers.check_circles(lasting)
        found += checkers.check_hand_overs(lasting)
        found += checkers.check_jobs(lasting)
        found += checkers.check_groups(lasting)
        found += checkers.check_latches(lasting)
        found += checkers.check_consumers(lasting)
        found += checkers.check_probes(lasting)
        found += [text for each in simulated_domains().values() for text in each.check(lasting)]
        found += checkers.check_leases(record, work.sessions)
        found += checkers.check_watches(
            record, work.watched, work.lost, WATCHED_SPACES, self._watched_until
        )
        found += checkers.check_reads(record, work.reads)
        found += checkers.check_topics(lasting)
        found += checkers.check_schedules(lasting)
        found += [text for client in self._clients for text in client.link.wrong]
        for host in self.cluster.wanted:
            if host.node is not None:
                complaints = checkers.check_final_state(record, host.node.keyspace)
                if counters(host.node.machine) != recount(host.node.machine):
                    complaints.append("its usage differs from a recount")
                found += [f"{host.name}: {text}" for text in complaints]
        return found


def simulate(seed: int, profile: Profile = AS_DRAWN) -> Result:
    """Play one seed."""
    began = time.process_time()
    if profile.is_adversarial:
        from tests.simulation.adversarial.run import AdversarialRun

        result = AdversarialRun(seed).play()
    elif profile.checks_liveness:
        from tests.simulation.liveness.run import LivenessRun

        result = LivenessRun(seed, is_shared=profile.shares_log).play()
    elif profile.shares_log:
        from tests.simulation.sharedlog.run import SharedRun

        result = SharedRun(seed, profile).play()
    else:
        result = Run(seed, profile).play()
    result.cpu_seconds = time.process_time() - began
    return result


def play_until_broken(loop: VirtualLoop, play: Coroutine[Any, Any, None], record: Record) -> None:
    """Let it all happen; once a promise is broken, what follows tells nothing more."""

    async def play_on() -> None:
        playing = asyncio.ensure_future(play)
        while not playing.done() and not record.violations:
            await asyncio.wait([playing], timeout=LOOK_SECONDS)
        if playing.done():
            playing.result()

    asyncio.set_event_loop(loop)
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        loop.run_until_complete(play_on())
    except NothingLeft:
        record.violate("everybody waits, and nothing will ever happen again")
    except NoEnd:
        record.violate("everybody is busy, and gets nowhere")
    finally:
        asyncio.set_event_loop(None)
        if was_collecting:
            gc.enable()
