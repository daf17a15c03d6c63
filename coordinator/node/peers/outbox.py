"""Batches messages to the other members: one frame for each at the end of a turn.

A follower learns of a commit at once, unless its last frame said that it is *idle*: it has no
watcher and no pending command. Under a steady stream of writes, a message that carries only a new
commit index is held back from an idle follower for a moment. The next entries carry that index too,
so each write costs the follower one turn and one answer, not two of each. This affects only when a
message leaves, and Raft is safe under any delay.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.wire.peer import (
    ChainAt,
    Forward,
    PeerFrame,
    Placed,
    Renew,
    Renewed,
    StateWanted,
    StatusReply,
    StatusRequest,
    encode_frame,
)
from coordinator.wire.raft import MessageType

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.net.peers.interfaces import Links
    from coordinator.wire.raft import Message

FRAME_BYTES: Final = 4 << 20
"""Larger frames are split; a single command or message never is."""
BUSY_MS: Final = 20
"""Entries that follow each other within this time count as a steady stream of writes."""
MSG_APP: Final = MessageType.MSG_APP
_ACKNOWLEDGMENTS: Final = (MessageType.MSG_APP_RESP, MessageType.MSG_HEARTBEAT_RESP)


class Outbox:
    """Collects the outgoing messages of one turn.

    Args:
        network: Carries the frames.

    Attributes:
        frames: The unsent frames, by member.
        commits: Held-back messages that carry only a commit index, by member.
    """

    def __init__(self, network: Links) -> None:
        self._network = network
        self.frames: dict[int, PeerFrame] = {}
        self.commits: dict[int, Message] = {}
        self._idle_members: set[int] = set()
        self._has_entries = self._is_busy = False
        self._entries_ms = 0

    def _frame(self, member: int) -> PeerFrame:
        frame = self.frames.get(member)
        if frame is None:
            frame = self.frames[member] = PeerFrame()
        return frame

    def forward(self, member: int, forward: Forward) -> bool:
        """Send a command to the leader; False if there is no link to it."""
        if not self._network.is_linked(member):
            return False
        self._frame(member).forwards.append(forward)
        return True

    def place(self, member: int, placed: Placed) -> None:
        """Tell a follower what became of its command."""
        self._frame(member).placed.append(placed)

    def renew(self, member: int, renew: Renew) -> bool:
        """Ask the leader about leases; False if there is no link to it."""
        if not self._network.is_linked(member):
            return False
        self._frame(member).renews.append(renew)
        return True

    def renewed(self, member: int, renewed: Renewed) -> None:
        """Answer a follower that asked about leases."""
        self._frame(member).renewed.append(renewed)

    def request_status(self, member: int, request: StatusRequest) -> None:
        """Ask a member for its status, if there is a link to it."""
        if self._network.is_linked(member):
            self._frame(member).status_requests.append(request)

    def reply_status(self, member: int, reply: StatusReply) -> None:
        """Answer a member that asked for the status of this one."""
        self._frame(member).status_replies.append(reply)

    def send_chain(self, member: int, chain: ChainAt) -> None:
        """Send this member's hash chain to another, if there is a link to it."""
        if self._network.is_linked(member):
            self._frame(member).chains.append(chain)

    def want_state(self, member: int, wanted: StateWanted) -> None:
        """Ask a member for its state, if there is a link to it."""
        if self._network.is_linked(member):
            self._frame(member).states_wanted.append(wanted)

    def add(self, message: Message) -> None:
        """Send a Raft message; one that carries only a commit index may be held back."""
        member = message.to
        if message.type is MSG_APP:
            if message.entries:
                self._has_entries = True
                self.commits.pop(member, None)  # This message carries the commit index too.
            elif self._is_busy:
                self.commits[member] = message
                if member not in self._idle_members:
                    self._frame(member)  # `flush` adds the commit to every frame.
                return
        messages = self._frame(member).messages
        if messages and _supersedes(message, messages[-1]):
            messages[-1] = message
        else:
            messages.append(message)

    def record_idle(self, member: int, *, is_idle: bool) -> None:
        """Record whether a member is idle; if not, the next flush sends its held-back commit."""
        if is_idle:
            self._idle_members.add(member)
            return
        self._idle_members.discard(member)
        if member in self.commits:
            self._frame(member)

    def send_commits(self) -> None:
        """Send the held-back commit messages with the next flush."""
        commits, self.commits = self.commits, {}
        for member, message in commits.items():
            self._frame(member).messages.append(message)

    def flush(self, clock_ms: int, *, is_idle: bool = False) -> list[tuple[int, PeerFrame]]:
        """Send all frames; return those that could not be sent, each with its member.

        Args:
            clock_ms: This member's clock, which every frame carries.
            is_idle: Whether this member is an idle follower.
        """
        if self._has_entries:
            self._has_entries = False
            self._is_busy = clock_ms - self._entries_ms <= BUSY_MS
            self._entries_ms = clock_ms
        frames, self.frames = self.frames, {}
        lost: list[tuple[int, PeerFrame]] = []
        commits, send = self.commits, self._network.send
        for member, frame in frames.items():
            if member in commits:
                frame.messages.append(commits.pop(member))
            frame.clocks.append(clock_ms)
            if is_idle:
                frame.idle.append(True)
            data = encode_frame(frame)
            if len(data) > FRAME_BYTES:
                frame.clocks.clear()  # The next frame carries the time.
                frame.idle.clear()
                lost += [(member, part) for part in self._send_parts(member, frame)]
            elif not send(member, data):
                lost.append((member, frame))
        return lost

    def _send_parts(self, member: int, frame: PeerFrame) -> list[PeerFrame]:
        """Send a frame in parts, in order; return the first that failed and all after it."""
        lost: list[PeerFrame] = []
        for part, data in _parts(frame):
            if lost or not self._network.send(member, data):
                lost.append(part)
        return lost


def _supersedes(later: Message, earlier: Message) -> bool:
    """Return whether an acknowledgment makes an earlier one redundant.

    A member whose disk has stalled for minutes would otherwise send thousands of them at once.
    """
    return (
        later.type in _ACKNOWLEDGMENTS
        and later.type is earlier.type
        and later.term == earlier.term
        and later.index >= earlier.index
        and not (later.reject or earlier.reject)
    )


def _parts(frame: PeerFrame) -> Iterator[tuple[PeerFrame, bytes]]:
    """Split a frame until its parts are small, keeping the order in which it is processed."""
    data = encode_frame(frame)
    kinds = tuple(getattr(frame, name) for name in PeerFrame.__struct_fields__)
    last = max(position for position, things in enumerate(kinds) if things)
    # Split off the last non-empty field; if it is the only one, halve it.
    half = 0 if any(kinds[:last]) else len(kinds[last]) // 2
    if len(data) <= FRAME_BYTES or not (half or any(kinds[:last])):
        yield frame, data
        return
    first: list[Any] = [*kinds[:last], kinds[last][:half], *kinds[last + 1 :]]
    second: list[Any] = [[]] * len(kinds)
    second[last] = kinds[last][half:]
    yield from _parts(PeerFrame(*first))
    yield from _parts(PeerFrame(*second))
