"""Replaces a state that differs from the majority's with the state of another member.

The member's log is still sound, and the others rely on it. So the member keeps storing entries and
voting, and the cluster keeps its quorum. But it serves no client, sends no snapshot, transfers
leadership if it leads, and applies nothing more. A member of the majority streams a snapshot, as it
would to a lagging follower; that replaces the wrong state, and applying resumes from there.
Meanwhile the state database is marked as untrusted, so a restart knows about it.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.replica.replica import REBUILD
from coordinator.wire.peer import StateWanted
from coordinator.wire.raft import Message, MessageType, Snapshot, SnapshotMetadata
from coordinator_sdk.errors import Unavailable

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.faults.comparison import Comparison
    from coordinator.node.peers.outbox import Outbox
    from coordinator.node.snapshots.transfer import SnapshotSender
    from coordinator.raft import RaftCore
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.machine import Machine
    from coordinator_sdk.errors import NotApplied

_log = logging.getLogger("coordinator.node.rebuild")

LOCATE_MS: Final = 500
"""Time allowed for finding the first diverging entry before the state is replaced."""
PAUSE_MS: Final = (5_000, 300_000)
"""First and longest pause between requests for a state; it doubles each time."""


class Rebuild:
    """Fetches another member's state if this one's is wrong, and serves such requests of others.

    Args:
        replica: This member's replica.
        core: Its Raft core.
        comparison: Knows which members have the majority's state.
        sender: Streams this member's state to others.
        outbox: Queues frames for the peers.
        is_linked: Whether another member can be reached at the moment.
        is_receiving: Whether a snapshot is being received.
        transfer_leadership: Starts a transfer to another member.
        on_diverged: Called with the error for all requests, and with None once rebuilt.
        election_timeout_ms: How long a leadership transfer may take.
    """

    def __init__(
        self,
        replica: Replica,
        core: RaftCore,
        comparison: Comparison,
        sender: SnapshotSender,
        outbox: Outbox,
        *,
        is_linked: Callable[[int], bool],
        is_receiving: Callable[[], bool],
        transfer_leadership: Callable[[], None],
        on_diverged: Callable[[NotApplied | None], None],
        election_timeout_ms: int,
    ) -> None:
        self._replica = replica
        self._core = core
        self._comparison = comparison
        self._sender = sender
        self._outbox = outbox
        self._is_linked = is_linked
        self._is_receiving = is_receiving
        self._transfer_leadership = transfer_leadership
        self._on_diverged = on_diverged
        self._election_timeout_ms = election_timeout_ms
        self._is_out_of_service = False
        self._reported_index = 0
        self._leads_until_ms = 0
        self._due_ms = 0
        self._attempts = 0

    @property
    def _machine(self) -> Machine:
        return self._replica.machine

    def tick(self) -> None:
        """Check whether this member's state is wrong, and advance its replacement."""
        if not self._machine.differs_from:
            if self._is_out_of_service:
                self._resume_service()
            return
        now_ms, core = self._replica.now_ms, self._core
        if not self._is_out_of_service:
            self._leave_service(now_ms)
        if self._reported_index != self._machine.differs_from:
            self._replica.freeze(self._announce())
        if core.is_leader and now_ms < self._leads_until_ms:
            return
        core.resign()
        if now_ms >= self._due_ms and not self._is_receiving():
            self._request_state(now_ms)

    def _leave_service(self, now_ms: int) -> None:
        self._is_out_of_service = True
        self._comparison.times_diverged += 1
        self._due_ms = now_ms + LOCATE_MS
        self._leads_until_ms = now_ms + self._election_timeout_ms
        self._core.allow_campaigns(is_allowed=False)
        if self._core.is_leader:
            self._transfer_leadership()

    def _announce(self) -> NotApplied:
        """Log the first wrong entry and refuse requests; repeated as bisection narrows it down."""
        self._reported_index = self._machine.differs_from
        text = (
            "the state of this member differs from the majority's since entry "
            f"{self._reported_index}: it is being rebuilt"
        )
        _log.error("%s, and rejects all requests until then", text)
        refusal = Unavailable(f"{text}; ask another member")
        self._on_diverged(refusal)
        return refusal

    def _resume_service(self) -> None:
        """Serve and campaign again, now that the state has been replaced."""
        self._is_out_of_service, self._reported_index = False, 0
        self._core.allow_campaigns(is_allowed=True)
        self._on_diverged(None)
        _log.warning("rebuilt: this member's state matches the majority's again")

    def _request_state(self, now_ms: int) -> None:
        """Request the state from a member of the majority, rotating through them."""
        sound = [member for member in self._comparison.sound if self._is_linked(member)]
        if not sound:
            return
        member = sound[self._attempts % len(sound)]
        self._due_ms = now_ms + min(PAUSE_MS[0] << min(self._attempts, 16), PAUSE_MS[1])
        self._attempts += 1
        _log.warning("requesting the state of member %016x to rebuild this member", member)
        self._outbox.want_state(member, StateWanted(self._machine.index))

    def take(self, member: int, wanted: StateWanted) -> None:
        """Send this member's state to one that requests it, unless it is wrong or too old."""
        machine = self._machine
        if machine.differs_from or machine.index < wanted.index:
            return  # The requester will try another member.
        if member in self._sender.sending_to:
            return
        metadata = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
        message = Message(
            MessageType.MSG_SNAP,
            member,
            self._core.id,
            self._core.term,
            snapshot=Snapshot(b"", metadata),
            context=REBUILD,
        )
        self._sender.send(message, lambda delivered: None)
