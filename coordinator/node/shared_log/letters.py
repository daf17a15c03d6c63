"""Carries what replicas say to each other: they have no links, but a log that all of them read.

A letter is a frame, or a part of one, with those whom it is for. It lies in the log like commands
do, changes no state, and is read by whoever runs. A replica that has said nothing for some time
counts as gone.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.sharedlog.batch import MESSAGE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

PART_BYTES: Final = MESSAGE_BYTES_MAX - (8 << 10)
"""How much of a frame one letter has; the rest is for the ids of those whom it is for."""
FRAME_BYTES_MAX: Final = 2 << 20
"""A larger frame is not sent."""
WAITING_BYTES_MAX: Final = 4 << 20
"""With so much on its way into the log, nothing more is taken."""
SILENT_MS: Final = 30_000
"""A replica that lives says something three times as often, whether or not it has to."""


class FramePart(Struct, array_like=True, gc=False):
    """A part of a frame, and the replicas that it is for. Fields are only ever appended.

    Attributes:
        to: Ids of the replicas.
        data: The part.
        number: Of the frame among those of its sender.
        part: Which part of it this is, from 0 on.
        left: How many follow.
    """

    to: list[int]
    data: bytes
    number: int = 0
    part: int = 0
    left: int = 0


@dataclass(slots=True)
class _Frame:
    """A frame that waits to be sent, or one of which not all has come.

    Attributes:
        to: Whom it is for.
        number: Of the frame among those of its sender.
        parts: How many parts of it have come.
    """

    data: bytes
    to: list[int] = field(default_factory=list)
    number: int = 0
    parts: int = 0


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(FramePart).decode


class LogLinks:
    """Sends frames to the other replicas by the log; a `coordinator.transport.interfaces.Links`.

    Args:
        own: Id of this replica.
        broadcast: Puts a letter into the next batch.
        on_linked: Told of a replica that can be talked to from now on.
        on_lost: Told of one that is gone.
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
        self._frames: list[_Frame] = []
        self._last_number = 0
        self._partial: dict[int, _Frame] = {}
        self._waiting_bytes = 0

    @property
    def has_queued(self) -> bool:
        """Whether `flush` has anything to do."""
        return bool(self._frames)

    def is_linked(self, member: int) -> bool:
        """Whether a replica has been heard of lately."""
        return member in self._heard_ms

    def waiting_bytes(self, member: int) -> int:
        """How much is on its way into the log; the same for all replicas."""
        return self._waiting_bytes

    def send(self, member: int, frame: bytes) -> bool:
        """Send a frame with the next batch; False if the replica is gone, or it is too large."""
        has_room = self._waiting_bytes + len(frame) <= WAITING_BYTES_MAX
        if member not in self._heard_ms or len(frame) > FRAME_BYTES_MAX or not has_room:
            return False
        last = self._frames[-1] if self._frames else None
        if last is not None and last.data == frame and member not in last.to:
            last.to.append(member)  # The same for several replicas is said once.
        else:
            self._frames.append(_Frame(frame, [member]))
            self._waiting_bytes += len(frame)
        return True

    def flush(self) -> None:
        """Give what has gathered to the log."""
        frames, self._frames = self._frames, []
        for frame in frames:
            self._last_number += 1
            data = frame.data
            parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)] or [b""]
            for part, part_data in enumerate(parts):
                left = len(parts) - part - 1
                self._broadcast(
                    _encode(FramePart(frame.to, part_data, self._last_number, part, left))
                )

    def on_batch_sent(self) -> None:
        """Hear that a new batch has taken along what waited."""
        self._waiting_bytes = sum([len(frame.data) for frame in self._frames])

    def read(self, sender: int, data: bytes) -> bytes | None:
        """Give the frame of a letter if it is for this replica, and whole now; None if not.

        Raises:
            ValueError: It is no letter.
        """
        self._mark_alive(sender)
        try:
            piece = _decode(data)
        except msgspec.DecodeError as error:
            raise ValueError(f"a replica sent an unreadable letter: {error}") from None
        return self._reassemble(sender, piece) if self._own in piece.to else None

    def _reassemble(self, sender: int, piece: FramePart) -> bytes | None:
        """Put a frame together; one of which a part got lost is none."""
        frame = self._partial.pop(sender, None)
        if frame is None or frame.number != piece.number:
            frame = _Frame(b"", number=piece.number)
        if piece.part != frame.parts:
            return None
        frame.data += piece.data
        frame.parts += 1
        if piece.left:
            self._partial[sender] = frame
            return None
        return frame.data

    def _mark_alive(self, member: int) -> None:
        is_new = member not in self._heard_ms
        self._heard_ms[member] = self._now_ms
        if is_new:
            self._on_linked(member)

    def tick(self, now_ms: int, members: Collection[int]) -> None:
        """Follow who is there.

        Args:
            now_ms: The replica's clock.
            members: Those that have made themselves known. A new one is taken to be there.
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
