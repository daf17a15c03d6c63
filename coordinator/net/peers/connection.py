"""A TCP connection with another member, in either direction and for any purpose.

It sends and receives frames, pings, detects a silent peer, and reports once why it ended. Its owner
interprets the frames.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from enum import Enum
from typing import TYPE_CHECKING, Any, cast

from coordinator.net.delivery import round_trip_s
from coordinator.net.peers.frames import PREAMBLE, FrameReader, Kind, ProtocolViolation, encode

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.net.peers.limits import TransportLimits


class Ending(Enum):
    """Why a connection ended."""

    BY_US = "this member closed it"
    BY_PEER = "the other side closed it"
    SILENCE = "the other side stopped responding"
    VIOLATION = "the other side violated the peer protocol"
    NETWORK = "the network failed"


class PeerConnection(asyncio.Protocol):
    """A connection to a peer, before and after the handshake.

    Attributes:
        on_open: Called with the connection once it is made.
        on_frame: Called with (kind, body) for every frame except pings.
        on_end: Called once, when no more frames will be delivered.
        on_drained: Called when a full write buffer has drained to half of its limit.
        is_full: Whether the write buffer is over its limit, so that new frames should be dropped.
        is_open: Whether frames are still sent and delivered.
        ending: Why the connection ended.
        detail: A more precise reason, for the log.
        other: The peer's address, for the log.
    """

    def __init__(self, limits: TransportLimits, registry: PeerConnections) -> None:
        self.on_open: Callable[[PeerConnection], None] = lambda connection: None
        self.on_frame: Callable[[int, bytes], None] = _ignore
        self.on_end: Callable[[], object] = lambda: None
        self.on_drained: Callable[[], None] = lambda: None
        self.is_full = False
        self.is_open = False
        self.ending = Ending.BY_US
        self.detail = ""
        self.other = "?"
        self._limits = limits
        self._registry = registry
        self._transport: asyncio.Transport = None  # type: ignore[assignment]  # until it is made
        self._reader = FrameReader(limits.hello_bytes_max)
        self._deadline: asyncio.TimerHandle | None = None
        self._is_established = False
        self._is_paused = False
        self._silent_pings = 0

    # ---------------------------------------------------------------- from the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the preamble, and start the handshake timeout."""
        self._transport = transport = cast("asyncio.Transport", transport)
        self.other = _address(transport)
        self.is_open = True
        limit = self._limits.unsent_bytes_max
        transport.set_write_buffer_limits(high=limit, low=limit // 2)
        with contextlib.suppress(OSError, AttributeError):
            transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._abort_in(self._limits.handshake_s, Ending.SILENCE, "no hello in time")
        transport.write(PREAMBLE)
        self._registry.add(self)
        self.on_open(self)

    def data_received(self, data: bytes) -> None:
        """Deliver the frames that are complete."""
        self._silent_pings = 0
        try:
            for kind, body in self._reader.feed(data):
                if not self.is_open:
                    return
                if kind != Kind.PING:
                    self.on_frame(kind, body)
        except ProtocolViolation as violation:
            self.abort(Ending.VIOLATION, str(violation))

    def eof_received(self) -> None:
        """Abort, as half-closed connections are not used."""
        self.abort(Ending.BY_PEER)

    def connection_lost(self, error: Exception | None) -> None:
        """Unregister the connection, and report why it ended."""
        if self._deadline:
            self._deadline.cancel()
        # Unregister first, so that it happens whatever `on_end` does.
        self._registry.remove(self)
        if isinstance(error, ConnectionError):
            self._end(Ending.BY_PEER, str(error))
        elif error is not None:
            self._end(Ending.NETWORK, str(error))
        else:
            self._end(Ending.BY_PEER, "")

    def pause_writing(self) -> None:
        """Mark the write buffer as full."""
        self.is_full = True

    def resume_writing(self) -> None:
        """Mark the write buffer as drained, and notify the owner."""
        self.is_full = False
        if self.is_open:
            self.on_drained()

    # ---------------------------------------------------------------- for the owner

    def send(self, kind: int, body: bytes = b"") -> None:
        """Send a frame; does nothing if the connection has ended."""
        if self.is_open:
            try:
                self._transport.write(encode(kind, body))
            except RuntimeError:
                pass  # uvloop: the connection just broke; `connection_lost` follows

    @property
    def waiting_bytes(self) -> int:
        """The number of bytes in the write buffer."""
        return self._transport.get_write_buffer_size() if self.is_open else 0

    @property
    def round_trip_s(self) -> float | None:
        """The TCP round trip time in seconds; None if unknown."""
        return round_trip_s(self._transport) if self.is_open else None

    @property
    def has_partial_frame(self) -> bool:
        """Whether a frame is arriving. No ping can pass it, so silence would end the connection."""
        return self._reader.has_partial_frame

    def establish(self) -> None:
        """Complete the handshake: allow large frames, and start to ping and detect silence."""
        assert self._deadline
        self._deadline.cancel()
        self._deadline = None
        self._is_established = True
        self.allow_large_frames()

    def allow_large_frames(self) -> None:
        """Raise the frame size limit without stopping the handshake timeout."""
        self._reader.body_bytes_max = self._limits.frame_bytes_max

    def pause_reading(self) -> None:
        """Stop reading, so that TCP slows the peer down."""
        if self.is_open and not self._is_paused and not self._transport.is_closing():
            self._is_paused = True
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading."""
        if self.is_open and self._is_paused:
            self._is_paused = False
            self._silent_pings = 0
            if not self._transport.is_closing():
                self._transport.resume_reading()

    def close(self) -> None:
        """Close after flushing the write buffer; frames that arrive meanwhile are dropped."""
        if self.is_open:
            self._transport.close()
            self._abort_in(self._limits.linger_s, Ending.BY_US, "")
            self._end(Ending.BY_US, "")

    def drain(self, seconds: float) -> None:
        """Ignore further frames, and give the peer some seconds to close before aborting.

        Closing a connection with unread data resets it, which could keep the peer from reading our
        last frames.
        """
        if self.is_open:
            self.on_frame = _ignore
            self._abort_in(seconds, Ending.BY_US, "")

    def abort(self, ending: Ending = Ending.BY_US, detail: str = "") -> None:
        """Close at once, and discard unsent data."""
        # Abort first, so that an exception in `on_end` can't leave the connection open.
        self._transport.abort()
        self._end(ending, detail)

    def check_silence(self) -> None:
        """Send a ping, or abort if the peer has been silent for too long.

        This counts intervals instead of measuring time, so a process that was paused reads its
        pending data before it declares every peer silent.
        """
        if not self._is_established or not self.is_open or self._transport.is_closing():
            return
        if not self._is_paused:
            self._silent_pings += 1
            if self._silent_pings > self._limits.silent_pings_max:
                self.abort(Ending.SILENCE)
                return
        if not self._transport.get_write_buffer_size():  # otherwise other data serves as the ping
            self._transport.write(_PING)

    def _abort_in(self, seconds: float, ending: Ending, detail: str) -> None:
        if self._deadline:
            self._deadline.cancel()
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(seconds, self.abort, ending, detail)

    def _end(self, ending: Ending, detail: str) -> None:
        if self.is_open:
            self.is_open = False
            self.ending = ending
            self.detail = detail or ending.value
            self.on_end()


class PeerConnections:
    """The registry of this member's peer connections, each until its transport is closed."""

    def __init__(self) -> None:
        self._is_closed = False
        self._all: dict[PeerConnection, None] = {}
        self._empty: asyncio.Future[None] | None = None

    def add(self, connection: PeerConnection) -> None:
        """Register a connection; it is aborted at once if the registry is closed."""
        self._all[connection] = None
        if self._is_closed:
            connection.abort()

    def remove(self, connection: PeerConnection) -> None:
        """Unregister a connection."""
        self._all.pop(connection, None)
        if self._empty and not self._all and not self._empty.done():
            self._empty.set_result(None)

    def check_silence(self) -> None:
        """Ping every connection, and abort the silent ones."""
        for connection in list(self._all):
            connection.check_silence()

    async def close(self, within_s: float) -> None:
        """Close all connections after flushing them, and wait until they are gone.

        Args:
            within_s: How long to wait. An event loop that never reports the end of an aborted
                transport must not keep the member from stopping.
        """
        self._is_closed = True
        for connection in list(self._all):
            connection.close()
        if self._all:
            self._empty = asyncio.get_running_loop().create_future()
            await asyncio.wait((self._empty,), timeout=within_s)


_PING = encode(Kind.PING)


def _ignore(kind: int, body: bytes) -> None:
    """Drop a frame."""


def _address(transport: asyncio.Transport) -> str:
    name: Any = transport.get_extra_info("peername")
    return f"{name[0]}:{name[1]}" if isinstance(name, tuple) and len(name) > 1 else "?"
