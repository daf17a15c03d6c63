"""Emulates peer links over the shared log, because replicas have no direct connections.

A frame is split into messages that list their recipients. Messages travel in batches like commands,
change no state, and are read only by replicas that are running at the time. A replica that has
written no batch for a while counts as disconnected.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.engines.shared.core.batch import MESSAGE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

PART_BYTES: Final = MESSAGE_BYTES_MAX - (8 << 10)
"""Frame bytes per message; the rest of the message is reserved for the recipients' ids."""
FRAME_BYTES_MAX: Final = 2 << 20
"""A larger frame is not sent."""
WAITING_BYTES_MAX: Final = 4 << 20
"""Backlog at which further frames are dropped."""
SILENT_MS: Final = 30_000
"""Silence after which a replica counts as disconnected; idle ones send a hash chain every 10 s."""


class FramePart(Struct, array_like=True, gc=False):
    """One message: a part of a frame, with its recipients. Fields are only ever appended.

    Attributes:
        to: Ids of the recipients.
        data: This part of the frame.
        number: The sender's sequence number of the frame.
        part: Index of this part, from 0.
        left: How many parts follow.
    """

    to: list[int]
    data: bytes
    number: int = 0
    part: int = 0
    left: int = 0


@dataclass(slots=True)
class _SplitFrame:
    """A frame that waits to be sent, or is being reassembled.

    Attributes:
        to: The recipients, when sending.
        number: The sender's sequence number, when reassembling.
        parts: How many parts have arrived.
    """

    data: bytes
    to: list[int] = field(default_factory=list)
    number: int = 0
    parts: int = 0


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(FramePart).decode


class LogLinks:
    """Sends frames to other replicas through the log; a `coordinator.net.peers.interfaces.Links`.

    Args:
        own: Id of this replica.
        broadcast: Queues a message for the next batch.
        on_linked: Called with a replica that has become reachable.
        on_lost: Called with a replica that is gone.
    """

    def __init__(
        self,
        own: int,
        broadcast: Callable[[bytes], None],
        *,
        on_linked: Callable[[int], None],
        on_lost: Callable[[int], None],
    ) -> None:
        self._own = own
        self._broadcast = broadcast
        self._on_linked = on_linked
        self._on_lost = on_lost
        self._heard_ms: dict[int, int] = {}
        self._known_members: set[int] = set()
        self._now_ms = 0
        self._frames: list[_SplitFrame] = []
        self._last_number = 0
        self._partial: dict[int, _SplitFrame] = {}
        self._waiting_bytes = 0

    @property
    def has_queued(self) -> bool:
        """Whether `flush` has anything to do."""
        return bool(self._frames)

    def is_linked(self, member: int) -> bool:
        """Return whether a replica has been heard from recently."""
        return member in self._heard_ms

    def is_stopped(self, member: int) -> bool:
        """Return whether a replica is silent; the log cannot tell that from having stopped."""
        return not self.is_linked(member)

    def waiting_bytes(self, member: int) -> int:
        """Return the bytes that wait for a batch; the same for all recipients."""
        return self._waiting_bytes

    def send(self, member: int, frame: bytes) -> bool:
        """Queue a frame; False if the replica is gone, or the frame or the backlog too large."""
        has_room = self._waiting_bytes + len(frame) <= WAITING_BYTES_MAX
        if member not in self._heard_ms or len(frame) > FRAME_BYTES_MAX or not has_room:
            return False
        last = self._frames[-1] if self._frames else None
        if last is not None and last.data == frame and member not in last.to:
            last.to.append(member)  # One frame for several replicas is written once.
        else:
            self._frames.append(_SplitFrame(frame, [member]))
            self._waiting_bytes += len(frame)
        return True

    def flush(self) -> None:
        """Split the queued frames into messages for the next batch."""
        frames, self._frames = self._frames, []
        for frame in frames:
            self._last_number += 1
            data = frame.data
            parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)] or [b""]
            for part, chunk in enumerate(parts):
                left = len(parts) - part - 1
                self._broadcast(_encode(FramePart(frame.to, chunk, self._last_number, part, left)))

    def on_batch_sent(self) -> None:
        """Reset the backlog, because a new batch has taken the waiting messages."""
        self._waiting_bytes = sum([len(frame.data) for frame in self._frames])

    def read(self, sender: int, data: bytes) -> bytes | None:
        """Return the frame that a message completes, if it is for this replica; else None.

        Raises:
            ValueError: The message is malformed.
        """
        self._mark_alive(sender)
        try:
            piece = _decode(data)
        except msgspec.DecodeError as error:
            raise ValueError(f"a replica sent an unreadable message: {error}") from None
        return self._reassemble(sender, piece) if self._own in piece.to else None

    def _reassemble(self, sender: int, piece: FramePart) -> bytes | None:
        """Add a part to the sender's frame; return it once complete. A gap drops the frame."""
        frame = self._partial.pop(sender, None)
        if frame is None or frame.number != piece.number:
            frame = _SplitFrame(b"", number=piece.number)
        if piece.part != frame.parts:
            return None
        frame.data += piece.data
        frame.parts += 1
        if piece.left:
            self._partial[sender] = frame
            return None
        return frame.data

    def on_batch_read(self, member: int) -> None:
        """Link to a batch's writer. Messages alone would not do: none is sent without a link."""
        if member in self._known_members:
            self._mark_alive(member)

    def _mark_alive(self, member: int) -> None:
        is_new = member not in self._heard_ms
        self._heard_ms[member] = self._now_ms
        if is_new:
            self._on_linked(member)

    def tick(self, now_ms: int, members: Collection[int]) -> None:
        """Update which replicas count as linked.

        Args:
            now_ms: The replica's clock.
            members: The replicas that have published themselves. A new one is assumed alive.
        """
        self._now_ms = now_ms
        self._known_members.intersection_update(members)
        for member in members:
            if member != self._own and member not in self._known_members:
                self._known_members.add(member)
                self._mark_alive(member)
        oldest_ms = now_ms - SILENT_MS
        for member, heard_ms in list(self._heard_ms.items()):
            if heard_ms < oldest_ms or member not in members:
                del self._heard_ms[member]
                self._on_lost(member)
