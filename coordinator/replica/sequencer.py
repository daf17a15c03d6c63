"""The interface between a replica and whatever orders commands identically on all members.

A `coordinator.replica.replica.Replica` submits proposals and requests read indexes. It is called
back with committed entries (``ordered``), read indexes (``readable``), refusals (``refuse``) and
changes of leadership (``set_leading``). How the members agree is hidden behind this interface.
The sequencer is a ``RaftSequencer``, or a ``SharedSequencer`` if the log is in PostgreSQL or etcd.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from coordinator.raft import Append
    from coordinator.replica.effects import Effects, Proposal
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.applied import Applied
    from coordinator.state.machine.machine import Machine
    from coordinator.wire.raft import Entry


class ConsensusStatus(Protocol):
    """This member's consensus status: its role, its leader and its position in the log."""

    @property
    def id(self) -> int:
        """This member's id."""

    @property
    def term(self) -> int:
        """The current term."""

    @property
    def lead(self) -> int:
        """The leader's id; 0 if unknown."""

    @property
    def is_leader(self) -> bool:
        """Whether this member leads. It may have been deposed without knowing it yet."""

    @property
    def role(self) -> str:
        """The role's name: leader, follower, learner, candidate or pre_candidate."""

    @property
    def last_index(self) -> int:
        """Index of the last entry of the log, durable or not."""

    @property
    def committed(self) -> int:
        """The commit index, as far as known here."""


class Sequencer(Protocol):
    """Puts commands into one total order: by Raft, or by a shared log."""

    @property
    def status(self) -> ConsensusStatus:
        """This member's role and position in the log."""

    def attach(self, replica: Replica) -> None:
        """Start serving a replica."""

    def tick(self) -> None:
        """Advance time by one tick."""

    def propose(self, proposals: list[Proposal]) -> list[Proposal]:
        """Propose commands: each becomes an entry, or is refused.

        Returns:
            The proposals to submit again in a later turn.
        """

    def ask_read_index(self) -> bool:
        """Request a read index: an index at or after every write acknowledged so far.

        Returns:
            Whether a request was made. False while an earlier one may still be answered, or nobody
            can answer.
        """

    def turn(self) -> Effects:
        """Return what to store and what to send."""

    def persisted(self, append: Append) -> None:
        """Report that an append is durable; in the order in which `turn` returned them."""

    @property
    def pending(self) -> int:
        """How many proposals of this member wait for their entry."""

    @property
    def has_work(self) -> bool:
        """Whether a turn would do anything."""

    def expect(self, proposal: Proposal, index: int, term: int) -> bool:
        """Wait for the entry that the leader has made of a forwarded proposal.

        Returns:
            False if it is too late for this member to learn the command's outcome.
        """

    def claim(self, entry: Entry) -> Proposal | None:
        """Remove and return the local proposal that waits for an applied entry, if any."""

    def claim_batch(self, entries: list[Entry]) -> list[Proposal | None]:
        """Like `claim`, for consecutive entries; empty if no proposal waits for any of them."""

    def claim_until(self, index: int) -> list[Proposal]:
        """Remove and return the proposals that wait for entries up to an index, of any term."""

    def give_up(self, oldest_ms: int) -> None:
        """Fail proposals without a request id that have waited since before ``oldest_ms``."""

    def apply_change(self, entry: Entry) -> Applied:
        """Apply an entry that changes the membership."""

    def applied(self, receipt: Any) -> None:
        """Report that entries have been applied; ``receipt`` was delivered with them."""

    def continue_from(self, machine: Machine) -> None:
        """Continue from a state machine that has replaced the former one."""
