"""Accept connections from other members: check the hello, then pass them on by purpose."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from coordinator.net.peers.connection import Ending, PeerConnection, PeerConnections
from coordinator.net.peers.frames import Kind
from coordinator.net.peers.hello import answer, decode_hello, encode_hello, refusal_of_caller
from coordinator.net.peers.interfaces import PeerHandler, PeerHello, Purpose
from coordinator.net.peers.log_throttle import LogThrottle

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from coordinator.net.peers.limits import TransportLimits

    Take = Callable[[PeerConnection, PeerHello], None]


class Acceptor:
    """Performs the handshake on incoming connections.

    Args:
        handler: Provides our hello, and decides which peers are admitted.
        limits: The transport's limits.
        connections: The registry of all connections.
        takers: For each purpose, the function that takes over an admitted connection.
    """

    def __init__(
        self,
        handler: PeerHandler,
        limits: TransportLimits,
        connections: PeerConnections,
        takers: Mapping[int, Take],
    ) -> None:
        self._handler = handler
        self._limits = limits
        self._connections = connections
        self._warnings = LogThrottle(limits.log_interval_s)
        self._takers = takers
        self._handshaking: dict[PeerConnection, None] = {}
        self.is_closed = False

    def protocol(self) -> PeerConnection:
        """Make the protocol object for a new connection."""
        connection = PeerConnection(self._limits, self._connections)
        connection.on_open = self._begin
        return connection

    def _begin(self, connection: PeerConnection) -> None:
        if self.is_closed or len(self._handshaking) >= self._limits.handshakes_max:
            connection.abort(detail="too many pending handshakes")
            return
        self._handshaking[connection] = None
        connection.on_frame = lambda kind, body: self._greet(connection, kind, body)
        connection.on_end = lambda: self._lost(connection)

    def _lost(self, connection: PeerConnection) -> None:
        self._handshaking.pop(connection, None)
        if connection.ending in (Ending.VIOLATION, Ending.SILENCE):
            self.warn(f"a connection from {connection.other} was closed: {connection.detail}")

    def _greet(self, connection: PeerConnection, kind: int, body: bytes) -> None:
        hello = decode_hello(kind, body)
        own = self._handler.hello()
        refusal = refusal_of_caller(hello, self._handler)
        connection.send(Kind.HELLO, encode_hello(answer(own, hello, refusal)))
        connection.on_end = lambda: self._handshaking.pop(connection, None)
        if refusal:
            if own.cluster:  # Until it has joined, a member refuses everybody.
                self.warn(f"refused member {hello.member:x} at {connection.other}: {refusal}")
            connection.drain(self._limits.handshake_s)
        elif hello.purpose == Purpose.INQUIRY:
            connection.send(Kind.DESCRIPTION, self._handler.describe())
            connection.drain(self._limits.handshake_s)
        else:
            self._handshaking.pop(connection, None)
            connection.establish()
            self._takers[hello.purpose](connection, hello)

    def warn(self, text: str) -> None:
        """Log a warning about an unwanted connection, subject to throttling."""
        self._warnings.warn(text, asyncio.get_running_loop().time())
