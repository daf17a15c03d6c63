"""Replicas that talk to each other directly: no disk, no network, and a manual clock."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from coordinator.config import Config
from coordinator.engines.raft import boot
from coordinator.engines.raft.membership_changes import Membership
from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.raft import Append, Log
from coordinator.replica.effects import Proposal
from coordinator.replica.replica import Replica
from coordinator.state.machine.members import Member
from coordinator.state.machine.requests import Outcome
from coordinator.wire.command import FORMAT
from coordinator.wire.raft import HardState
from coordinator_sdk.errors import error_from_wire
from tests.replica.cores import core_of
from tests.support.formats import new_machine

TICK_MS = 100


class Replicas:
    """A group with the voters ``1..voters``, all started; further ids have not been added yet.

    Attributes:
        down: Members that neither send nor receive.
        hung: Members whose disks finish no writes.
        redirected: The membership changes that a former leader has left to the next one.
        by_id: The replicas.
        memberships: The membership of each, all linked but those that are down.
    """

    def __init__(
        self,
        voters: int = 3,
        others: Sequence[int] = (),
        *,
        format: int = FORMAT,
        strict: bool = True,
    ) -> None:
        self.down: set[int] = set()
        self.hung: set[int] = set()
        self.redirected: list[Proposal] = []
        self._writes: dict[int, list[Append]] = {}
        self.now_ms = 1000
        self.by_id: dict[int, Replica] = {}
        self.memberships: dict[int, Membership] = {}
        ids = tuple(range(1, voters + 1))
        for member in (*ids, *others):
            machine = new_machine(format=format, voters=ids)
            for each in ids:
                machine.members[each] = Member(
                    each, f"m{each}", [], each, format, [f"http://h{each}:1"]
                )
            log = Log(1, 1, [], committed=1, applied=1)
            core = boot.build_core(Config(), member, machine, log, HardState(1), seed=member)
            order = RaftSequencer(core, incarnation=1)
            replica = Replica(order, machine, on_events=lambda *_: None)
            replica.set_time(self.now_ms, 0)
            self.by_id[member] = replica
            self.memberships[member] = Membership(
                replica,
                core,
                is_linked=lambda other: other not in self.down,
                forward=self.redirected.append,
                schedule=lambda: None,
                election_timeout_ms=1000,
                strict=strict,
            )
        core_of(self.by_id[1]).campaign()
        self.settle()
        assert self.leader.status.id == 1

    @property
    def leader(self) -> Replica:
        """The one that leads in the newest term."""
        leaders = [each for each in self.by_id.values() if each.is_leader]
        return max(leaders, key=lambda each: each.status.term)

    def settle(self) -> None:
        """Let turns pass until nothing is left to do."""
        busy = True
        while busy:
            busy = False
            for member, replica in self.by_id.items():
                self.memberships[member].advance()
                effects = replica.turn()
                self._writes.setdefault(member, []).extend(effects.appends)
                if member not in self.hung:
                    for append in self._writes.pop(member):
                        replica.sequencer.persisted(append)
                for message in effects.messages:
                    self._deliver(member, message)
                while replica.apply():
                    pass
                self.memberships[member].observe()
                busy = (
                    busy or bool(effects.appends or effects.messages) or replica.sequencer.has_work
                )

    def _deliver(self, sender: int, message: Any) -> None:
        receiver = self.by_id.get(message.to)
        if receiver is None or {sender, message.to} & self.down:
            return
        core_of(receiver).receive(message)

    def tick(self, count: int = 1) -> None:
        """Let time pass."""
        for _ in range(count):
            self.now_ms += TICK_MS
            for member, replica in self.by_id.items():
                replica.set_time(self.now_ms, 0)
                replica.tick()
                self.memberships[member].tick()
            self.settle()

    def propose(self, body: Any, member: int = 0, **who: Any) -> list[Outcome]:
        """Propose a command; gives the list that its outcome comes to."""
        outcomes: list[Outcome] = []
        replica = self.by_id[member] if member else self.leader
        replica.propose(Proposal(body, outcomes.append, **who))
        self.settle()
        return outcomes

    def execute(self, body: Any, **who: Any) -> Any:
        """Propose a command; gives its result or raises its error."""
        [outcome] = self.propose(body, **who)
        if outcome.error is not None:
            raise error_from_wire(*outcome.error)
        return outcome.result

    def request(self, body: Any, **who: Any) -> list[Outcome]:
        """Queue a change for the leader's checks; return the list that receives its outcome."""
        outcomes: list[Outcome] = []
        self.memberships[self.leader.status.id].admit(Proposal(body, outcomes.append, **who))
        return outcomes

    def refusal(self, body: Any, **who: Any) -> str:
        """Request a change, and wait for the text of its error; empty if it was applied."""
        outcomes = self.request(body, **who)
        self.settle()
        for _ in range(100):
            if not outcomes:
                self.tick()
        [outcome] = outcomes
        return "" if outcome.error is None else outcome.error[1]
