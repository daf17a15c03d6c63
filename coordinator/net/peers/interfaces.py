"""The interface between a node and the network, whether that is TCP or in memory.

Every member dials every other one. A link has one direction: frames go out on the connection that
this member dialled, and come in on the one that the other dialled. A link delivers its frames in
order and without gaps until it breaks. Nothing is buffered while it is down, and frames of an old
link are never resent on a new one.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from enum import IntEnum
from typing import Final, Protocol

from msgspec import Struct

PEER_FORMAT: Final = 1
"""Version of the peer protocol; a hello with another version is refused."""


class Purpose(IntEnum):
    """The purpose of a connection; the numbers are part of the wire format."""

    LINK = 0
    """Carries frames in one direction until it breaks."""
    SNAPSHOT = 1
    """Carries one snapshot."""
    INQUIRY = 2
    """Asks a member to describe itself and the members that it knows."""


class PeerHello(Struct, array_like=True, frozen=True):
    """The sender's identity: the first frame in both directions of every connection.

    Wire format: MessagePack array in the order of the fields; fields are only ever appended.

    Attributes:
        format: `PEER_FORMAT` of the sender.
        cluster: Cluster id; 0 while joining.
        member: Member id; 0 while it is not known.
        directory: Id of the data directory, which distinguishes a wiped member from the old one.
        incarnation: Differs with every start of the process.
        purpose: A `Purpose`; answers repeat it.
        target: Id of the member that the sender wants to reach; 0 for any.
        release: Version of the program, for display.
        refusal: Only in an answer: why the hello was refused; empty if it was not.
        urls: The sender's peer URLs, for a receiver that lags and does not know the sender yet.
        reads_format: Newest format of commands that the sender reads.
        life: The revision at which its cluster was restored from a backup; 0 if it never was, or
            has not made a change yet.
    """

    format: int
    cluster: int
    member: int
    directory: int
    incarnation: int
    purpose: int = 0
    target: int = 0
    release: str = ""
    refusal: str = ""
    urls: tuple[str, ...] = ()
    reads_format: int = 1
    life: int = 0


class SnapshotSink(Protocol):
    """The destination of an incoming snapshot. One call at a time; the last is `finish` or `abort`.

    An error raised by `write` or `finish` ends the stream: `abort` follows, and the sender gets the
    error's text as `PeerRefused`.
    """

    async def write(self, chunk: bytes) -> None:
        """Write the next chunk; the sender is slowed down to this pace."""

    async def finish(self) -> None:
        """Accept the snapshot, which is now complete."""

    async def abort(self) -> None:
        """Discard what was written; the snapshot will not be completed."""


class PeerHandler(Protocol):
    """The node, as the transport sees it.

    Methods are called on the event loop and must not block. They are never called from within a
    call of the node to the network: the effects of `PeerNetwork.send` or `set_peers` are reported
    in a later turn of the loop.
    """

    def hello(self) -> PeerHello:
        """Return our current hello; the transport fills in purpose, target and refusal."""

    def admit(self, hello: PeerHello) -> str:
        """Return why a peer is refused (other cluster, removed, other directory), else "".

        Called for every peer that dials us for a link or a snapshot, and for every peer that
        answers our own hello. Not called for inquiries: a joining member knows neither its
        cluster's id nor its own.

        It is called for a caller of another cluster whatever the format and target of its hello.
        While our own hello has no cluster, that includes inquiries.
        """

    def received(self, member: int, frame: bytes) -> None:
        """Handle a frame from a member's incoming link; frames arrive in order."""

    def linked(self, member: int) -> None:
        """Report that the outgoing link to a member is up."""

    def unreachable(self, member: int) -> None:
        """Report that frames for a member were lost, because the link broke or was full.

        Called once per incident, however many frames were lost.
        """

    def process_died(self, member: int) -> None:
        """Report that a member's process has died.

        Its link to us ended, and a probe was refused or reached another incarnation. Called once
        per broken link, and never when only the connection was cut.
        """

    def refused(self, member: int, reason: str) -> None:
        """Report that a member refused our hello, or that we refused its answer.

        The link is still retried. Called when the reason changes, not for every attempt.
        """

    def open_snapshot(self, member: int, head: bytes) -> SnapshotSink:
        """Start to receive a snapshot; an exception refuses it, with its text as the reason."""

    def describe(self) -> bytes:
        """Answer an inquiry."""


class Links(Protocol):
    """A way to send frames to other members."""

    def send(self, member: int, frame: bytes) -> bool:
        """Queue a frame on the outgoing link.

        Returns:
            False if the frame was dropped, because the link is down or its buffer is full. True
            promises order, not arrival: the frame follows all earlier ones, unless the link breaks
            first.
        """

    def is_linked(self, member: int) -> bool:
        """Whether the outgoing link is up."""

    def is_stopped(self, member: int) -> bool:
        """Whether a member counts as not running, as opposed to running out of reach."""

    def waiting_bytes(self, member: int) -> int:
        """Return the number of bytes in the write buffer of a member's link."""


class PeerNetwork(Links, Protocol):
    """The links to all other members."""

    @property
    def redial_s(self) -> float:
        """How long this member must listen until every running member that seeks it has called."""

    async def start(self, handler: PeerHandler, *, is_optional: bool = False) -> None:
        """Listen, and start to dial the peers.

        Args:
            handler: Receives frames and notifications.
            is_optional: Whether an address in use is tolerated, and tried again for the first peer.

        Raises:
            CannotListenForPeers: An address can't be listened on.
        """

    def set_peers(self, peers: Mapping[int, Sequence[str]]) -> None:
        """Set the peers, as member id → peer URLs; dials new ones and disconnects removed ones."""

    async def send_snapshot(self, member: int, head: bytes, chunks: AsyncIterator[bytes]) -> None:
        """Stream a snapshot on its own connection; return once the receiver's sink has finished.

        If the connection breaks, the stream resumes on a new one. Cancelling this call aborts the
        receiver's sink. `chunks` is always closed.

        Args:
            member: The receiver.
            head: The argument for the receiver's `PeerHandler.open_snapshot`.
            chunks: The content, which is read no faster than the receiver writes it.

        Raises:
            PeerUnreachable: No connection, or it broke and did not come back in time.
            PeerRefused: The other side refused the snapshot, or its sink failed.
        """

    async def inquire(self, url: str) -> bytes:
        """Return the `PeerHandler.describe` of the member at a peer URL.

        This also works before `start`.

        Raises:
            PeerUnreachable: Nothing answers at the URL.
            PeerRefused: The member refused the inquiry.
        """

    async def close(self) -> None:
        """Close all links and listeners; the handler is not called afterwards."""
