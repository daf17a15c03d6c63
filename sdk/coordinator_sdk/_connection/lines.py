"""The sockets that bypass the protocol state: those that are still opening, and the standby.

A handshake is the costliest thing that a client asks of a member. So it belongs to the client, and
not to the attempt that began it: whoever needs that member next continues on the same *line*.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from ..errors import ConnectionLost, CoordinatorError, InvalidRequest, error_from_wire
from ..protocol.auth import Reauthenticate
from ..protocol.cluster import SILENT_MEMBERS, STANDBY, Hello, HelloResult, SilentMembers
from ..protocol.codec import DECODE_ERRORS, MSGPACK
from ..protocol.frames import Failure, Result, Stream
from .calls import note_failure
from .clock import now
from .connect_timeouts import ATTEMPT_SECONDS_MAX
from .tls import handshake_limit

if TYPE_CHECKING:
    from msgspec import Struct

    from .connection import ClusterConnection
    from .endpoints import Endpoint, Rotation
    from .tls import TlsContexts
    from .websocket import WebSocket

_PROOF_ID, _HELLO_ID = 2**52, 2**52 + 1
"""No call has these ids, so an answer that arrives after the promotion is ignored."""


class Line:
    """A socket that connects in the background, and whose frames bypass the protocol state.

    Attributes:
        socket: The socket.
        failure: Why the last unsuccessful greeting failed.
        has_begun: Whether the handshake has left the queue of this process.
    """

    def __init__(
        self, connection: ClusterConnection, endpoint: Endpoint, tcp_s: float, *, is_urgent: bool
    ) -> None:
        self.socket = connection.new_socket(endpoint)
        self.failure: CoordinatorError = ConnectionLost("the member closed the connection")
        self.has_begun = False
        self._connection = connection
        self._on_message, self.socket.on_message = self.socket.on_message, self._receive
        self._answer: asyncio.Future[HelloResult | None] | None = None
        self._is_closed = False
        self._limit = handshake_limit(endpoint, is_standby=not is_urgent)
        self._urgent_limit = handshake_limit(endpoint, is_standby=False)
        contexts = connection.tls_contexts if is_urgent else connection.tls_contexts.for_standbys
        self._dialing: asyncio.Task[None] | None = asyncio.create_task(
            self._dial(contexts, tcp_s), name="coordinator-handshake"
        )
        self._dialing.add_done_callback(note_failure)

    @property
    def is_alive(self) -> bool:
        """Whether the line is open, or may still open."""
        return not (self._is_closed or self.socket.lost.done())

    async def _dial(self, contexts: TlsContexts, tcp_s: float) -> None:
        endpoint = self.socket.endpoint
        try:
            async with self._limit:
                if self._limit is not self._urgent_limit:
                    # The member cannot put attempts first that are still queued in this process.
                    await self._urgent_limit.acquire()
                    self._urgent_limit.release()
                self.has_begun = True
                try:
                    context = contexts.context(endpoint)
                except InvalidRequest:
                    # The program may have deleted its TLS files after it connected.
                    context = self._connection.tls_contexts.context(endpoint)
                name = contexts.name(endpoint)
                async with asyncio.timeout(max(tcp_s, ATTEMPT_SECONDS_MAX)):
                    await self.socket.dial(context, name, tcp_s)
                self._limit.advanced_at = now()
            if self._connection.needs_check(endpoint):
                from .cluster_check import check_cluster  # Few clients ever need it.

                protocol_state = self._connection.protocol_state
                # A member that is stopping announces the others without a greeting.
                cluster = protocol_state.cluster or protocol_state.header.cluster
                async with asyncio.timeout(ATTEMPT_SECONDS_MAX):
                    await check_cluster(self.socket, cluster)
        except BaseException:
            self._abort()
            raise

    async def opened(self) -> None:
        """Wait for the handshake, and raise its error; a cancellation leaves it running."""
        while self._dialing is not None and not self._dialing.done():
            began = now()
            await asyncio.wait([self._dialing], timeout=ATTEMPT_SECONDS_MAX)
            advanced_at = max(self._limit.advanced_at, self._urgent_limit.advanced_at)
            if self.is_alive and not self.has_begun and advanced_at < began:
                raise TimeoutError  # The member answers none of the handshakes in the queue.
        if self._dialing is None or self._dialing.cancelled():
            raise ConnectionLost("the connection was not established")
        self._dialing.result()

    async def greet(self) -> HelloResult | None:
        """Ask the member to keep the connection as a standby; None if it declines.

        A member without a leader declines. Only a cached token is presented, so that a standby
        never causes a failed login.
        """
        if self._answer is None or self._answer.done():
            self._answer = asyncio.get_running_loop().create_future()
            token = self._connection.credentials.token
            proof: list[tuple[int, Struct]] = [(_PROOF_ID, Reauthenticate(token))] if token else []
            cluster = self._connection.protocol_state.cluster
            hello = Hello(cluster=cluster, features=[STANDBY, SILENT_MEMBERS])
            self.socket.send(MSGPACK.encode_requests(0, [*proof, (_HELLO_ID, hello)]))
        answer = self._answer
        outcomes: list[asyncio.Future[Any]] = [answer, self.socket.lost]
        await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
        return answer.result() if answer.done() else None

    def _receive(self, data: memoryview | bytes) -> None:
        answer = self._answer
        try:
            for item in MSGPACK.decode_frame(data)[1]:
                if isinstance(item, Stream):
                    report = MSGPACK.decode_value(item.item, SilentMembers)
                    self._connection.on_silent(report.members)
                if answer is None or answer.done():
                    continue
                if isinstance(item, Result) and item.id == _HELLO_ID:
                    answer.set_result(Hello.decode_answer(item.result))
                elif isinstance(item, Failure) and item.id == _HELLO_ID:
                    self.failure = error_from_wire(item.code, item.message, item.details)
                    answer.set_result(None)
        except DECODE_ERRORS as error:
            raise ConnectionLost(f"the server sent invalid data: {error}") from None

    def promote(self) -> WebSocket:
        """Pass all further frames to the protocol state, and return the socket."""
        self.socket.on_message = self._on_message
        return self.socket

    def close(self) -> None:
        """Drop the connection."""
        if self._dialing is not None:
            self._dialing.cancel()
            self._dialing = None  # The traceback of its error refers back to this line.
        self._abort()

    def _abort(self) -> None:
        self._is_closed = True
        self.socket.abort(ConnectionLost("the connection is no longer needed"))


class Lines:
    """The lines of one client that are not its standby: those in use, and the spare ones."""

    def __init__(self, connection: ClusterConnection, rotation: Rotation) -> None:
        self._connection = connection
        self._rotation = rotation
        self._in_use: dict[Line, None] = {}
        self._spares: dict[Endpoint, Line] = {}

    def borrow(self, endpoint: Endpoint, tcp_s: float, *, is_urgent: bool) -> Line:
        """Return the spare line to an endpoint, or a new one; `release` or `detach` it later.

        Args:
            endpoint: The endpoint.
            tcp_s: The timeout of a new TCP connection.
            is_urgent: Whether the client has no member that serves it.
        """
        line = self._spares.pop(endpoint, None)
        if line is None or not line.is_alive:
            line = Line(self._connection, endpoint, tcp_s, is_urgent=is_urgent)
        self._in_use[line] = None
        return line

    def release(self, line: Line) -> None:
        """Keep a borrowed line as a spare, or close it; do nothing if it was detached."""
        if line not in self._in_use:
            return
        self.detach(line)
        endpoint = line.socket.endpoint
        if self._is_reusable(line) and endpoint not in self._spares:
            self._spares[endpoint] = line
        else:
            line.close()

    def detach(self, line: Line) -> None:
        """Leave a line to its borrower for good."""
        self._in_use.pop(line, None)

    def reusable_endpoint(self) -> Endpoint | None:
        """Return another member with which a handshake has begun; None if there is none."""
        endpoints = (line.socket.endpoint for line in self._all() if self._is_reusable(line))
        return next((one for one in endpoints if one != self._rotation.current()), None)

    def _is_reusable(self, line: Line) -> bool:
        # Behind a load balancer, only a new line can lead away from a faulty member.
        return line.is_alive and line.has_begun and self._rotation.is_member(line.socket.endpoint)

    def _all(self) -> list[Line]:
        return [*self._spares.values(), *self._in_use]

    def sockets(self) -> list[WebSocket]:
        """Return the sockets of all lines."""
        return [line.socket for line in self._all()]

    def close_spares(self) -> None:
        """Close the lines that nobody has borrowed."""
        while self._spares:
            self._spares.popitem()[1].close()

    def close(self) -> None:
        """Close all lines."""
        for line in self._all():
            line.close()
