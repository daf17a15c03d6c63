"""Keeps the unsent output of a TLS connection where the member's limits can count it.

The TLS transports of asyncio and uvloop encrypt a whole write at once. OpenSSL's buffer then keeps
that size until the connection ends, and `get_write_buffer_size` omits whatever waits in the TCP
transport below. So output is handed over one slice at a time, and only while TCP accepts it.
What remains uncounted is TCP's high-water mark of 64 KiB, and two slices.
"""

import asyncio
import math
from collections import deque
from collections.abc import Iterable
from typing import Any, Final, cast

from coordinator.net.delivery import lag_of

SLICE_BYTES: Final = 32_768
"""Two full TLS records. Smaller slices cost more system calls, and larger ones more memory."""
HIGH_BYTES: Final = 65_536
CLOSE_SECONDS: Final = 30.0
"""How long a client may read nothing of the remaining output after `close`."""

Data = bytes | bytearray | memoryview


class SlicedTransport(asyncio.Protocol):
    """Acts as the protocol of a TLS transport, and as the transport of ``protocol``."""

    def __init__(self, protocol: asyncio.Protocol) -> None:
        self._protocol = protocol
        self._slices: deque[bytes] = deque()
        self._queued_bytes = 0
        self._exempt_bytes = 0
        """What is left of the message at the head of the queue; see `write_message`."""
        self._high_bytes = HIGH_BYTES
        self._is_blocked = False
        self._is_protocol_paused = False
        self._close_timer: asyncio.TimerHandle | None = None

    # Calls from the TLS transport.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Connect the protocol to this object, in place of the TLS transport."""
        self._tls = tls = cast("asyncio.Transport", transport)
        tls.set_write_buffer_limits(high=1, low=0)
        self.abort = tls.abort
        self.can_write_eof = tls.can_write_eof
        self.get_extra_info = tls.get_extra_info
        self.pause_reading = tls.pause_reading
        self.resume_reading = tls.resume_reading
        self._protocol.connection_made(cast("Any", self))

    def connection_lost(self, exc: Exception | None) -> None:
        """Drop the unsent output, and the protocol, which refers to this object."""
        if self._close_timer is not None:
            self._close_timer.cancel()
        self._slices.clear()
        self._queued_bytes = 0
        protocol, self._protocol = self._protocol, asyncio.Protocol()
        protocol.connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Pass input on, unless the protocol has closed the connection."""
        if self._close_timer is None:
            self._protocol.data_received(data)

    def eof_received(self) -> None:
        """Hand over the remaining output, because TLS accepts none after this call."""
        self._protocol.eof_received()
        while self._slices:
            self._send_slice()

    def pause_writing(self) -> None:
        """Queue further output."""
        self._is_blocked = True

    def resume_writing(self) -> None:
        """Send queued output, and then resume the protocol or finish closing."""
        self._is_blocked = False
        awaits_resume = self._is_protocol_paused or self._exempt_bytes > 0
        while self._slices and not self._is_blocked:
            self._send_slice()
        if self._close_timer is not None:
            if not (self._slices or self._tls.is_closing()):
                self._tls.close()
        elif awaits_resume and self._queued_bytes <= self._high_bytes // 4:
            self._is_protocol_paused = False
            self._protocol.resume_writing()

    def _send_slice(self) -> None:
        piece = self._slices.popleft()
        self._queued_bytes -= len(piece)
        self._exempt_bytes = max(0, self._exempt_bytes - len(piece))
        if not self._tls.is_closing():
            self._tls.write(piece)

    # Calls from the protocol; see `asyncio.Transport`.

    def write(self, data: Data) -> None:
        """Send data, after all that was written before."""
        if len(data) <= SLICE_BYTES and not self._is_blocked:
            self._tls.write(data)
        else:
            self.writelines((data,))

    def writelines(self, parts: Iterable[Data]) -> None:
        """Send several pieces of data."""
        self._send_or_queue(parts)
        backlog = self._queued_bytes - self._exempt_bytes
        if backlog > self._high_bytes and not self._is_protocol_paused:
            self._is_protocol_paused = True
            self._protocol.pause_writing()

    def write_message(self, parts: Iterable[Data]) -> None:
        """Like `writelines`, but a message with no other queued before it causes no pause.

        One large message does not show that a client is slow, and a paused connection loses its
        signals. The protocol's ``resume_writing`` still reports when the queue has drained.
        """
        if self._slices:
            self.writelines(parts)
        else:
            self._send_or_queue(parts)
            self._exempt_bytes = self._queued_bytes

    def _send_or_queue(self, parts: Iterable[Data]) -> None:
        for part in parts:
            for start in range(0, len(part), SLICE_BYTES):
                if self.is_closing():
                    return
                piece = memoryview(part)[start : start + SLICE_BYTES]
                if self._is_blocked:
                    self._slices.append(bytes(piece))  # A view would keep the whole part alive.
                    self._queued_bytes += len(piece)
                else:
                    self._tls.write(piece)

    def get_write_buffer_size(self) -> int:
        """Return the size of the output that waits here or in the TLS transport."""
        return self._queued_bytes + self._tls.get_write_buffer_size() if self._is_blocked else 0

    def set_write_buffer_limits(self, high: int) -> None:
        """Pause the protocol above ``high`` queued bytes, and resume it at a quarter of that."""
        self._high_bytes = high

    def set_protocol(self, protocol: asyncio.Protocol) -> None:
        """Switch to another protocol."""
        self._protocol = protocol

    def is_closing(self) -> bool:
        """Return whether the connection is closing or closed."""
        return self._close_timer is not None or self._tls.is_closing()

    def close(self) -> None:
        """Close the connection once the queued output has been sent."""
        if self.is_closing():
            return
        if self._slices:
            self._await_reader()
        else:
            self._tls.close()

    def _await_reader(self, lag_before: float = math.inf) -> None:
        lag = lag_of(cast("Any", self))
        if lag >= lag_before:
            self.abort()
        else:
            loop = asyncio.get_running_loop()
            self._close_timer = loop.call_later(CLOSE_SECONDS, self._await_reader, lag)
