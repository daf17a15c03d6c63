"""A simulated replica on a shared log, with the real node loop and an in-memory database."""

from __future__ import annotations

import asyncio
import hashlib
import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from coordinator.all_domains import DOMAINS
from coordinator.domains.topics.delayed.due_messages import DueMessages
from coordinator.engines.shared.cluster_view import PUBLISH_MS
from coordinator.engines.shared.core.appending import AppendBatch
from coordinator.engines.shared.core.batch import PLACE, LogPlace, metadata_of, place_of
from coordinator.engines.shared.core.ports import (
    Appended,
    LogError,
    LogTrimmed,
    LogUnreachable,
    SnapshotManifest,
)
from coordinator.engines.shared.core.sequencer import LogRequest, SharedSequencer, begin, trim_until
from coordinator.node.loop import TurnLoop
from coordinator.node.persistence import machine_batch
from coordinator.node.snapshots.loading import load_machine
from coordinator.recipes.rate_limits.refills import Refills
from coordinator.recipes.schedules.due_runs import DueRuns
from coordinator.replica.effects import VALID_MS, Proposal
from coordinator.replica.replica import Replica
from coordinator.storage.stream import read_header, read_snapshot
from coordinator.wire.command import MemberPublish
from tests.simulation.cluster import Environment
from tests.storage.memory_state import MemoryDatabase, MemoryInstaller, MemoryStateStore

if TYPE_CHECKING:
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.machine.machine import Machine
    from coordinator.state.machine.requests import Outcome
    from coordinator_sdk.errors import CoordinatorError
    from tests.simulation.sharedlog.log import SimulatedLog

TICK_MS = 50
SAVE_SHARE = 0.3
"""Share of the ticks in which the state database is brought up to date."""
SAVE_AMID_SHARE = 0.2
"""Share of the slices of applied entries after which it is, amid a batch perhaps."""


class SharedNode:
    """A replica, as clients and domains see it.

    Args:
        name: What people call it.
        member: Its id.
        log: Its way to the log.
        database: Its state database, which outlives it.
        environment: Its clocks.
        rng: Its chance.
        on_failure: Told why it must stop.
    """

    has_successor = is_behind = is_disk_full = False

    def __init__(
        self,
        name: str,
        member: int,
        log: SimulatedLog,
        database: MemoryDatabase,
        environment: Environment,
        rng: random.Random,
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self.name = name
        self.member = member
        self.log = log
        self.on_failure = on_failure
        self._database = database
        self._environment = environment
        self._rng = rng
        self._publish_ms = 0
        self._tasks: set[asyncio.Task[Any]] = set()

    async def start(self) -> None:
        """Load the state, and follow the log."""
        machine, place = await self._load()
        self.sequencer = SharedSequencer(
            place,
            member=self.member,
            writer=self._rng.getrandbits(62),
            lag_ms=self._rng.randrange(100, 400),
        )
        self.replica = Replica(self.sequencer, machine, on_events=lambda revision, events: None)
        self._apply_in_parts()
        self._loop = TurnLoop(
            self.replica,
            cast(Any, None),
            cast(Any, self._environment),
            cluster=cast(Any, self),
            after_apply=lambda: None,
            on_failure=self.on_failure,
            on_tick=self._tick,
            persistence=cast(Any, self),
            tick_ms=TICK_MS,
        )
        node = cast(Any, self)
        self._duties = [DueRuns(node).tick, Refills(node).tick, DueMessages(node).tick]
        self._loop.start()
        self._begin(self._follow())
        while not self.sequencer.is_connected:  # noqa: ASYNC110 - in virtual time
            await asyncio.sleep(0.01)

    def _begin(self, work: Any) -> None:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _apply_in_parts(self) -> None:
        """Apply a few entries at a time, and save the state in between now and then."""
        replica, rng = self.replica, self._rng
        apply = replica.apply

        def apply_some(entries_max: int = 64) -> bool:
            more = apply(rng.choice((1, 3, entries_max)))
            if rng.random() < SAVE_AMID_SHARE:
                self.save()
            return more

        replica.apply = apply_some  # type: ignore[method-assign]

    async def stop(self) -> None:
        """Say goodbye, and save the state."""
        self.sequencer.leave()
        self._loop.schedule()
        async with asyncio.timeout(1):
            while self.sequencer.pending:  # noqa: ASYNC110 - in virtual time
                await asyncio.sleep(0.01)
        self.save()

    # ------------------------------------------------------------ the state database

    async def _load(self) -> tuple[Machine, LogPlace]:
        store = MemoryStateStore(self._database)
        place = place_of(await store.load_meta())
        current = await self.log.snapshot()
        if current is not None and current.position > place.position:
            await self._fetch()
        machine, place = await self._loaded()
        if machine.index == 0:
            begin(machine)
        return machine, place

    async def _loaded(self) -> tuple[Machine, LogPlace]:
        store = MemoryStateStore(self._database)
        return await load_machine(DOMAINS, store), place_of(await store.load_meta())

    async def _fetch(self) -> None:
        """Put the snapshot that counts in the place of the state."""
        while True:
            current = await self.log.snapshot()
            assert current is not None
            installer = MemoryInstaller(self._database)
            for number in range(current.pieces):
                try:
                    piece = await self.log.load_piece(current.name, number)
                except LogUnreachable:
                    piece = None
                if piece is None:
                    break
                await installer.write(piece)
            else:
                header = await installer.finish()
                assert self._database.finish_install(header.value("applied_index"))
                return
            await asyncio.sleep(0.05)

    def save(self) -> None:
        """Bring the state database up to date."""
        batch = machine_batch(self.machine)
        batch.meta |= metadata_of(self.sequencer.place)
        self._database.write(batch)

    async def save_snapshot(self) -> bool:
        """Put the state into the log, and trim what it holds; False if that was of no use."""
        self.save()
        pieces = [piece async for piece in read_snapshot(MemoryStateStore(self._database))]
        place = place_of({PLACE: read_header(pieces[0]).value(PLACE)})
        former = await self.log.snapshot()
        if former is not None and former.position >= place.position:
            return False
        name = f"{self._rng.getrandbits(60):x}"
        for number, piece in enumerate(pieces):
            await self.log.save_piece(name, number, piece)
        digest = hashlib.sha256(b"".join(pieces)).digest()
        size = sum(map(len, pieces))
        new = SnapshotManifest(name, place.position, len(pieces), size, digest)
        if not await self.log.publish_snapshot(new, former):
            return False
        if former is not None:
            await self.log.trim(trim_until(former.position))
        return True

    # ------------------------------------------------------------ the log

    async def _follow(self) -> None:
        while True:
            try:
                async for batches in self.log.follow(self.sequencer.follow_after):
                    self.sequencer.take(batches)
                    self._loop.schedule()
            except LogUnreachable:
                await asyncio.sleep(self._rng.random() * 0.05)
            except LogTrimmed:
                await self._jump()
            except Exception as error:
                self.on_failure(error)
                return

    async def _jump(self) -> None:
        """Go on with the snapshot that counts: the log was trimmed above this state."""
        await self._fetch()
        machine, place = await self._loaded()
        self.replica.stop_applying()
        self.sequencer.restart(place)
        if machine.index > self.machine.index:
            self.replica.take_over(machine)
        self._loop.schedule()

    async def _ask(self, request: LogRequest) -> None:
        answer: Appended | int | LogError
        try:
            if isinstance(request, AppendBatch):
                answer = await self.log.append(request.name, request.seen, request.data)
            else:
                answer = await self.log.end()
        except LogError as error:
            answer = error
        try:
            self.sequencer.answer(request, answer)
        except Exception as error:
            self.on_failure(error)
        self._loop.schedule()

    # What the loop asks of a cluster view.

    def gather(self) -> None:
        """Nothing waits for a leader."""

    @property
    def has_frames(self) -> bool:
        """Whether the log is to be asked for something."""
        return self.sequencer.has_requests

    def send(self, messages: object) -> None:
        """Ask the log."""
        for request in self.sequencer.requests():
            self._begin(self._ask(request))

    def _tick(self) -> None:
        if self.sequencer.is_connected:
            self._publish()
            for duty in self._duties:
                duty()
        if self._rng.random() < SAVE_SHARE:
            self.save()

    def _publish(self) -> None:
        """Publish the member's format, as a real replica does while the cluster has no record."""
        record, now_ms = self.machine.members.get(self.member), self.replica.now_ms
        if (record is None or not record.is_started) and now_ms >= self._publish_ms:
            self._publish_ms = now_ms + PUBLISH_MS
            command = MemberPublish(self.member, self.name, [], self.member)
            self.replica.propose_internal(command, "the replica has started")

    # ------------------------------------------------------------ what clients and domains ask

    @property
    def machine(self) -> Machine:
        """The state machine."""
        return self.replica.machine

    @property
    def keyspace(self) -> Keyspace:
        """The published state."""
        return self.machine.keyspace

    @property
    def revision(self) -> int:
        """The published revision."""
        return self.keyspace.revision

    @property
    def term(self) -> int:
        """The current term."""
        return self.replica.status.term

    def propose(
        self, body: Any, *, done: Callable[[Outcome], None], sent_ms: int = 0, **who: Any
    ) -> None:
        """Propose a command; see `coordinator.node.node.Node.propose`."""
        now_ms = self.replica.now_ms
        proposal = Proposal(body, done, **who)
        proposal.until_ms = (min(sent_ms, now_ms) if sent_ms > 0 else now_ms) + VALID_MS
        self.replica.propose(proposal)
        self._loop.schedule()

    def read(
        self,
        done: Callable[[CoordinatorError | None], None],
        *,
        min_revision: int = 0,
        serializable: bool = False,
    ) -> None:
        """Ask to read the state; see `coordinator.node.node.Node.read`."""
        if serializable and self.revision >= min_revision:
            done(None)
        else:
            self.replica.read(done)
            self._loop.schedule()

    def keepalive(self, leases: list[int], done: Any) -> None:
        """Renew leases; see `coordinator.node.node.Node.keepalive`."""
        self.sequencer.renew(leases, done)
        self._loop.schedule()
