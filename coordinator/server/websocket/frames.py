"""Cuts the bytes that a client sends into WebSocket frames (RFC 6455, section 5.2), without I/O."""

from __future__ import annotations

import struct
from typing import Final

from websockets.speedups import apply_mask  # type: ignore[import-not-found,unused-ignore]

CONTROL: Final = 0x08
"""Set in the opcodes of control frames."""
INVALID: Final = -1
"""Stands for the first byte of a frame that is not masked, or is too long."""

_frame_start = struct.Struct(">BBH").unpack_from
"""Opcode and length, and the two bytes after them, which may hold a longer length."""


class FrameReader:
    """Reads frames where they have arrived, and copies only the bytes that are left over.

    After `feed`, call `peek` and one of the ``take`` methods for each frame, and then `keep_rest`.

    Attributes:
        buffer: The bytes that `keep_rest` has kept.
    """

    __slots__ = ("_at", "_body", "_data", "_stop", "buffer")

    def __init__(self) -> None:
        self.buffer = bytearray()
        self._data: bytes | bytearray = self.buffer
        self._at = self._body = self._stop = 0
        """The offsets of the next frame, of its payload and of its end."""

    def feed(self, data: bytes) -> None:
        """Add received bytes."""
        if self.buffer:
            self.buffer += data
        self._data, self._at = self.buffer or data, 0

    def peek(self, payload_max: int) -> int | None:
        """Return the first byte of the next frame, or `INVALID`; None if it is incomplete."""
        data, at = self._data, self._at
        end = len(data)
        body = at + 6  # Two bytes of header and four of the mask.
        if body > end:
            self._body = end
            return INVALID if end - at >= 2 and data[at + 1] < 0x80 else None
        first_byte: int
        first_byte, length, longer = _frame_start(data, at)
        length -= 0x80  # Removes the mask bit; negative if the frame is not masked.
        if length >= 126:
            body = at + 8 if length == 126 else at + 14
            if body > end:
                return None
            length = longer if length == 126 else int.from_bytes(data[at + 2 : at + 10], "big")
        self._body, self._stop = body, body + length
        if not 0 <= length <= payload_max or (first_byte & CONTROL and length > 125):
            return INVALID
        return first_byte if self._stop <= end else None

    def take_payload(self) -> bytes:
        """Remove the frame, and return its unmasked payload."""
        data, body, self._at = self._data, self._body, self._stop
        payload: bytes = apply_mask(memoryview(data)[body : self._stop], data[body - 4 : body])
        return payload

    def take_frame(self) -> bytes | bytearray:
        """Remove the frame, and return it whole."""
        at, self._at = self._at, self._stop
        return self._data[at : self._stop]

    def take_invalid(self) -> bytes | bytearray:
        """Return the header of an invalid frame, and drop all that follows it."""
        at, self._at = self._at, len(self._data)
        return self._data[at : self._body]

    def keep_rest(self) -> bool:
        """Keep what was not taken for the next `feed`; return whether anything was taken."""
        if self._data is self.buffer:
            del self.buffer[: self._at]
        elif self._at < len(self._data):
            self.buffer += self._data[self._at :]
        self._data = self.buffer
        return self._at > 0
