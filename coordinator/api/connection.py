"""The interface through which operations answer a client, whatever its protocol.

Answers and stream items are queued and leave together at the end of the loop's turn. How
they leave differs: `coordinator.api.websocket.connection` sends frames,
`coordinator.api.http.streaming` feeds an HTTP response, `OneCall` hands a single answer to
whoever awaits it.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from msgspec import Raw, Struct

from coordinator.api.auth.caller import Caller
from coordinator.api.auth.reauthorization import expire, reauthorize
from coordinator.api.limits.settings import Limits
from coordinator.api.long_answers import encoded_in_turns
from coordinator.api.operation_times import Clocks, stop
from coordinator.api.trace import TRACE
from coordinator_sdk.errors import (
    CoordinatorError,
    Exhausted,
    Internal,
    InvalidRequest,
    UnknownOperation,
)
from coordinator_sdk.protocol.codec import MSGPACK, Codec
from coordinator_sdk.protocol.kv import WatchCancelled

if TYPE_CHECKING:
    from coordinator.api.auth.authentication import Authenticator
    from coordinator.api.limits.connection_slots import ConnectionSlot
    from coordinator.api.limits.quotas import QuotaUse
    from coordinator.api.operations.grants import NewGrants
    from coordinator.keyspace.watcher import EncodedBatch
    from coordinator.node.node import Node

logger = logging.getLogger("coordinator.api")

EXPIRY_LOOK_SECONDS = 86_400.0
"""The longest timer for the expiry of a token; later expiries are checked again and re-armed."""
FORGOTTEN_MAX = 16
"""How many requests of ended streams are kept before they are removed together."""


def internal_error(error: Exception) -> Internal:
    """Log an unexpected exception, and return the error that the client gets in its place."""
    logger.error("a request broke: %r", error, exc_info=error)
    return Internal("the member failed to serve the request; its log says more")


class OpenStream(Protocol):
    """An open stream of a connection, such as a watch."""

    def cancel(self) -> None:
        """End the stream, as the client has cancelled it or is gone."""

    def credit(self, amount: int) -> None:
        """Allow that many more items to be sent."""


class Responder:
    """Answers the requests of one client; the part of a connection that most operations need.

    Attributes:
        node: The member that serves it.
        caller: Who is at the other end.
        codec: What its items are encoded with.
        limits: What a client may ask.
        is_closed: Whether it has ended.
        floor: The client no longer asks for outcomes of changes below this request id.
        sent_ms: When the request that is served was sent, on this member's clock; 0 if not known.
        first_id: Requests with a lower id may have been sent before, on another connection.
        trace: The trace parent of its request; empty if there is none.
        clocks: Its requests whose time is measured; None if that is done elsewhere, or not at all.
    """

    __slots__ = ()

    node: Node
    caller: Caller
    codec: Codec = MSGPACK
    limits: Limits
    is_closed: bool
    floor: int = 0
    sent_ms: int = 0
    first_id: int = 0
    clocks: Clocks | None = None
    trace: str = ""

    def answer(self, id: int, revision: int, result: Struct | None) -> None:
        """Answer request ``id``."""
        raise NotImplementedError

    async def answer_long(self, id: int, revision: int, result: Struct) -> None:
        """Answer request ``id`` with a struct that has a list, however long."""
        self.answer(id, revision, result)

    def fail(self, id: int, error: Exception) -> None:
        """Refuse request ``id``, or end stream ``id``; an unexpected exception is logged."""
        raise NotImplementedError

    def unanswered(self) -> None:
        """Count a request as done that gets no answer."""
        raise NotImplementedError

    def defer(self, work: Callable[[], None]) -> bool:
        """Call ``work`` once the client has read what was sent.

        Returns:
            False if nothing hinders it now; ``work`` is forgotten then.
        """
        return False

    def spawn(self, id: int, work: Coroutine[Any, Any, None]) -> None:
        """Serve request ``id`` in a task, which is cancelled when the connection ends."""
        raise NotImplementedError

    def after_read(self, id: int, work: Callable[[], None], error: CoordinatorError | None) -> None:
        """Continue request ``id`` with ``work``, or fail it with the error of `Node.read`.

        It never raises, because the node calls it in the middle of its turn.
        """
        if error is not None:
            self.fail(id, error)
        elif self.is_closed:
            self.unanswered()
        else:
            try:
                work()
            except Exception as failure:
                self.fail(id, failure)

    async def _guard(self, id: int, work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
        except Exception as error:
            self.fail(id, error)


class Connection(Responder):
    """The base class of connections that can have open streams.

    Attributes:
        identify: Identifies the caller again by the credential last shown; None if there is none.
        tls: The TLS that it runs on; None without.
        is_full: Whether its client reads too slowly; who sends streams then waits.
        is_awaiting_token: Whether its token has expired, and its streams end soon unless the client
            sends another one.
        in_flight: Requests without an answer.
        streams: The open streams by the id of the request that opened them.
        requests: Those requests, by which it is judged whether the caller may still have them.
        opening: The ids of those whose request has no answer yet.
        watches: Where the hub delivers the events of its watches.
        quota_use: Counts its streams against the caller's quota; None where they are not counted.
        slot: Its connection slot; None where something else holds the slot.
        grants: What its client was granted just now; None if it does not follow its grants.
        gives_credit: Whether its client can say beside a stream how much more it takes.
        encodes_answers: Whether answers leave in its codec, so that a part may be encoded already.
    """

    gives_credit = True
    encodes_answers = False

    def __init__(self, node: Node, caller: Caller, codec: Codec, limits: Limits) -> None:
        self.node = node
        self.caller = caller
        self.identify: Callable[[], Caller] | None = None
        self.tls: Any = None
        self.codec = codec
        self.limits = limits
        self.is_full = False
        self.is_closed = False
        self.is_awaiting_token = False
        self.in_flight = 0
        self.streams: dict[int, OpenStream] = {}
        self.requests: dict[int, Struct] = {}
        self.opening: set[int] = set()
        self.watches = WatchSink(self)
        self.quota_use: QuotaUse | None = None
        self.slot: ConnectionSlot | None = None
        self.grants: NewGrants | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._expiry: asyncio.TimerHandle | None = None
        self._owner = ""

    # What differs from one kind of connection to the other.

    def _fail(self, id: int, error: CoordinatorError) -> None:
        """Refuse request ``id``, or end stream ``id`` with an error."""
        raise NotImplementedError

    def send(self, ids: Sequence[int], item: Struct) -> None:
        """Send an item to the streams ``ids``."""
        self.deliver(ids, 0, self.codec.encode_value(item))

    async def send_long(self, ids: Sequence[int], item: Struct) -> None:
        """Send an item that has a list, however long, to the streams ``ids``."""
        value = await encoded_in_turns(self.node, self.codec, item)
        open_ids = [id for id in ids if id in self.streams]  # Some may have ended meanwhile.
        if open_ids:
            encoded = bytes(value) if isinstance(value, Raw) else self.codec.encode_value(value)
            self.deliver(open_ids, 0, encoded)

    def deliver(self, ids: Sequence[int], revision: int, batch: bytes) -> None:
        """Send an encoded item, such as all events of one revision, to the streams ``ids``."""
        raise NotImplementedError

    def refuse(self, error: CoordinatorError) -> None:
        """End all streams with an error, as this caller may not be served at all."""
        for id in list(self.streams):
            self.fail(id, error)

    # What all have.

    def fail(self, id: int, error: Exception) -> None:
        """Refuse request ``id``, or end stream ``id``; an unexpected exception is logged."""
        self._fail(id, error if isinstance(error, CoordinatorError) else internal_error(error))

    def break_off(self, ids: Sequence[int], error: Exception) -> None:
        """End streams after an unexpected exception; they end after the loop's current turn."""
        logger.error("a stream broke: %r", error, exc_info=error)
        failure = Internal("the member failed to go on with this stream; its log says more")
        broken = tuple(ids)

        def end() -> None:
            for id in broken:
                if id in self.streams:
                    self.fail(id, failure)

        self.node.soon(end)

    def authenticate(self, authenticator: Authenticator, credential: str) -> None:
        """Identify the caller by a credential or, if it is empty, by the client's certificate.

        Raises:
            CoordinatorError: The credential is wrong, or its user has reached a limit.
        """
        identify = partial(authenticator.identify, credential, self.caller.origin, self.tls)
        caller = identify()
        for share in (self.slot, self.quota_use):
            if share is not None:
                share.check_move(caller)
        self.go_on_as(caller)
        self.identify = identify

    def reauthorize(self) -> int:
        """End the streams that the caller may not have any more; returns how much work that was."""
        return reauthorize(self)

    def go_on_as(self, caller: Caller) -> None:
        """Serve another caller from now on, or the same one with a later expiry."""
        client = self.caller.client
        self.is_awaiting_token = False
        if caller.actor:
            if self._owner not in ("", caller.actor):
                client = 0  # The id, and the outcomes under it, are another user's.
            self._owner = caller.actor
        self.caller = caller.greeted(client)
        for share in (self.slot, self.quota_use):
            if share is not None:
                share.move(caller)
        if self._expiry is not None:
            self._expiry.cancel()
            self._expiry = None
        if caller.expires_ms:
            left_s = max(0.0, caller.expires_ms / 1000 - time.time())
            self.wake_after(min(left_s, EXPIRY_LOOK_SECONDS), expire, self)

    def wake_after(self, seconds: float, work: Callable[..., Any], *arguments: Any) -> None:
        """Call a function once after a delay, for a credential that expires."""
        self._expiry = asyncio.get_running_loop().call_later(seconds, work, *arguments)

    def admit_stream(self, id: int) -> None:
        """Check that one more stream may be opened, before a change that opens it is made.

        Raises:
            Exhausted: The connection has too many, or its user, or all have.
            InvalidRequest: The id names an open stream already.
        """
        if id in self.streams:
            raise InvalidRequest(f"id: {id} names an open stream already", field="id")
        if len(self.streams) >= self.limits.streams_per_connection:
            raise Exhausted(
                f"a connection has at most {self.limits.streams_per_connection} streams",
                limit="streams_per_connection",
            )
        if self.quota_use is not None:
            self.quota_use.check(self.caller)

    def open_stream(
        self, id: int, stream: OpenStream, request: Struct, *, is_admitted: bool = False
    ) -> None:
        """Register a stream, so that the client can cancel it and give credit by ``id``.

        To be called before request ``id`` is answered.

        Args:
            id: The request that opens it.
            stream: The stream.
            request: What was asked for.
            is_admitted: Whether `admit_stream` let it pass; what it follows has happened since.

        Raises:
            Exhausted: The connection has too many.
            InvalidRequest: The id names an open stream already.
        """
        if not is_admitted:
            self.admit_stream(id)
        previous = self.streams.get(id)
        if previous is not None:
            previous.cancel()
        self.streams[id] = stream
        if self.quota_use is not None:
            self.quota_use.hold(len(self.streams))
        if len(self.requests) > 2 * len(self.streams) + FORGOTTEN_MAX:
            self.requests = {
                stream_id: self.requests[stream_id] for stream_id in self.streams if stream_id != id
            }
        self.requests[id] = request
        self.opening.add(id)

    def close_stream(self, id: int) -> OpenStream | None:
        """Unregister a stream without cancelling it; return it, or None if it is not open."""
        stream = self.streams.pop(id, None)
        if stream is not None and self.quota_use is not None:
            self.quota_use.hold(len(self.streams))
        return stream

    def unanswered(self) -> None:
        """Count a request as done that gets no answer."""
        self.in_flight -= 1

    def spawn(self, id: int, work: Coroutine[Any, Any, None]) -> None:
        """Serve request ``id`` in a task, and answer it with the error if that fails."""
        if self.is_closed:
            work.close()
            return
        task = self._run(self._guard(id, work))
        task.add_done_callback(lambda _: work.close())  # Cancelled at once, it has never begun.

    def _run(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine as a task that is cancelled when the connection ends."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def end(self) -> None:
        """Cancel all streams and tasks, as the client is gone."""
        if self.is_closed:
            return
        self.is_closed = True
        if self._expiry is not None:
            self._expiry.cancel()
        streams, self.streams = self.streams, {}
        if self.quota_use is not None:
            self.quota_use.hold(0)
        for stream in streams.values():
            stream.cancel()
        for task in list(self._tasks):
            task.cancel()


class WatchSink:
    """Receives the events of all watches of one connection from the watch hub."""

    __slots__ = ("_connection",)

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly."""
        return self._connection.is_full

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Send an item; it is encoded once for all connections with the same codec."""
        connection = self._connection
        codec = connection.codec
        try:
            connection.deliver(ids, revision, batch.encoded(codec.name, codec.encode_value))
        except Exception as error:
            connection.break_off(ids, error)
        if type(batch.item) is WatchCancelled:
            for id in ids:
                connection.close_stream(id)


class OneCall(Connection):
    """A connection that serves a single request and lets the caller await its answer."""

    def __init__(self, node: Node, caller: Caller, limits: Limits) -> None:
        super().__init__(node, caller, MSGPACK, limits)
        self.done: asyncio.Future[tuple[int, Any]] = asyncio.get_running_loop().create_future()
        self.clocks = {}
        self.trace = TRACE.get()

    def answer(self, id: int, revision: int, result: Struct | None) -> None:
        """Resolve `done` with the answer."""
        if self.clocks:
            stop(self.clocks, id)
        if not self.done.done():
            self.done.set_result((revision, result))

    def _fail(self, id: int, error: CoordinatorError) -> None:
        """Resolve `done` with the error."""
        if self.clocks:
            stop(self.clocks, id)
        if not self.done.done():
            self.done.set_exception(error)

    def deliver(self, ids: Sequence[int], revision: int, batch: bytes) -> None:
        """Ignore stream items, as nobody reads them here."""

    def open_stream(
        self, id: int, stream: OpenStream, request: Struct, *, is_admitted: bool = False
    ) -> None:
        """Refuse it.

        Raises:
            UnknownOperation: Always; streams need a connection that stays.
        """
        stream.cancel()
        raise UnknownOperation("streams need a WebSocket or a streaming route")
