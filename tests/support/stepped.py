"""A complete member that a test drives step by step, with an in-memory disk and virtual time.

The member acts only when the test calls it. `settle` runs loop iterations until it is idle,
`advance` moves the clock, `save` flushes the state database, and `crash` simulates a power failure.
"""

from __future__ import annotations

from collections.abc import Coroutine, Sequence
from typing import Any, TypeVar

import msgspec

from coordinator.all_domains import DOMAINS
from coordinator.config import Config
from coordinator.engines.raft import boot
from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.node.persistence import machine_batch
from coordinator.node.snapshots.loading import load_machine
from coordinator.raft import Append
from coordinator.replica.effects import Proposal
from coordinator.replica.replica import Replica
from coordinator.state.domain import Domain
from coordinator.state.keyspace.records import USER, Events
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.requests import Outcome
from coordinator.state.machine.requests import _row_of as row_of
from coordinator.storage.errors import StorageError
from coordinator.storage.record import LogBatch
from coordinator.wire.command import FORMAT, MemberPublish
from coordinator_sdk.errors import CoordinatorError, error_from_wire
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import LeaseGrant
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.replica.cores import core_of
from tests.storage.memory import MemoryFiles, open_memory_log
from tests.storage.memory_state import MemoryDatabase, MemoryStateStore
from tests.support.usage import counters

MEMBER = 7
TICK_MS = 100
Result = TypeVar("Result")


def run(coroutine: Coroutine[Any, Any, Result]) -> Result:
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: Result = stop.value
        return result
    raise AssertionError("it suspended")


class Answer:
    """The outcome that the proposer of a command receives."""

    def __init__(self) -> None:
        self.outcomes: list[Outcome] = []

    def __call__(self, outcome: Outcome) -> None:
        self.outcomes.append(outcome)

    @property
    def outcome(self) -> Outcome:
        """The only outcome that was received."""
        assert len(self.outcomes) == 1, self.outcomes
        return self.outcomes[0]

    def result(self) -> Any:
        """Return the result, or raise the error."""
        if self.outcome.error is not None:
            raise error_from_wire(*self.outcome.error)
        return self.outcome.result


class SteppedMember:
    """A single-member cluster.

    Args:
        domains: The domains whose commands it applies.
        format: The cluster's format. The member publishes it after its first election, as a real
            member does; the oldest format needs no publication.
        starts: Whether to start it now.

    Attributes:
        published: (revision, events) of every entry since the start that changed a key.
        failure: Why the log failed, if it did.
    """

    def __init__(
        self, domains: Sequence[Domain] = DOMAINS, *, format: int = FORMAT, starts: bool = True
    ) -> None:
        self.domains = domains
        self._first_format = format
        self.files = MemoryFiles()
        self.database = MemoryDatabase()
        self.config = Config()
        self.now_ms = 1_000
        self.wall_ms = 1_700_000_000_000
        self.runs = 0
        if starts:
            self.start()

    def start(self, *, campaigns: bool = True) -> None:
        """Start the member from the contents of its disk."""
        self.runs += 1
        self.failure: StorageError | None = None
        self.faults: list[Exception] = []
        self.published: list[tuple[int, Events]] = []
        self.log, contents = open_memory_log(self.files)
        self.store = MemoryStateStore(self.database)
        self.machine: Machine = run(load_machine(self.domains, self.store))
        self.machine.on_fault = lambda command, error: self.faults.append(error)
        if self.machine.index == 0:
            metadata = boot.first_snapshot((MEMBER,), contents)
            if contents.install is None:
                self.log.submit(LogBatch(install=metadata), self._note)
                self.log.sync()
                assert self.failure is None
                contents.boundary_index, contents.boundary_term = metadata.index, metadata.term
            self.machine.begin(metadata.index, metadata.term, metadata.conf_state)
        log = boot.load_log(self.machine, contents)
        core = boot.build_core(
            self.config, MEMBER, self.machine, log, contents.hard_state, seed=self.runs
        )
        self.replica = Replica(
            RaftSequencer(core, incarnation=self.runs),
            self.machine,
            on_events=lambda revision, events: self.published.append((revision, events)),
        )
        self.replica.set_time(self.now_ms, self.wall_ms)
        if campaigns:
            self.settle()  # A member applies its committed membership changes before it campaigns.
            core_of(self.replica).campaign()
            self.settle()
            assert self.replica.is_leader
            if self.machine.format < self._first_format:
                self.upgrade(self._first_format)

    def upgrade(self, format: int = FORMAT) -> None:
        """Publish that the member knows a format, which raises the cluster's format to it."""
        self.execute(MemberPublish(MEMBER, "m", [], 1, format, ["http://127.0.0.1:2380"]))

    def _note(self, error: StorageError | None) -> None:
        self.failure = self.failure or error

    # ------------------------------------------------------------ time and turns

    def turn(self) -> None:
        """Run one iteration: propose and persist the queued commands, without applying them."""
        for append in self.replica.turn().appends:
            self._write(append)
        self.log.sync()

    def _write(self, append: Append) -> None:
        install = append.snapshot.metadata if append.snapshot else None

        def written(error: StorageError | None) -> None:
            self._note(error)
            if error is None:
                self.replica.sequencer.persisted(append)

        self.log.submit(LogBatch(install, append.entries, append.hard_state), written)

    def settle(self) -> None:
        """Run iterations until the member is idle."""
        while True:
            self.turn()
            if self.failure or not (self.replica.has_committed or self.replica.sequencer.has_work):
                return
            while self.replica.apply():
                pass

    def replay_to(self, index: int) -> None:
        """After `stop` or `crash`: start again and apply the log up to an index, no further."""
        self.start(campaigns=False)
        core_of(self.replica).campaign()
        while self.machine.index < index:
            self.turn()
            if self.replica.has_committed:
                self.replica.apply(entries_max=1)
        assert self.machine.index == index

    def advance(self, ms: int, *, settles: bool = True) -> None:
        """Advance the clock, one tick at a time."""
        end = self.now_ms + ms
        while self.now_ms < end:
            step = min(TICK_MS, end - self.now_ms)
            self.now_ms += step
            self.wall_ms += step
            self.replica.set_time(self.now_ms, self.wall_ms)
            self.replica.tick()
            if settles:
                self.settle()

    # ------------------------------------------------------------ commands

    def propose(self, body: Any, **who: Any) -> Answer:
        """Queue a command."""
        answer = Answer()
        self.replica.propose(Proposal(body, answer, **who))
        return answer

    def execute(self, body: Any, **who: Any) -> Any:
        """Apply a command; return its result or raise its error."""
        answer = self.propose(body, **who)
        self.settle()
        assert not self.faults, self.faults
        return answer.result()

    def refusal(self, body: Any, **who: Any) -> CoordinatorError:
        """Apply a command that must be rejected; return the error."""
        answer = self.propose(body, **who)
        self.settle()
        assert not self.faults, self.faults
        assert answer.outcome.error is not None, answer.outcome
        error = error_from_wire(*answer.outcome.error)
        assert isinstance(error, CoordinatorError)
        return error

    def register(self, client: int, **who: Any) -> int:
        """Register a client."""
        self.execute(ClientRegister(client), **who)
        return client

    def open_session(self, session: int, ttl_ms: int = 10_000) -> int:
        """Open a session."""
        self.execute(SessionOpen(ttl_ms, session))
        return session

    def grant(self, lease: int, ttl_ms: int = 10_000) -> int:
        """Grant a plain lease."""
        self.execute(LeaseGrant(ttl_ms, lease))
        return lease

    def value(self, key: bytes) -> bytes | None:
        """Return the published value of a user key."""
        record = self.machine.keyspace.get(USER, key)
        return None if record is None else record.value

    # ------------------------------------------------------------ disks

    def save(self) -> None:
        """Flush pending changes to the state database."""
        self.store.apply(machine_batch(self.machine))

    def restart(self, *, saves: bool = False) -> None:
        """Stop, with or without bringing the database up to date, and start again."""
        if saves:
            self.save()
        self.stop()
        self.start()

    def stop(self) -> None:
        """Stop cleanly, without bringing the database up to date."""
        self.log.close()

    def crash(self, keep_bytes: int = 0) -> None:
        """Simulate a power failure. Call `start` to restart the member."""
        self.files.crash(keep_bytes)
        self.database.crash()

    def reloaded(self) -> Machine:
        """Return the machine that a start would load, after bringing the database up to date."""
        self.save()
        return run(load_machine(self.domains, MemoryStateStore(self.database)))


def state_of(machine: Machine) -> dict[str, Any]:
    """Return everything that is replicated, in a comparable form."""
    keyspace = machine.keyspace
    table = machine.requests
    return {
        "index": machine.index,
        "term": machine.term,
        "clock": (machine.clock_ms, machine.clock_jump.facts()),
        "life": (machine.restore_revision, machine.is_just_restored),
        "chain": machine.chain,
        "meta": keyspace.meta,
        "live": [store.live for store in keyspace.stores],
        "subs": [store.subs for store in keyspace.stores],
        "history": [store.history for store in keyspace.stores],
        "queues": [list(keyspace.superseded), list(keyspace.late)],
        "leases": {
            lease.id: (lease.ttl_ms, lease.kind, [sorted(keys) for keys in lease.keys])
            for lease in keyspace.leases.by_id.values()
        },
        "timers": machine.timers.records,
        "elapsed": machine.timers.elapsed_ms,
        "requests": [
            (client, msgspec.msgpack.encode(row_of(known)))
            for client, known in table._clients.items()
        ],
        "hooks": list(machine.hooks),
        "members": machine.members,
        "removed": list(machine.removed),
        "configuration": machine.conf_state,
        "alarms": list(machine.alarms),
        "quota": (machine.quota_bytes, machine.inherited_bytes),
        "usage": counters(machine),
        "auth": (
            machine.auth.meta(),
            sorted(machine.auth.users.items()),
            sorted(machine.auth.roles.items()),
            sorted(machine.auth.api_keys.items()),
        ),
        "trail": (machine.audit_log.meta(), machine.audit_log.begins()),
    }
