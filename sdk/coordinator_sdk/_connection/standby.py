"""Keep a second connection ready for failover, and spread the clients over the members.

A fleet's TLS handshakes do not fit into one TTL. So a client that has run for a while opens a
*standby* to another member, which only needs a greeting to become its connection.

Each client ranks its endpoints at random, and keeps the standby at the best one that it is not
using. If that ranks above the current endpoint, the client moves there. This one rule spreads a
fleet after its start and after a member's restart. docs/adr/0030 has the reasons.
"""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING, Final, Literal, Protocol

from ..errors import ConnectionLost, CoordinatorError
from ..protocol.auth import Reauthenticate
from ..protocol.cluster import STANDBY, Hello, HelloResult
from ..protocol.codec import DECODE_ERRORS, MSGPACK
from ..protocol.frames import Failure, Result
from .connect_timeouts import ATTEMPT_SECONDS_MAX

if TYPE_CHECKING:
    from collections.abc import Callable

    from msgspec import Struct

    from .conversation import Conversation
    from .endpoints import Endpoint, Rotation
    from .identity import Prover
    from .tls import Trust
    from .websocket import WebSocket

Spread = Literal["given", "all", "none"]

FIRST_SECONDS: Final = (10.0, 25.0)
"""When a new client opens its first standby; a short-lived program never does."""
NEXT_SECONDS: Final = (3.0, 10.0)
"""When it opens a later one, so that a fleet's handshakes are spread out."""
RETRY_STEP_SECONDS: Final = 5.0
"""What each failure to reach the best endpoint adds to the pause before the next try."""
TCP_SECONDS: Final = 5.0
CHECK_SECONDS: Final = 60.0
"""The longest pause before the client confirms its standby, or looks for a better one."""
QUIET_POLL_SECONDS, QUIET_POLLS = 0.05, 40
"""How long a move waits for a moment without calls in flight."""
_PROOF_ID, _HELLO_ID = 1, 2


class Connection(Protocol):
    """What `Standby` needs of the connection that it works for."""

    conversation: Conversation
    trust: Trust
    prover: Prover

    def new_socket(self, endpoint: Endpoint) -> WebSocket:
        """Return a socket for an attempt."""

    def move_to(self, endpoint: Endpoint) -> None:
        """Drop the connection, and connect to an endpoint."""


class Standby:
    """The standby connection of one client.

    Attributes:
        socket: The standby; None while there is none.
    """

    def __init__(self, connection: Connection, rotation: Rotation, spread: Spread) -> None:
        self.socket: WebSocket | None = None
        self._connection = connection
        self._rotation = rotation
        self._spread = spread
        self._seed = str(random.getrandbits(64))
        self._has_waited = False
        """Whether the client has run long enough for its first standby."""
        self._receive: Callable[[memoryview | bytes], None] | None = None
        """The socket's handler of frames, once it is promoted."""
        self._opening: WebSocket | None = None
        """The socket whose greeting as a standby is not answered yet."""
        self._task: asyncio.Task[None] | None = None

    @property
    def endpoint(self) -> Endpoint | None:
        """Where the standby leads; None without one."""
        return None if self.socket is None or self.socket.lost.done() else self.socket.endpoint

    def promote(self, endpoint: Endpoint) -> WebSocket | None:
        """Hand the standby to a connection attempt, if it leads to that endpoint."""
        if endpoint != self.endpoint:
            return None
        socket, self.socket = self.socket, None
        assert socket is not None
        assert self._receive is not None
        socket.on_message = self._receive
        return socket

    def resume(self, greeting: HelloResult) -> None:
        """Start looking after the standby, because the client has connected."""
        self.pause()
        self._task = asyncio.create_task(self._maintain(greeting), name="coordinator-standby")

    def pause(self) -> None:
        """Stop opening standbys; the present one stays, for the failover."""
        if self._task is not None:
            self._task.cancel()
            self._task = None
        if self._opening is not None:  # An answer that is on its way would confuse an attempt.
            self._discard(self._opening)

    def sockets(self) -> list[WebSocket]:
        """Return the open sockets."""
        return [socket for socket in (self.socket, self._opening) if socket is not None]

    def close(self) -> None:
        """Close the standby, if there is one."""
        if self.socket is not None:
            self._discard(self.socket)

    async def _maintain(self, greeting: HelloResult) -> None:
        rotation, current, misses = self._rotation, self._rotation.current(), 0
        # The greeting's first URL is the current member's own.
        learned = set(rotation.all) - set(rotation.given)
        unsuitable = {current, *(one for one in learned if one.url in greeting.endpoints[:1])}
        while True:
            delay = NEXT_SECONDS if self._has_waited else FIRST_SECONDS
            await asyncio.sleep(random.uniform(*delay))
            self._has_waited = True
            ranking = self._ranking()
            wanted = [endpoint for endpoint in ranking if endpoint not in unsuitable]
            for endpoint in wanted:
                if await self._open(endpoint, greeting.member, unsuitable):
                    if endpoint in self._homes() and endpoint in ranking[: ranking.index(current)]:
                        await self._move_when_quiet(endpoint)
                    break
            misses = 0 if wanted[:1] == [self.endpoint] else misses + 1
            pause = min(CHECK_SECONDS, misses * RETRY_STEP_SECONDS) if misses else CHECK_SECONDS
            if self.socket is None:
                await asyncio.sleep(pause if wanted else CHECK_SECONDS)
            else:
                await asyncio.wait([self.socket.lost], timeout=pause)

    def _homes(self) -> list[Endpoint]:
        """Return the endpoints to which the client may move while its connection works."""
        return {"given": self._rotation.given, "all": self._rotation.all, "none": []}[self._spread]

    def _ranking(self) -> list[Endpoint]:
        """Return all endpoints, the best first; the order does not depend on the current one."""
        homes = self._homes()
        others = [endpoint for endpoint in self._rotation.all if endpoint not in homes]
        return sorted(homes, key=lambda one: random.Random(self._seed + one.url).random()) + others

    async def _open(self, endpoint: Endpoint, member: int, unsuitable: set[Endpoint]) -> bool:
        """Open the standby at an endpoint, or confirm it there; return whether that worked.

        Args:
            endpoint: The endpoint.
            member: The id of the current member.
            unsuitable: Gets the endpoint if it leads to that member, or to one without standbys.
        """
        connection, present = self._connection, self.socket if endpoint == self.endpoint else None
        socket = self._opening = present or connection.new_socket(endpoint)
        receive = self._receive if present else socket.on_message
        try:
            async with asyncio.timeout(ATTEMPT_SECONDS_MAX):
                if present is None:
                    trust = connection.trust
                    await socket.dial(trust.context(endpoint), trust.name(endpoint), TCP_SECONDS)
                result = await self._greet(socket)
            if result.member == member or STANDBY not in result.features:
                unsuitable.add(endpoint)
            else:
                if present is None:
                    self.close()
                self.socket, self._receive = socket, receive
                return True
        except (OSError, CoordinatorError, *DECODE_ERRORS):
            pass  # The client works without a standby, and reports the errors of real attempts.
        except asyncio.CancelledError:
            self._discard(socket)
            raise
        finally:
            self._opening = None
        self._discard(socket)
        return False

    def _discard(self, socket: WebSocket) -> None:
        socket.abort(ConnectionLost("the standby is no longer needed"))
        if socket is self.socket:
            self.socket = None

    async def _greet(self, socket: WebSocket) -> HelloResult:
        """Ask a member to keep a connection as a standby; only one with a leader agrees.

        Only a cached token is presented, so that a standby never causes a failed login.
        """
        answer: asyncio.Future[Result | Failure] = asyncio.get_running_loop().create_future()

        def receive(data: memoryview | bytes) -> None:
            try:
                _, items = MSGPACK.decode_frame(bytes(data))
            except DECODE_ERRORS as error:
                raise ConnectionLost(f"the server sent invalid data: {error}") from None
            for item in items:
                if (
                    isinstance(item, Result | Failure)
                    and item.id == _HELLO_ID
                    and not answer.done()
                ):
                    answer.set_result(item)

        socket.on_message = receive
        token = self._connection.prover.token
        proof: list[tuple[int, Struct]] = [(_PROOF_ID, Reauthenticate(token))] if token else []
        hello = Hello(cluster=self._connection.conversation.cluster, features=[STANDBY])
        socket.send(MSGPACK.encode_requests(0, [*proof, (_HELLO_ID, hello)]))
        await asyncio.wait([answer, socket.lost], return_when=asyncio.FIRST_COMPLETED)
        if not answer.done() or isinstance(item := answer.result(), Failure):
            raise ConnectionLost("the member did not accept a standby")
        result: HelloResult = hello.decode_answer(item.result)
        return result

    async def _move_when_quiet(self, endpoint: Endpoint) -> None:
        for _ in range(QUIET_POLLS):
            if endpoint != self.endpoint:
                return
            if self._connection.conversation.may_move():
                self._connection.move_to(endpoint)
                return
            await asyncio.sleep(QUIET_POLL_SECONDS)
