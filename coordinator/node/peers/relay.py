"""Carries messages of the domains between members, best effort: never stored or resent."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from coordinator.node.containment import Containment
from coordinator.wire.peer import PeerFrame, Relayed, encode_frame

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.net.peers.interfaces import Links


WAITING_BYTES_MAX: Final = 4 << 20
"""Backlog of a link at which relayed messages are dropped, so that replication has priority."""


class Receiver(Protocol):
    """The side of a domain that receives relayed messages."""

    def receive(self, member: int, data: bytes) -> None:
        """Handle data that the same domain sent from another member."""

    def linked(self, member: int) -> None:
        """Called when the link to a member comes up."""

    def lost(self, member: int) -> None:
        """Called when the link to a member goes down."""


class Relay:
    """Sends a domain's messages to other members over the existing links.

    Args:
        network: The links.

    Attributes:
        receivers: The receiver of each domain, by the domain's name.
        containment: Receives the exceptions of the receivers.
    """

    def __init__(self, network: Links) -> None:
        self._network = network
        self.receivers: dict[str, Receiver] = {}
        self.containment = Containment()

    def is_linked(self, member: int) -> bool:
        """Whether there is a link to a member."""
        return self._network.is_linked(member)

    def is_stopped(self, member: int) -> bool:
        """Whether a member counts as not running, as opposed to running out of reach."""
        return self._network.is_stopped(member)

    def send(self, members: Iterable[int], domain: str, data: bytes) -> int:
        """Send data to members; return for how many of them it was dropped."""
        frame = encode_frame(PeerFrame(relayed=[Relayed(domain, data)]))
        missed, network = 0, self._network
        for member in members:
            has_room = network.waiting_bytes(member) < WAITING_BYTES_MAX
            if not (has_room and network.send(member, frame)):
                missed += 1
        return missed

    def take(self, member: int, relayed: Relayed) -> None:
        """Deliver another member's message."""
        receiver = self.receivers.get(relayed.domain)
        if receiver is None:
            return  # This member is still starting, or has no such domain.
        try:
            receiver.receive(member, relayed.data)
        except Exception as error:
            self.containment.report(f"Handling a message from member {member:016x}", error)

    def linked(self, member: int) -> None:
        """Notify the receivers that the link to a member is up."""
        self.containment.call_each([each.linked for each in self.receivers.values()], member)

    def lost(self, member: int) -> None:
        """Notify the receivers that the link to a member is down."""
        self.containment.call_each([each.lost for each in self.receivers.values()], member)
