"""Errors in the communication between members.

Imports nothing. After the first two, it is unknown whether the peer acted on what it received:

    TransportError
    ├─ PeerUnreachable    no connection, or it broke and did not come back in time; try again later
    ├─ PeerRefused        the peer refused, with a reason; retrying unchanged will not help
    └─ CannotListenForPeers  an address is in use, or does not belong to this machine
"""


class TransportError(Exception):
    """Any failure to communicate with another member."""


class PeerUnreachable(TransportError):
    """Nobody answers at the other member's addresses, or the connection broke for good."""


class PeerRefused(TransportError):
    """The other member answered and refused; the message is its reason."""


class CannotListenForPeers(TransportError):
    """An address can't be listened on; the message says what to do."""
