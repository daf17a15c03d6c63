"""Replaces the state of a member that differs from the majority by that of another member.

Its log is sound: the others count on what it holds. So it goes on to store entries and to vote,
and the cluster keeps its quorum. But it answers nobody, gives its state to nobody, hands leadership
over if it leads, and applies nothing more. A member with the state of the majority streams its own,
as it does to one that has fallen behind; that takes the place of the wrong one, and the log goes on
from there. All the while its state database says that it is not to be trusted: a start knows.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.raft import StateType
from coordinator.replica import install
from coordinator.wire.peer import StateWanted
from coordinator.wire.raft import Message, MessageType, Snapshot, SnapshotMetadata
from coordinator_sdk.errors import Unavailable

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.faults.comparison import Comparison
    from coordinator.node.peers.outbox import Outbox
    from coordinator.node.snapshots.transfer import SnapshotSender
    from coordinator.raft import RawNode
    from coordinator.replica.machine import Machine
    from coordinator.replica.replica import Replica
    from coordinator_sdk.errors import NotApplied

_log = logging.getLogger("coordinator.node.rebuild")

LOCATE_MS: Final = 500
"""How long the entry that parted the members is looked for, before the state is replaced."""
PAUSE_MS: Final = (5_000, 300_000)
"""Pause after having asked for a state; doubled each time, up to a limit."""


class Rebuild:
    """Fetches another member's state if this one's is wrong, and sends its own to those in need.

    Args:
        replica: Whose state it is.
        raw: Its consensus core.
        comparison: Knows who has the right one.
        sender: Streams this member's state to others.
        outbox: Takes what leaves for the peers.
        is_linked: Whether another member can be reached at the moment.
        is_receiving: Whether a state is coming in.
        transfer_leadership: Asks for another leader.
        on_diverged: Told why nobody may be answered any more, and None once everybody may again.
        election_timeout_ms: How long handing over may take.
    """

    def __init__(
        self,
        replica: Replica,
        raw: RawNode,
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
        self._raw = raw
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
        """Check whether this member's state is wrong, and go on with replacing it."""
        if not self._machine.differs_from:
            if self._is_out_of_service:
                self._resume_service()
            return
        now_ms, raw = self._replica.now_ms, self._raw
        if not self._is_out_of_service:
            self._leave_service(now_ms)
        if self._reported_index != self._machine.differs_from:
            install.freeze(self._replica, self._announce())
        if raw.is_leader and now_ms < self._leads_until_ms:
            return
        if raw.raft.state != StateType.FOLLOWER:
            raw.resign()
        if now_ms >= self._due_ms and not self._is_receiving():
            self._request_state(now_ms)

    def _leave_service(self, now_ms: int) -> None:
        self._is_out_of_service = True
        self._comparison.times_wrong += 1
        self._due_ms = now_ms + LOCATE_MS
        self._leads_until_ms = now_ms + self._election_timeout_ms
        self._raw.bar(barred=True)
        if self._raw.is_leader:
            self._transfer_leadership()

    def _announce(self) -> NotApplied:
        """Say since which entry the state is wrong, as soon as more is known of it."""
        self._reported_index = self._machine.differs_from
        text = (
            "the state of this member differs from the majority's since entry "
            f"{self._reported_index}: it is being rebuilt"
        )
        _log.error("%s, and answers nobody", text)
        refusal = Unavailable(f"{text}; ask another member")
        self._on_diverged(refusal)
        return refusal

    def _resume_service(self) -> None:
        """Take part again, with another state."""
        self._is_out_of_service, self._reported_index = False, 0
        self._raw.bar(barred=False)
        self._on_diverged(None)
        _log.warning("rebuilt: the state of this member is that of the majority again")

    def _request_state(self, now_ms: int) -> None:
        """Ask one of those that have the state of the majority, another one each time."""
        sound = [member for member in self._comparison.sound if self._is_linked(member)]
        if not sound:
            return
        member = sound[self._attempts % len(sound)]
        self._due_ms = now_ms + min(PAUSE_MS[0] << min(self._attempts, 16), PAUSE_MS[1])
        self._attempts += 1
        _log.warning("asking member %016x for its state, to be rebuilt from it", member)
        self._outbox.want_state(member, StateWanted(self._machine.index))

    def take(self, member: int, wanted: StateWanted) -> None:
        """Send this member's state to one that asks for it, unless it is of no use."""
        machine = self._machine
        if machine.differs_from or machine.index < wanted.index:
            return  # It asks another one.
        if member in self._sender.sending_to:
            return
        metadata = SnapshotMetadata(machine.conf_state, machine.index, machine.term)
        message = Message(
            MessageType.MSG_SNAP,
            member,
            self._raw.id,
            self._raw.term,
            snapshot=Snapshot(b"", metadata),
            context=install.REBUILD,
        )
        self._sender.send(message, lambda delivered: None)
