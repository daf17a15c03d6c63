"""Observes each step of every member, and checks the invariants that must hold after it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from math import inf
from typing import Any
from unittest.mock import patch

from coordinator.node.peers.outbox import Outbox
from coordinator.raft import Append, RaftCore, is_majority
from coordinator.raft.core import Output
from coordinator.replica.effects import Proposal
from coordinator.replica.replica import Replica
from coordinator.state.keyspace.records import Events
from coordinator.state.machine.machine import Machine
from coordinator.wire.peer import Forward, Renew
from coordinator.wire.raft import Entry, Message
from coordinator_sdk.protocol.kv import Put
from tests.replica.cores import core_of
from tests.simulation.adversarial.durability import Durability
from tests.simulation.adversarial.machines import BareCluster
from tests.simulation.adversarial.outcomes import Outcomes
from tests.simulation.clock import Life, current_life
from tests.simulation.record import Record


class Steps:
    """The observer of one run.

    Attributes:
        committed: The highest commit index that any member has had.
        stored_at: When each member has last made its log durable.
        on_entry: Called with the state of the first member that applies an entry.
        on_change: Called with a leader and the membership change that it has appended.
    """

    def __init__(self, cluster: BareCluster, record: Record, outcomes: Outcomes) -> None:
        self.committed = 0
        self.stored_at: dict[int, float] = {}
        self.on_entry: list[Callable[[Machine], None]] = []
        self.on_change: list[Callable[[Replica, bytes], None]] = []
        self._cluster = cluster
        self._record = record
        self._outcomes = outcomes
        self._disks: dict[int, Durability] = {}
        self._replicas: dict[int, Replica] = {}
        self._heard_at: dict[tuple[int, int], float] = {}
        self._names: dict[object, Life | None] = {}
        self._summaries: dict[int, object] = {}

    @contextmanager
    def observing(self) -> Iterator[None]:
        """Call each observer after its method, with the result and the positional arguments."""
        observers: list[tuple[Any, str, Callable[..., None]]] = [
            (Replica, "__init__", self._started),
            (Replica, "_switch_to", self._loaded),
            (RaftCore, "take_output", self._turned),
            (RaftCore, "persisted", self._persisted),
            (RaftCore, "propose", self._proposed),
            (RaftCore, "propose_change", self._proposed_change),
            (RaftCore, "receive", self._received),
            (Replica, "propose", self._queued),
            (RaftCore, "read", self._asked),
            (Outbox, "forward", self._called),
            (Outbox, "renew", self._called),
            (self._record, "_applied", self._applied),
        ]
        with ExitStack() as patches:
            for owner, name, observer in observers:
                observed = _followed_by(getattr(owner, name), observer)
                patches.enter_context(patch.object(owner, name, observed))
            yield

    def begin_read(self, replica: Replica) -> Callable[[], None]:
        """Return a check for the moment when a read or a renewal that begins now succeeds.

        A member that has led all the time must have heard from a majority in between, and must have
        applied the entries of earlier leaders, which may end a lease.
        """
        core, began_at = core_of(replica), self._record.now()
        before = (core.is_leader, core.term, core.configuration)

        def check() -> None:
            if not core.is_leader or before != (True, core.term, core.configuration):
                return
            voters = core.configuration.voters
            heard = [each for each in voters if self._heard_at.get((core.id, each), 0) >= began_at]
            if not is_majority({core.id, *heard}, voters):
                self._violate(core.id, "answers without having heard from a majority")
            if replica.machine.term != core.term:
                self._violate(core.id, "answers before it has applied an entry of its term")

        return check

    def _violate(self, member: int, text: str) -> None:
        self._record.violate(f"{self._cluster.host_of(member).name} {text}")

    def _started(self, _: None, replica: Replica, order: object, machine: Machine) -> None:
        core = core_of(replica)
        self._replicas[core.id] = replica
        if core.id not in self._disks:
            disk = self._cluster.disks[self._cluster.host_of(core.id)]
            self._disks[core.id] = Durability(disk, lambda text: self._violate(core.id, text))
        self._disks[core.id].started(core)
        self.stored_at[core.id] = self._record.now()
        self._loaded(None, replica, machine)

    def _loaded(self, _: None, replica: Replica, machine: Machine) -> None:
        """Check a state that comes from a database or a snapshot."""
        member, record = replica.status.id, self._record
        if machine.differs_from and member not in record.altered:
            self._violate(member, "has loaded a damaged state")
        if machine.differs_from or machine.index not in self._summaries:
            return
        if _summary_of(machine) != self._summaries[machine.index]:
            self._violate(member, f"has loaded other members or leases at {machine.index}")
        if machine.chain != record.chains.get(machine.index, machine.chain):
            self._violate(member, f"has loaded another hash chain at {machine.index}")
        for write in self._outcomes.writes.values():
            is_applied = 0 < write.revision <= machine.keyspace.revision
            if write.client and is_applied != machine.requests.has(write.client, write.sequence):
                self._violate(member, f"has loaded a wrong outcome of {write.name.decode()}")

    def _turned(self, output: Output, core: RaftCore) -> None:
        if output.append is not None:
            self._disks[core.id].requested(output.append)
        self.committed = max(self.committed, core.committed)
        replica = self._replicas[core.id]
        machine, log, reads = replica.machine, core._log, replica._awaiting_apply
        if log.base_index > machine.index:
            return  # The core has accepted a snapshot, which is being installed.
        if reads and reads[0][0] <= machine.index and not replica.has_committed:
            self._violate(core.id, "lets a read wait for an entry that it has applied")
        if core.configuration != machine.conf_state:
            self._violate(core.id, "has other members in its core than in its state")
        if not log.applied <= machine.index <= min(log.committed, max(log.durable, log.base_index)):
            self._violate(
                core.id,
                f"has a state at {machine.index}, but its core has applied {log.applied}, "
                f"committed {log.committed} and stored {log.durable}",
            )

    def _persisted(self, _: None, core: RaftCore, append: Append) -> None:
        self._disks[core.id].persisted(append)
        self.stored_at[core.id] = self._record.now()

    def _received(self, _: None, core: RaftCore, message: Message) -> None:
        self._heard_at[core.id, message.from_] = self._record.now()

    def _queued(self, _: None, replica: Replica, proposal: Proposal) -> None:
        if type(proposal.body) is Put:
            host = self._cluster.host_of(replica.status.id)
            deadline = host.booted_at + (proposal.until_ms or inf) / 1000 / host.pace
            self._outcomes.queued(proposal.body.value, deadline)

    def _proposed(self, first: int, core: RaftCore, payloads: list[bytes]) -> None:
        if first:
            for index, payload in enumerate(payloads, first):
                self._outcomes.proposed(payload, index, core.term)

    def _proposed_change(self, index: int, core: RaftCore, change: bytes) -> None:
        if index:
            for observer in self.on_change:
                observer(self._replicas[core.id], change)

    def _asked(self, _: None, core: RaftCore, context: bytes) -> None:
        self._claim((core.id, context), "read context")

    def _called(self, _: bool, outbox: Outbox, leader: int, request: Forward | Renew) -> None:
        self._claim((type(request), request.call), "call number")

    def _claim(self, name: object, kind: str) -> None:
        """Check that a late answer to an earlier process cannot match a request of this one."""
        life = current_life()
        if self._names.setdefault(name, life) is not life:
            self._record.violate(f"two processes use the same {kind}")

    def _applied(
        self, _: None, replica: Replica, entry: Entry, chain: bytes, revision: int, events: Events
    ) -> None:
        self._outcomes.applied(revision, events)
        machine = replica.machine
        if machine.differs_from:
            self._violate(replica.status.id, "applies an entry to a damaged state")
        if entry.index not in self._summaries:
            self._summaries[entry.index] = _summary_of(machine)
            for observer in self.on_entry:
                observer(machine)


def _summary_of(machine: Machine) -> object:
    """Return the parts of a state that no batch of puts changes."""
    return machine.conf_state, {**machine.members}, {*machine.removed}, len(machine.keyspace.leases)


def _followed_by(method: Callable[..., Any], observer: Callable[..., None]) -> Callable[..., Any]:
    def observed(*arguments: Any, **options: Any) -> Any:
        result = method(*arguments, **options)
        observer(result, *arguments)
        return result

    return observed
