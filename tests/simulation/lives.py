"""Restores backups in any order, and runs the restored clusters concurrently.

Each restored cluster (a "life") starts from a backup of any earlier one. Every number that it
issues must be unique, and higher than all numbers that were issued before the restore.
"""

from __future__ import annotations

import random
from collections.abc import Coroutine, Iterator
from typing import Any

from coordinator.all_domains import DOMAINS
from coordinator.node.persistence import machine_batch
from coordinator.node.snapshots.loading import load_machine
from coordinator.replica.effects import Proposal, envelope_of
from coordinator.state.machine import recovery_wait
from coordinator.state.machine.applied import Applied
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.restore import reset_for_restore
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol.auth import UserAdd
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicDelete, TopicPublish
from tests.storage.memory_state import MemoryDatabase, MemoryStateStore
from tests.support.formats import new_machine

TOPICS = ("news", "orders")
LIVES = 8
COMMANDS = 30
SIDE_BY_SIDE = 3
EPOCH_MS = 1_800_000_000_000


class Life:
    """One life of the cluster, with two members that restore the same backup for themselves.

    Args:
        number: Which one it is.
        backup: What it begins with; None for the first one.
    """

    def __init__(self, number: int, backup: MemoryDatabase | None) -> None:
        self.number = number
        self.databases = [_copy(backup) for _ in range(2)]
        self.machines = [self._begin(database, backup is None) for database in self.databases]
        self.highest: dict[str, int] = {}
        """What stood above everything when it began, by the kind of number."""
        self.session = 0

    def _begin(self, database: MemoryDatabase, is_first: bool) -> Machine:
        if is_first:
            machine = new_machine()
        else:
            machine = _run(load_machine(DOMAINS, MemoryStateStore(database)))
            reset_for_restore(machine, [1], [])
            machine.timers.cancel(recovery_wait.TIMER)
            # The member starts with what the restore has written.
            database.write(machine_batch(machine))
            machine = _run(load_machine(DOMAINS, MemoryStateStore(database)))
        return machine

    def execute(self, body: Any, clock_ms: int) -> Any:
        """Apply a command on every member; gives its result, None if it was refused."""
        results = []
        for machine in self.machines:
            data = machine.codec.encode(envelope_of(Proposal(body, None), clock_ms))
            applied = machine.apply(Entry(machine.term, machine.index + 1, data=data))
            assert isinstance(applied, Applied)
            assert applied.outcome is not None
            results.append(applied.outcome.result)
        return results[0]

    def backup(self) -> MemoryDatabase:
        """Return its state."""
        self.databases[0].write(machine_batch(self.machines[0]))
        return _copy(self.databases[0])

    def live(self, rng: random.Random, clock_ms: int) -> Iterator[tuple[str, int]]:
        """Do something; gives the numbers that it has given out, each with its kind."""
        machine = self.machines[0]
        before = machine.keyspace.revision
        kind = rng.random()
        if not self.session:
            self.session = rng.getrandbits(62) + 1
            self.execute(SessionOpen(60_000, self.session), clock_ms)
        elif kind < 0.4:
            acquire = LockAcquire("default", "job", self.session, "me", f"t{rng.getrandbits(40)}")
            token = self.execute(acquire, clock_ms).token
            yield "token", token
            self.execute(LockRelease("default", "job", self.session, "me", token), clock_ms)
        elif kind < 0.8:
            topic = rng.choice(TOPICS)
            yield topic, self.execute(TopicPublish("default", topic, b"x"), clock_ms).sequence
        elif kind < 0.9:
            self.execute(TopicDelete("default", rng.choice(TOPICS)), clock_ms)
        else:
            self.execute(UserAdd(f"u{rng.getrandbits(40)}", password_hash="hash"), clock_ms)
            yield "revision of users", machine.auth.revision
        if machine.keyspace.revision != before:
            yield "revision", machine.keyspace.revision


def restores(seed: int) -> list[str]:
    """Play one seed; gives the promises that were broken."""
    rng = random.Random(seed)
    clock_ms = EPOCH_MS
    lives = [Life(0, None)]
    backups: list[MemoryDatabase] = []
    given: dict[str, dict[int, int]] = {}
    broken = []
    for number in range(1, LIVES + 1):
        for _ in range(COMMANDS):
            clock_ms += rng.choice((1, 20, 3000))
            life = rng.choice(lives)
            for kind, issued in life.live(rng, clock_ms):
                known = given.setdefault(kind, {})
                if issued in known:
                    broken.append(f"{kind} {issued} of life {known[issued]} again in {life.number}")
                if issued <= life.highest.get(kind, 0):
                    broken.append(f"{kind} {issued} of life {life.number} is below what was before")
                known[issued] = life.number
            if len({machine.chain for machine in life.machines}) > 1:
                broken.append(f"the members of life {life.number} differ")
            if rng.random() < 0.1:
                backups.append(life.backup())
        backups.append(rng.choice(lives).backup())
        clock_ms += rng.choice((50, 60_000, 86_400_000))
        begun = Life(number, rng.choice(backups))
        begun.highest = {kind: max(known) for kind, known in given.items()}
        lives = [*lives, begun][-SIDE_BY_SIDE:]
    return broken


def _copy(database: MemoryDatabase | None) -> MemoryDatabase:
    copy = MemoryDatabase()
    if database is not None:
        copy.rows = database.rows.copy()
    return copy


def _run(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("it suspended")
