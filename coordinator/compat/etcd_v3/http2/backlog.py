"""The frames of one HTTP/2 connection that wait for its turn; see `node.clients.shares`."""

from __future__ import annotations

from collections import deque
from typing import Final

from coordinator.node.clients.shares import READ_AHEAD_BYTES

FRAMES_PER_CALL: Final = 2
"""A unary call arrives as a HEADERS frame and a DATA frame."""
FRAME_BYTES: Final = 32
"""What a waiting frame counts as, in addition to its payload."""

Frame = tuple[int, int, int, bytes]
"""Type, flags, stream id and payload."""


class FrameBacklog:
    """Waiting frames in their order, except that renewals come first.

    Attributes:
        streams: The number of waiting frames of each stream that has some.
        size: The bytes that the waiting frames count as.
    """

    __slots__ = ("_frames", "_renewal_counts", "_renewals", "size", "streams")

    def __init__(self) -> None:
        self.streams: dict[int, int] = {}
        self._frames: deque[Frame] = deque()
        self._renewals: deque[Frame] = deque()
        self._renewal_counts: dict[int, int] = {}
        self.size = 0

    @property
    def is_full(self) -> bool:
        """Whether so many bytes wait that no more should be read."""
        return self.size >= READ_AHEAD_BYTES

    @property
    def has_renewals(self) -> bool:
        """Whether the next frame carries renewals."""
        return bool(self._renewals)

    def add(self, frame: Frame, *, is_renewal: bool) -> None:
        """Append a frame; a renewal overtakes those of other streams."""
        _, _, stream, payload = frame
        count = self.streams.get(stream, 0)
        if is_renewal and count == self._renewal_counts.get(stream, 0):
            self._renewals.append(frame)
            self._renewal_counts[stream] = count + 1
        else:
            self._frames.append(frame)
        self.size += FRAME_BYTES + len(payload)
        self.streams[stream] = count + 1

    def take(self) -> Frame:
        """Remove and return the first frame."""
        queue = self._renewals or self._frames
        _, _, stream, payload = frame = queue.popleft()
        if queue is self._renewals and (left := self._renewal_counts.pop(stream) - 1):
            self._renewal_counts[stream] = left
        self.size -= FRAME_BYTES + len(payload)
        if left := self.streams.pop(stream) - 1:
            self.streams[stream] = left
        return frame

    def clear(self) -> None:
        """Drop all frames."""
        self.streams.clear()
        self._frames.clear()
        self._renewals.clear()
        self._renewal_counts.clear()
        self.size = 0
