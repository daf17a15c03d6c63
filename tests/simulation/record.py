"""A run's history: every entry that a member stored or applied, and every response to a client.

Only the checkers read the history, so it does not influence the simulation.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Any

import msgspec

from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.node import node as node_module
from coordinator.node.peers.outbox import Outbox
from coordinator.raft import Append, RaftCore
from coordinator.replica.effects import Effects
from coordinator.replica.replica import Replica
from coordinator.state.keyspace.records import Events
from coordinator.state.machine.applied import Applied, AppliedBatch
from coordinator.wire.raft import Entry, Message, MessageType
from coordinator_sdk.protocol.kv import PutResult
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.tickets import TicketState
from coordinator_sdk.protocol.topics import TopicPublishResult
from tests.simulation.checkers.consensus import Consensus
from tests.simulation.checkers.latches import LatchWait
from tests.simulation.clock import NoEnd
from tests.simulation.ports import PausedProbes

_encode = msgspec.msgpack.Encoder().encode

MESSAGES_MAX = 300_000
"""Messages between members in one run; a run takes less than a quarter of that."""


@dataclass
class Revision:
    """One revision, when it was first seen."""

    number: int
    at: float
    index: int
    events: Events


@dataclass
class Acknowledgment:
    """An acknowledged write, with its request and response."""

    client: int
    sequence: int
    body: Any
    revision: int
    result: Any
    sent_at: float
    acknowledged_at: float


@dataclass
class Record:
    """The history of a run.

    Attributes:
        chains: By index, the hash chain after the entry; equal whoever applies it, and when.
        revisions: Every revision, in order.
        answered: Every acknowledged change, in the order of the answers.
        denied: Every change of which a client was told that it is not applied.
        nested: What was asked by whoever takes one lock inside the other, by ticket.
        circles: What of that was refused because of a circle, and the revision of then.
        latch_waits: Who has waited for latches.
        acknowledged: Messages that members of consumer groups have acknowledged, or tried to.
        forgotten_runs: The name and token of each job run that a client has asked to forget.
        paused_probes: When probes timed out because their member was paused.
        violations: Broken promises found while it ran.
        altered: Members whose state has been altered, and is not the right one again.
        consensus: What the members' logs and leaders have been.
        note: Told of what people want to see in the end.
    """

    chains: dict[int, bytes] = field(default_factory=dict)
    revisions: list[Revision] = field(default_factory=list)
    answered: list[Acknowledgment] = field(default_factory=list)
    denied: list[Any] = field(default_factory=list)
    nested: dict[str, LockAcquire] = field(default_factory=dict)
    circles: list[tuple[int, LockAcquire]] = field(default_factory=list)
    latch_waits: list[LatchWait] = field(default_factory=list)
    acknowledged: set[tuple[str, str, int]] = field(default_factory=set)
    forgotten_runs: set[tuple[str, int]] = field(default_factory=set)
    paused_probes: PausedProbes = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    altered: dict[int, None] = field(default_factory=dict)
    messages: int = 0
    now: Any = None
    note: Callable[[str], None] = print

    def __post_init__(self) -> None:
        """Set up the consensus checker."""
        self.consensus = Consensus(self.violate, self.note)

    def applied(self, replica: Replica, entry: Entry, what: Applied) -> None:
        """Record an entry that a member has just applied."""
        machine = replica.machine
        self._applied(replica, entry, machine.chain, machine.keyspace.revision, what.events)

    def applied_batch(self, replica: Replica, entries: list[Entry], batch: AppliedBatch) -> None:
        """Record a batch of entries that a member has just applied."""
        if len(entries) > 1:
            kinds = {type(outcome.result) for outcome in batch.outcomes}
            for kind, name in _BATCHES.items():
                self.counts[name] += kind in kinds
        for entry, events, outcome in zip(entries, batch.changes, batch.outcomes, strict=True):
            chain = replica.machine.chain_at(entry.index)
            assert chain is not None
            self._applied(replica, entry, chain, outcome.revision, events)

    def _applied(
        self, replica: Replica, entry: Entry, chain: bytes, number: int, events: Events
    ) -> None:
        self.consensus.applied(replica, entry)
        if replica.status.id not in replica.machine.removed:
            # With the removal of the last older member the others go over to the next format.
            self._compare_chain(replica.status.id, entry.index, chain)
        if not events:
            return
        last = self.revisions[-1].number if self.revisions else replica.machine.keyspace.origin or 1
        if number == last + 1:
            self.revisions.append(Revision(number, self.now(), entry.index, events))
        elif number > last + 1:
            self.violate(f"revision {number} follows {last}")
        else:
            self._compare(number, events)

    def _compare_chain(self, member: int, index: int, chain: bytes) -> None:
        if member in self.altered:
            if self.chains.get(index) == chain:
                del self.altered[member]  # It has been rebuilt.
        elif self.chains.setdefault(index, chain) != chain:
            if self.altered:
                self.altered[member] = None  # It got a snapshot before anybody knew.
            else:
                self.violate(f"member {member:x}: entry {index} was applied with another chain")

    def _compare(self, number: int, events: Events) -> None:
        first = self.revisions[0].number
        known = self.revisions[number - first].events
        if known != events and _encode(known) != _encode(events):
            self.violate(f"revision {number} was something else before")

    def violate(self, text: str) -> None:
        """Record the violation of a guarantee."""
        self.violations.append(f"{self.now():.3f}: {text}")

    def digest(self) -> str:
        """Return a hash of everything that happened."""
        state = blake2b(digest_size=16)
        for index in sorted(self.chains):
            state.update(self.chains[index])
        for ack in self.answered:
            state.update(_encode([ack.client, ack.sequence, ack.revision, ack.acknowledged_at]))
        state.update(_encode(sorted(self.consensus.leaders.items())))
        for text in self.violations:
            state.update(text.encode())
        return state.hexdigest()


_BATCHES = {
    PutResult: "runs of puts",
    TopicPublishResult: "runs of messages",
    TicketState: "batches with grants",
}
"""The counters of batches, by a type of result that they contain."""


class _Notes(logging.Handler):
    """Adds the members' log messages to the run's report."""

    def __init__(self, note: Callable[[str], None]) -> None:
        super().__init__(logging.WARNING)
        self._note = note

    def emit(self, record: logging.LogRecord) -> None:
        self._note(f"  log: {record.getMessage()}")


@contextmanager
def listening(note: Callable[[str], None]) -> Iterator[None]:
    """Record warnings instead of printing them."""
    logger = logging.getLogger("coordinator")
    notes, propagated = _Notes(note), logger.propagate
    logger.addHandler(notes)
    logger.propagate = False
    try:
        yield
    finally:
        logger.removeHandler(notes)
        logger.propagate = propagated


@contextmanager
def recording(record: Record) -> Iterator[None]:
    """Record the activity of every replica during the block."""
    orders: dict[int, RaftSequencer] = {}

    def applied(replica: Replica, entry: Entry, what: Applied) -> None:
        record.applied(replica, entry, what)
        applied_before(replica, entry, what)

    def applied_batch(replica: Replica, entries: list[Entry], batch: AppliedBatch) -> None:
        record.applied_batch(replica, entries, batch)
        applied_run_before(replica, entries, batch)

    def in_slices(
        replica: Replica, steps: Generator[None, None, Applied]
    ) -> Generator[None, None, Applied]:
        entry = replica._entries[replica._position]

        def applied_in_slices() -> Generator[None, None, Applied]:
            what = yield from steps
            record.applied(replica, entry, what)
            record.counts["entries in slices"] += 1
            return what

        return in_slices_before(replica, applied_in_slices())

    def begin(order: RaftSequencer, core: RaftCore, *, incarnation: int) -> None:
        begin_before(order, core, incarnation=incarnation)
        record.consensus.begun(core)
        orders[core.id] = order

    def count_vote(core: RaftCore, voter: int) -> None:
        was_leader = core.is_leader
        count_vote_before(core, voter)
        if core.is_leader and not was_leader:
            record.consensus.won(orders[core.id]._replica)

    def turn(replica: Replica, *, hold: bool = False) -> Effects:
        effects = turn_before(replica, hold=hold)
        if replica.is_leader:
            record.consensus.led(replica)
        return effects

    def add(links: Outbox, message: Message) -> None:
        record.messages += 1
        if record.messages > MESSAGES_MAX:
            raise NoEnd(f"{MESSAGES_MAX} messages and no end")
        if message.type == MessageType.MSG_VOTE_RESP and not message.reject:
            record.consensus.voted(message)
        add_before(links, message)

    def set_leading(replica: Replica, *, leads: bool) -> None:
        was_leader = replica.is_leader
        take_role_before(replica, leads=leads)
        if leads and not was_leader:
            record.counts["elections"] += 1
            record.consensus.elected(replica)

    def persisted(order: RaftSequencer, append: Append) -> None:
        persisted_before(order, append)
        record.consensus.stored(order._replica, append)
        if append.snapshot is not None:
            record.counts["installs"] += 1
            record.note(f"{order.status.id:x} installs {append.snapshot.metadata.index}")

    def fault(node: Any, command: Any, error: Exception) -> None:
        record.violate(f"{type(command).__name__} met a mistake in the code: {error!r}")

    observers: list[tuple[Any, str, Any]] = [
        (Replica, "_applied", applied),
        (Replica, "set_leading", set_leading),
        (Replica, "turn", turn),
        (RaftSequencer, "persisted", persisted),
        (RaftSequencer, "__init__", begin),
        (Outbox, "add", add),
        (node_module.Node, "_report_fault", fault),
        (Replica, "_applied_batch", applied_batch),
        (Replica, "_in_slices", in_slices),
        (RaftCore, "_count_vote", count_vote),
    ]
    before = [getattr(owner, name) for owner, name, _ in observers]
    applied_before, take_role_before, turn_before, persisted_before, begin_before, add_before = (
        before[:6]
    )
    applied_run_before, in_slices_before, count_vote_before = before[7:]
    for owner, name, observer in observers:
        setattr(owner, name, observer)
    try:
        yield
    finally:
        for (owner, name, _), original in zip(observers, before, strict=True):
            setattr(owner, name, original)
