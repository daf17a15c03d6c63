"""Mutations between the Raft core, its callers and the disk, which only rare schedules expose."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from coordinator.engines.raft.membership_changes import Membership
from coordinator.engines.raft.sequencer import RaftSequencer
from coordinator.node.loop import TurnLoop
from coordinator.raft import Append, RaftCore
from coordinator.replica.effects import Proposal, superseded
from coordinator.storage.record import LogBatch
from coordinator_sdk.protocol.cluster import MemberPromote


def _take_older(order: RaftSequencer, index: int, term: int) -> list[Proposal]:
    """Remove and return the proposals of earlier terms that wait at an index."""
    older = [waiting for each, waiting in order._in_flight.items() if each < term]
    return [waiting.pop(index) for waiting in older if index in waiting]


def deny_at_a_reused_index(expect: Any) -> Any:
    """A write counts as not applied as soon as a later leader has used its index."""

    def mutant(self: RaftSequencer, proposal: Proposal, index: int, term: int) -> Any:
        for earlier in _take_older(self, index, term):
            self._replica.refuse(earlier, superseded())
        return expect(self, proposal, index, term)

    return mutant


def overwrite_a_waiting_write(track_in_flight: Any) -> Any:
    """A new leader's write replaces the one that has waited at the same index."""

    def mutant(self: RaftSequencer, proposals: list[Proposal], first: int) -> None:
        for index, proposal in enumerate(proposals, first):
            if first and proposal.done is not None:
                _take_older(self, index, self.core.term)
        track_in_flight(self, proposals, first)

    return mutant


def promote_a_stopped_learner(leader_refusal: Any) -> Any:
    """A learner that has once caught up counts as healthy."""

    def mutant(self: Membership, change: Any, storing: set[int]) -> Any:
        if type(change) is MemberPromote and self._is_caught_up(change.member):
            storing = storing | {change.member}
        return leader_refusal(self, change, storing)

    return mutant


def take_a_link_for_health(members_at: Any) -> Any:
    """Every member with a link counts as storing entries."""
    return lambda self, index: members_at(self, 0)


def repeat_read_contexts(init: Any) -> Any:
    """Every start of a member uses the same read contexts."""

    def mutant(self: RaftSequencer, core: RaftCore, *, incarnation: int) -> None:
        init(self, core, incarnation=0)

    return mutant


def write_inline_without_hard_state(write_now: Any) -> Any:
    """A write on the event loop stores only the entries."""
    return lambda self, batch: write_now(self, replace(batch, hard_state=None))


def install_without_hard_state(write_snapshot: Any) -> Any:
    """The record of a snapshot lacks the term, the vote and the commit index."""

    def mutant(self: TurnLoop, append: Append, batch: LogBatch) -> None:
        write_snapshot(self, append, replace(batch, hard_state=None))

    return mutant


def report_an_unfinished_snapshot(written: Any) -> Any:
    """A finished write marks all earlier ones as durable, even a snapshot that is not installed."""

    def mutant(self: TurnLoop, durable_flag: list[bool], error: Any) -> None:
        for _, flag in self._writes:
            if flag is durable_flag:
                break
            flag[0] = True
        written(self, durable_flag, error)

    return mutant


def keep_voters_after_a_rebuild(continue_from: Any) -> Any:
    """The core does not learn the members of a state that has replaced a damaged one."""
    return lambda self, machine: self.core.configure(self.core.configuration, machine.index)
