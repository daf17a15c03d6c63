"""Keep a second connection ready for failover, and spread the clients over the members.

A fleet's TLS handshakes do not fit into one TTL. So a client that has run for a while opens a
*standby* to another member, which only needs a greeting to become its connection. The cluster also
reports silent members on it, so that the client need not wait for its own timeouts.

Each client ranks its endpoints at random, starts with the best, and keeps the standby at the best
one that it is not using. If that ranks above the current endpoint, the client moves there, so a
restarted member gets its clients back. docs/adr/0030 has the reasons.

A client does not move while it listens for signals or serves requests, because those are not
stored. If calls stay in flight, it tries again a minute later. Returning through a load balancer
can take a few minutes, because the balancer may choose the current member.

A move loses no call, message or place in a queue. As after any reconnection, a watch can raise
`Compacted` if the history was compacted up to a revision that is less than 10 seconds old.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any, Final, Literal, Protocol

from ..errors import ConnectionLost, CoordinatorError, error_from_wire
from ..protocol.auth import Reauthenticate
from ..protocol.cluster import SILENT_MEMBERS, STANDBY, Hello, HelloResult, SilentMembers
from ..protocol.codec import DECODE_ERRORS, MSGPACK
from ..protocol.frames import Failure, Result, Stream
from .calls import log_crash
from .connect_timeouts import ATTEMPT_SECONDS_MAX
from .tls import handshake_limit

if TYPE_CHECKING:
    from msgspec import Struct

    from .conversation import Conversation
    from .endpoints import Endpoint, Rotation
    from .identity import CredentialProvider
    from .tls import TlsContexts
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
QUIET_POLL_SECONDS, QUIET_POLLS = 0.005, 40
"""How long a move holds back new calls, while it waits for those in flight."""
_PROOF_ID, _HELLO_ID = 2**52, 2**52 + 1
"""No call has these ids, so an answer that arrives after the promotion is ignored."""
_random: random.Random = random.SystemRandom()
"""Not the shared generator: a fleet whose program seeds that would act in unison."""


class Connection(Protocol):
    """What `Standby` needs of the connection that it works for."""

    conversation: Conversation
    tls_contexts: TlsContexts
    credentials: CredentialProvider

    def new_socket(self, endpoint: Endpoint) -> WebSocket:
        """Return a socket for an attempt."""

    def move_to(self, endpoint: Endpoint) -> None:
        """Drop the connection, and connect to an endpoint."""

    def on_silent(self, members: list[int]) -> None:
        """Test the current member at once, if the cluster reports it as silent."""

    def wake(self) -> None:
        """Send the queued calls."""


class _StandbySocket:
    """A socket whose frames bypass the conversation until it is promoted.

    Attributes:
        socket: The socket.
        failure: Why the last unsuccessful greeting failed.
    """

    def __init__(self, connection: Connection, endpoint: Endpoint) -> None:
        self.socket = connection.new_socket(endpoint)
        self.failure: CoordinatorError = ConnectionLost("the member closed the connection")
        self._connection = connection
        self._on_message, self.socket.on_message = self.socket.on_message, self._receive
        self._answer: asyncio.Future[HelloResult | None] | None = None

    async def greet(self) -> HelloResult | None:
        """Ask the member to keep the connection as a standby; None if it declines.

        A member without a leader declines. Only a cached token is presented, so that a standby
        never causes a failed login.
        """
        if self._answer is None or self._answer.done():
            self._answer = asyncio.get_running_loop().create_future()
            token = self._connection.credentials.token
            proof: list[tuple[int, Struct]] = [(_PROOF_ID, Reauthenticate(token))] if token else []
            cluster = self._connection.conversation.cluster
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
        """Pass all further frames to the conversation, and return the socket."""
        self.socket.on_message = self._on_message
        return self.socket

    def close(self) -> None:
        """Drop the connection."""
        self.socket.abort(ConnectionLost("the standby is no longer needed"))


class Standby:
    """The standby connection of one client.

    Attributes:
        holds_calls: Whether new calls wait, because the client is about to move.
    """

    def __init__(self, connection: Connection, rotation: Rotation, spread: Spread) -> None:
        self.holds_calls = False
        self._connection = connection
        self._rotation = rotation
        self._spread = spread
        self._seed = str(_random.getrandbits(64))
        self._has_waited = False
        """Whether the client has run long enough for its first standby."""
        self._ready: _StandbySocket | None = None
        self._opening: set[_StandbySocket] = set()
        self._task: asyncio.Task[None] | None = None
        rotation.choose(self._ranking()[0])

    @property
    def endpoint(self) -> Endpoint | None:
        """Where the standby leads; None without one."""
        ready = self._ready
        return None if ready is None or ready.socket.lost.done() else ready.socket.endpoint

    async def has_leader(self) -> bool:
        """Return whether there is a standby, and its member has a leader."""
        return self._ready is not None and await self._ready.greet() is not None

    def promote(self, endpoint: Endpoint) -> WebSocket | None:
        """Hand the standby to a connection attempt, if it leads to that endpoint."""
        if self._ready is None or endpoint != self.endpoint:
            return None
        ready, self._ready = self._ready, None
        return ready.promote()

    def resume(self, greeting: HelloResult) -> None:
        """Start maintaining the standby, because the client has connected."""
        self.pause()
        self._task = asyncio.create_task(self._maintain(greeting), name="coordinator-standby")
        self._task.add_done_callback(log_crash)

    def pause(self) -> None:
        """Stop opening standbys; the present one stays, for the failover."""
        if self._task is not None:
            self._task.cancel()
            self._task = None

    def sockets(self) -> list[WebSocket]:
        """Return the open sockets."""
        return [one.socket for one in (self._ready, *self._opening) if one is not None]

    def close(self) -> None:
        """Close the standby, if there is one."""
        if self._ready is not None:
            self._ready.close()
            self._ready = None

    async def _maintain(self, greeting: HelloResult) -> None:
        rotation = self._rotation
        current = self._rotation.current()
        misses = 0
        # The greeting's first URL is the current member's own.
        learned = set(rotation.all) - set(rotation.given)
        own = {current, *(one for one in learned if one.url in greeting.endpoints[:1])}
        while True:
            await asyncio.sleep(
                _random.uniform(*NEXT_SECONDS if self._has_waited else FIRST_SECONDS)
            )
            self._has_waited = True
            # Each pass asks again: members get upgraded, and a load balancer may choose another.
            ranking = self._ranking()
            unsuitable = set(own)
            for endpoint in [one for one in ranking if one not in own]:
                if await self._open(endpoint, unsuitable):
                    if endpoint in self._homes() and endpoint in ranking[: ranking.index(current)]:
                        await self._move_when_quiet(endpoint)
                    break
            wanted = [endpoint for endpoint in ranking if endpoint not in unsuitable]
            misses = 0 if wanted[:1] == [self.endpoint] else misses + 1
            pause = min(CHECK_SECONDS, misses * RETRY_STEP_SECONDS) if misses else CHECK_SECONDS
            if self._ready is None:
                await asyncio.sleep(pause if wanted else CHECK_SECONDS)
            else:
                await asyncio.wait([self._ready.socket.lost], timeout=pause)

    def _homes(self) -> list[Endpoint]:
        """Return the endpoints to which the client may move while its connection works."""
        return {"given": self._rotation.given, "all": self._rotation.all, "none": []}[self._spread]

    def _ranking(self) -> list[Endpoint]:
        """Return all endpoints, the best first; the order does not depend on the current one."""
        first = _shuffled(self._homes(), self._seed) or self._rotation.given
        others = [endpoint for endpoint in self._rotation.all if endpoint not in first]
        return first + _shuffled(others, self._seed)

    async def _open(self, endpoint: Endpoint, unsuitable: set[Endpoint]) -> bool:
        """Open the standby at an endpoint, or confirm it there; return whether that worked.

        Args:
            endpoint: The endpoint.
            unsuitable: Gets the endpoint if its member is the current one, or has no standbys.
        """
        if self._ready is not None and endpoint == self.endpoint:
            return await self._confirm(self._ready)
        try:
            await self.open_at(endpoint, is_urgent=False)
        except (OSError, ValueError, CoordinatorError):
            return False  # The client works without a standby, and reports real attempts' errors.
        if endpoint != self.endpoint:
            unsuitable.add(endpoint)
        return endpoint == self.endpoint

    async def open_at(self, endpoint: Endpoint, *, is_urgent: bool) -> bool:
        """Connect to an endpoint; return whether that reached a member other than the current one.

        If so, the connection becomes the standby, provided that the member supports standbys.

        Raises:
            CoordinatorError: The member declined; `NoLeader` if it has no leader.
            OSError: The endpoint did not answer.
        """
        new = _StandbySocket(self._connection, endpoint)
        self._opening.add(new)
        tls_contexts = self._connection.tls_contexts
        limit = handshake_limit(endpoint, is_standby=not is_urgent)
        try:
            async with asyncio.timeout(ATTEMPT_SECONDS_MAX) as timeout, limit:
                # Otherwise, a handshake that has waited long would be abandoned halfway.
                timeout.reschedule(asyncio.get_running_loop().time() + ATTEMPT_SECONDS_MAX)
                await new.socket.dial(
                    tls_contexts.context(endpoint), tls_contexts.name(endpoint), TCP_SECONDS
                )
                result = await new.greet()
            if result is None:
                raise new.failure
            is_other = result.member != self._connection.conversation.header.member
            if is_other and STANDBY in result.features:
                self.close()
                self._ready = new
            return is_other
        finally:
            self._opening.discard(new)
            if self._ready is not new:
                new.close()

    async def _confirm(self, ready: _StandbySocket) -> bool:
        """Renew the standby's credential; close it if its member is silent or declines."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(ATTEMPT_SECONDS_MAX):
                if await ready.greet() is not None:
                    return True
        if self._ready is ready:  # The leader search may have replaced it.
            self.close()
        return False

    async def _move_when_quiet(self, endpoint: Endpoint) -> None:
        conversation = self._connection.conversation
        self.holds_calls = True
        try:
            for _ in range(QUIET_POLLS):
                if endpoint != self.endpoint or not conversation.may_move():
                    return
                if not conversation.awaits_answers():
                    self._connection.move_to(endpoint)
                    return
                await asyncio.sleep(QUIET_POLL_SECONDS)
        finally:
            self.holds_calls = False
            self._connection.wake()


def _shuffled(endpoints: list[Endpoint], seed: str) -> list[Endpoint]:
    """Return endpoints in a random order that does not change when others are added or removed."""
    return sorted(endpoints, key=lambda endpoint: random.Random(seed + endpoint.url).random())
