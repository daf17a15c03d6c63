"""Snapshots of a member's status. They are copies, and do not change later."""

from dataclasses import dataclass, field, fields

from coordinator.raft.core import LEADER, Raft
from coordinator.raft.progress import FollowerProgress
from coordinator.raft.ready import SoftState, StateType
from coordinator.raft.tracker import TrackerConfig
from coordinator.wire.raft import HardState


@dataclass(slots=True, frozen=True)
class BasicStatus:
    """The part of the status that is cheap to collect."""

    id: int
    hard_state: HardState
    soft_state: SoftState
    applied: int
    """Last index confirmed by the state machine."""
    first_index: int
    """First index still in the log."""
    last_index: int
    lead_transferee: int
    """Whom leadership is being transferred to; 0 for nobody."""

    @property
    def term(self) -> int:
        """The current term."""
        return self.hard_state.term

    @property
    def commit(self) -> int:
        """The commit index, as far as known here."""
        return self.hard_state.commit

    @property
    def lead(self) -> int:
        """The leader, as far as known here; 0 if not."""
        return self.soft_state.lead

    @property
    def state(self) -> StateType:
        """The role."""
        return self.soft_state.state


@dataclass(slots=True, frozen=True)
class Status(BasicStatus):
    """The full status."""

    config: TrackerConfig
    progress: dict[int, FollowerProgress] = field(default_factory=dict)
    """By id; only a leader knows it."""


def basic_status(raft: Raft) -> BasicStatus:
    """Return the part of the status that is cheap to collect."""
    return BasicStatus(
        id=raft.id,
        hard_state=raft.hard_state(),
        soft_state=raft.soft_state(),
        applied=raft.log.applied,
        first_index=raft.log.first_index(),
        last_index=raft.log.last_index,
        lead_transferee=raft.lead_transferee,
    )


def full_status(raft: Raft) -> Status:
    """Return the full status."""
    basic = basic_status(raft)
    progress: dict[int, FollowerProgress] = {}
    if raft.state == LEADER:
        progress = {member: each.snapshot_copy() for member, each in raft.tracker.progress.items()}
    facts = {each.name: getattr(basic, each.name) for each in fields(basic)}
    return Status(**facts, config=raft.tracker.config, progress=progress)
