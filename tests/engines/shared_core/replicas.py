"""Replicas on a shared log, driven by hand: nothing happens unless a test asks for it."""

from __future__ import annotations

from typing import Any

from coordinator.all_domains import DOMAINS
from coordinator.engines.shared.core.appending import AppendBatch
from coordinator.engines.shared.core.batch import LogPlace, metadata_of, place_of
from coordinator.engines.shared.core.ports import Appended, LogError, LogUnreachable
from coordinator.engines.shared.core.sequencer import SharedSequencer, begin
from coordinator.node.persistence import machine_batch
from coordinator.node.snapshots.loading import load_machine
from coordinator.replica.effects import Proposal
from coordinator.replica.replica import Replica
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import CoordinatorError, error_from_wire
from tests.engines.shared_core.memory import MemorySystem
from tests.storage.memory_state import MemoryDatabase, MemoryStateStore
from tests.support.stepped import Answer, run

WALL_MS = 1_700_000_000_000
TICK_MS = 100
LAG_MS = 200


class HandReplica:
    """One replica.

    Attributes:
        is_away: Whether it can't reach the log.
        loses_answers: Whether what it appends is written, and it never hears of that.
        wall_ahead_ms: How far its wall clock is ahead.
    """

    def __init__(self, cluster: Cluster, member: int) -> None:
        self.cluster = cluster
        self.member = member
        self.database = MemoryDatabase()
        self.is_away = self.loses_answers = False
        self.wall_ahead_ms = 0
        self.runs = 0
        self.start()

    def start(self) -> None:
        """Begin to run on what the database holds."""
        self.runs += 1
        store = MemoryStateStore(self.database)
        machine: Machine = run(load_machine(DOMAINS, store))
        place: LogPlace = place_of(run(store.load_meta()))
        if machine.index == 0:
            begin(machine)
            machine.format = self.cluster.format
        writer = self.member * 1000 + self.runs
        self.sequencer = SharedSequencer(place, member=self.member, writer=writer, lag_ms=LAG_MS)
        self.replica = Replica(self.sequencer, machine, on_events=lambda revision, events: None)

    @property
    def machine(self) -> Machine:
        """Its state."""
        return self.replica.machine

    def save(self) -> None:
        """Bring the database up to date."""
        batch = machine_batch(self.machine)
        batch.meta |= metadata_of(self.sequencer.place)
        self.database.write(batch)

    # ------------------------------------------------------------ turns

    def turn(self, entries_max: int = 64) -> None:
        """Let one turn pass."""
        now_ms = self.cluster.now_ms
        self.replica.set_time(now_ms + self.member * 10_000, WALL_MS + now_ms + self.wall_ahead_ms)
        self.replica.turn()
        while self.replica.apply(entries_max):
            pass
        self.replica.turn()

    def ask(self) -> None:
        """Ask the log for what is to be asked."""
        for request in self.sequencer.requests():
            self.sequencer.answer(request, self._answer(request))

    def _answer(self, request: Any) -> Appended | int | LogError:
        system = self.cluster.system
        if self.is_away:
            return LogUnreachable("no answer")
        if not isinstance(request, AppendBatch):
            return system.end
        try:
            answer = system.append(request.name, request.seen, request.data, request.timeline)
        except LogError as error:
            return error
        return LogUnreachable("no answer") if self.loses_answers else answer

    def follow(self) -> None:
        """Read what is new in the log."""
        if not self.is_away:
            self.sequencer.take(self.cluster.system.read(self.sequencer.follow_after, 1 << 40))

    def settle(self) -> None:
        """Do all that there is to do at this moment."""
        self.turn()
        for _ in range(20):
            self.ask()
            self.follow()
            self.turn()
            if not self.sequencer.has_requests:
                return
        raise AssertionError("there is no end to what the log is asked")

    def tick(self) -> None:
        """Let one tick pass."""
        self.turn()
        self.replica.tick()
        self.settle()

    # ------------------------------------------------------------ what users do

    def propose(self, body: Any, **who: Any) -> Answer:
        """Queue a command."""
        answer = Answer()
        self.replica.propose(Proposal(body, answer, **who))
        return answer

    def execute(self, body: Any, **who: Any) -> Any:
        """Apply a command; give its result or raise its error."""
        answer = self.propose(body, **who)
        self.settle()
        return answer.result()

    def renew(self, lease: int) -> Any:
        """Renew a lease; gives its TTL, or the error."""
        answers: list[Any] = []
        self.sequencer.renew([lease], answers.append)
        self.cluster.advance(TICK_MS)
        return answers[0] if isinstance(answers[0], CoordinatorError) else answers[0][0]


class Cluster:
    """Replicas that share a log, and time; ``format`` is the cluster's first format."""

    def __init__(self, count: int = 2, *, format: int = FORMAT) -> None:
        self.format = format
        self.system = MemorySystem()
        self.now_ms = 1000
        self.replicas = [HandReplica(self, member) for member in range(1, count + 1)]
        self.asleep: list[HandReplica] = []
        self.advance(3 * TICK_MS)

    def advance(self, ms: int) -> None:
        """Let time pass in ticks, for all who are not asleep."""
        for _ in range(ms // TICK_MS):
            self.now_ms += TICK_MS
            for replica in self.replicas:
                if replica not in self.asleep:
                    replica.tick()
        for replica in self.replicas:
            if replica not in self.asleep and not replica.is_away:
                replica.settle()

    @property
    def duty_replica(self) -> HandReplica:
        """The replica on duty."""
        return next(each for each in self.replicas if each.replica.is_leader)

    @property
    def chains(self) -> set[tuple[int, bytes]]:
        """Where the states stand: one place if all are equal."""
        return {(each.machine.index, each.machine.chain) for each in self.replicas}


def error_of(answer: Answer) -> Any:
    """Give the error that the one who asked was told."""
    assert answer.outcome.error is not None, answer.outcome
    return error_from_wire(*answer.outcome.error)
