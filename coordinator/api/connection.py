"""The interface through which operations answer a client, whatever its protocol.

Answers and stream items are queued, and sent together at the end of the event loop's turn.
Subclasses do the sending: `coordinator.server.websocket.connection` writes frames,
`coordinator.api.http.streaming` feeds an HTTP response, and `OneCall` resolves a future.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Protocol

from msgspec import Struct

from coordinator.api.admission.settings import Limits
from coordinator.api.admission.stream_memory import stream_bytes
from coordinator.api.answer_cache import EncodedLists
from coordinator.api.error_wording import for_client
from coordinator.api.field_rules import invalid
from coordinator.api.login.authorization import authorize
from coordinator.api.login.caller import Caller
from coordinator.api.login.credentials.proof import UntrustedSignature
from coordinator.api.long_answers import encoded_in_turns
from coordinator.api.opening_stream import OpeningStream
from coordinator.api.operation_times import Clocks, record
from coordinator.api.trace import TRACE
from coordinator.api.tracebacks import drop_tracebacks
from coordinator.node.containment import Subject
from coordinator_sdk.errors import (
    CoordinatorError,
    Exhausted,
    Internal,
    NotFound,
    PermissionDenied,
    Unauthenticated,
    UnknownOperation,
)
from coordinator_sdk.protocol.auth import INVALID_TOKEN, PERMISSION_DENIED, USER_EMPTY
from coordinator_sdk.protocol.codec import MSGPACK, ServerCodec
from coordinator_sdk.protocol.kv import WatchCancelled

if TYPE_CHECKING:
    from coordinator.api.admission.connection_slots import ConnectionSlot
    from coordinator.api.admission.quotas import QuotaUse
    from coordinator.api.answer_cache import AnswerCache, AnswerStore
    from coordinator.api.grants import NewGrants
    from coordinator.api.login.authentication import Authenticator
    from coordinator.node.node import Node
    from coordinator.state.keyspace.watcher import EncodedBatch

logger = logging.getLogger("coordinator.api")

EXPIRY_TIMER_MAX_SECONDS = 86_400.0
"""The longest timer for the expiry of a token; later expiries are checked again and re-armed."""
EXPIRY_GRACE_SECONDS: Final = 3.0
"""How long streams stay open after their token has expired, so that the client can send a new
one."""


def internal_error(error: Exception) -> Internal:
    """Log an unexpected exception, and return the error that the client gets in its place."""
    logger.error("a request failed unexpectedly: %r", error, exc_info=error)
    return Internal("the member failed to serve the request; see its log for details")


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
        caller: The identity of the client.
        codec: The encoding of its stream items.
        limits: The limits for clients.
        is_closed: Whether the connection has ended.
        floor: The client no longer asks for outcomes of changes below this request id.
        sent_ms: When the current request was sent, on this member's clock; 0 if unknown.
        first_id: Requests with a lower id may have been sent before, on another connection.
        trace: The trace parent of its request; empty if there is none.
        clocks: The start times of its pending requests; None if they are not timed here.
        encodes_answers: Whether answers are sent in its codec, so that they may contain pre-encoded
            parts.
    """

    __slots__ = ()

    node: Node
    caller: Caller
    codec: ServerCodec = MSGPACK
    limits: Limits
    is_closed: bool
    floor: int = 0
    sent_ms: int = 0
    first_id: int = 0
    clocks: Clocks | None = None
    trace: str = ""
    encodes_answers = False

    def answer(self, id: int, revision: int, result: Struct | None) -> None:
        """Answer request ``id``."""
        raise NotImplementedError

    async def answer_long(self, id: int, revision: int, result: Struct) -> None:
        """Answer request ``id`` with a struct whose list may be too long to encode in one turn."""
        self.answer(id, revision, result)

    def fail(self, id: int, error: Exception) -> None:
        """Refuse request ``id``, or end stream ``id``; an unexpected exception is logged."""
        raise NotImplementedError

    def end_request(self, id: int) -> None:
        """Free all that belongs to request ``id``; call it for a request that gets no answer."""
        raise NotImplementedError

    def answer_store(self, cache: AnswerCache) -> AnswerStore | None:
        """Return how its answers are kept in the member's cache; None if they are not."""
        return EncodedLists(cache, self.codec) if self.encodes_answers else None

    def defer(self, work: Callable[[], None]) -> bool:
        """Call ``work`` once the client has read what was sent.

        Returns:
            False if the client is not behind; ``work`` is then neither called nor kept.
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
            self.end_request(id)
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

    A client controls the flow of a stream with credit: the number of items that may still be sent.

    Attributes:
        identify: Identifies the caller again by its latest credential; None until `authenticate`
            succeeds.
        tls: Its `ssl.SSLObject`; None without TLS.
        is_full: Whether the client reads too slowly; its streams are paused meanwhile.
        receipts: How often data has arrived from the client; always 0 unless it is a WebSocket.
        is_awaiting_token: Whether its token has expired, and its streams end soon unless the client
            sends another one.
        in_flight: The number of unanswered requests that count towards the connection's limit. Only
            the connection changes it; others call `suspend_request` and its kin.
        opening: The unanswered requests that hold something: a stream, or the bytes of a large
            change. The failure of a stream answers its request only while the id is in here. Only
            the connection changes it.
        streams: The open streams by the id of the request that opened them.
        opening_streams: Stand-ins for the streams whose requests are not answered yet.
        requests: The requests that opened the streams, kept to re-authorize them.
        watches: The sink to which the hub delivers the events of its watches.
        quota_use: Counts its streams against the caller's quota; None where they are not counted.
        slot: Its connection slot; None where something else holds the slot.
        grants: The client's recent grants; None if the client does not follow its grants.
        gives_credit: Whether the client can send credit for an open stream.
        has_basic_header: Whether its handshake had a password, which is taken for a proxy's.
        keeps_client_id: Whether its changes carry the client id even after a switch to another
            user. They are then refused until the client greets again, so no retry goes unnoticed.
        renewed_ms: When it last asked for a renewal, on the replica's clock; 0 if it never has.
        after_renewal: The work that waits for its pending periodic renewal; None without one.
    """

    gives_credit = True
    has_basic_header = False

    def __init__(self, node: Node, caller: Caller, codec: ServerCodec, limits: Limits) -> None:
        self.node = node
        self.caller = caller
        self.identify: Callable[[], Caller] | None = None
        self.tls: Any = None
        self.codec = codec
        self.limits = limits
        self.is_full = False
        self.receipts = 0
        self.is_closed = False
        self.is_awaiting_token = False
        self.in_flight = 0
        self.streams: dict[int, OpenStream] = {}
        self.opening_streams: dict[int, OpeningStream] = {}
        self.requests: dict[int, Struct] = {}
        self.opening: set[int] = set()
        self.watches = WatchSink(self)
        self.quota_use: QuotaUse | None = None
        self.slot: ConnectionSlot | None = None
        self.grants: NewGrants | None = None
        self.keeps_client_id = False
        self.renewed_ms = 0
        self.after_renewal: list[Callable[[], None]] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._expiry: asyncio.TimerHandle | None = None
        self._owner = ""  # The last user who was logged in on it.

    # Implemented by each kind of connection.

    def _fail(self, id: int, error: CoordinatorError) -> None:
        """Refuse request ``id``, or end stream ``id`` with an error."""
        raise NotImplementedError

    def send(self, ids: Sequence[int], item: Struct) -> None:
        """Send an item to the streams ``ids``."""
        self.deliver(ids, 0, self.codec.encode_value(item))

    async def send_long(self, ids: Sequence[int], item: Struct) -> None:
        """Send an item whose list may be too long to encode in one turn to the streams ``ids``."""
        value = await encoded_in_turns(self.node, self.codec, item)
        open_ids = [id for id in ids if id in self.streams]  # Some may have ended meanwhile.
        if open_ids:
            self.deliver(open_ids, 0, self.codec.encode_value(value))

    def deliver(self, ids: Sequence[int], revision: int, batch: bytes) -> None:
        """Send an encoded item, such as all events of one revision, to the streams ``ids``."""
        raise NotImplementedError

    def room_for(self, size: int, streams: int) -> int:
        """Return to how many of these streams an item of ``size`` bytes may be sent now.

        Streams that can catch up later ask this, so that a burst does not exceed a limit on output.
        """
        return streams

    def refuse(self, error: CoordinatorError) -> None:
        """End all streams with an error, as this caller may not be served at all."""
        for id in list(self.streams):
            self.fail(id, error)

    def keep_will(self, frame: bytes) -> None:
        """Keep changes, in place of any earlier ones, to apply when the client's process ends."""
        raise invalid("operation", "a will needs a WebSocket")

    # Shared by all kinds of connection.

    def end_request(self, id: int) -> None:
        """Free all that belongs to request ``id``, whether it is answered, refused or neither."""
        self.in_flight -= 1
        if self.clocks and id in self.clocks:
            record(*self.clocks.pop(id))
        if id in self.opening:
            self.opening.remove(id)
            self._release_bytes(id)
            if (opening := self.opening_streams.pop(id, None)) is not None:
                for work in opening.waiting:
                    self.node.soon(work)

    def _release_bytes(self, id: int) -> None:
        """Release the bytes that are counted for a large change, on connections that count them."""

    def suspend_request(self, id: int) -> None:
        """Stop counting and timing a request while it waits for something else, such as a client.

        Call `resume_request` before answering it.
        """
        if self.clocks:
            self.clocks.pop(id, None)
        self.in_flight -= 1

    def resume_request(self) -> None:
        """Count a suspended request again, because it is about to be answered."""
        self.in_flight += 1

    def fail_answered(self, id: int, error: CoordinatorError) -> None:
        """Report that the stream of a request that was already answered could not be opened."""
        self.in_flight += 1  # Without an open stream, `fail` counts as the request's answer.
        self.fail(id, error)

    def fail(self, id: int, error: Exception) -> None:
        """Refuse request ``id``, or end stream ``id``; an unexpected exception is logged."""
        failure = error if isinstance(error, CoordinatorError) else internal_error(error)
        if self.has_basic_header and failure.message == USER_EMPTY:
            advice = "Basic authentication is ignored, so log in or send a token"
            failure = Unauthenticated(f"{USER_EMPTY}; {advice}")
        self.node.traffic.count_failure(failure)
        self._fail(id, for_client(failure))
        drop_tracebacks(error)

    def fail_streams(self, ids: Sequence[int], error: Exception) -> None:
        """End streams after an unexpected exception; they end after the loop's current turn."""
        request = self.requests.get(ids[0]) if ids else None
        subject = Subject.of_request(self.node.machine.domain_of.get(type(request), ""), request)
        self.node.containment.report("Serving a stream", error, subject)
        failure = Internal("the member failed to continue this stream; see its log for details")
        broken = tuple(ids)

        def end() -> None:
            for id in broken:
                if id in self.streams:
                    self.fail(id, failure)

        self.node.soon(end)

    def authenticate(
        self, authenticator: Authenticator, credential: str, *, uses_certificate: bool = True
    ) -> None:
        """Identify the caller by a credential or, if it is empty, by the client's certificate.

        Raises:
            CoordinatorError: The credential is wrong, or its user has reached a limit.
        """
        tls = self.tls if uses_certificate else None
        identify = partial(authenticator.identify, credential, self.caller.origin, tls)
        caller = identify()
        for counter in (self.slot, self.quota_use):
            if counter is not None:
                counter.check_move(caller)
        self.set_caller(caller)
        self.identify = identify

    def set_caller(self, caller: Caller) -> None:
        """Switch to another caller, or to the same one with a later expiry."""
        client = self.caller.client
        self.is_awaiting_token = False
        if caller.actor:
            if self._owner not in ("", caller.actor) and not self.keeps_client_id:
                client = 0  # The state machine would refuse the id of another user.
            self._owner = caller.actor
        self.caller = caller.greeted(client)
        for counter in (self.slot, self.quota_use):
            if counter is not None:
                counter.move(caller)
        if self._expiry is not None:
            self._expiry.cancel()
            self._expiry = None
        if caller.expires_ms:
            left_s = max(0.0, caller.expires_ms / 1000 - time.time())
            self._set_expiry_timer(min(left_s, EXPIRY_TIMER_MAX_SECONDS), self.expire_token)

    def _set_expiry_timer(self, seconds: float, work: Callable[[], None]) -> None:
        self._expiry = asyncio.get_running_loop().call_later(seconds, work)

    def reauthorize(self) -> Iterator[None]:
        """Identify the user again, and end the streams that it may not have; yield after each."""
        if self.is_closed:
            return
        reason = None
        if self.identify is not None:
            try:
                self.set_caller(self.identify())
            except CoordinatorError as error:
                is_enabled = self.node.machine.auth.enabled
                if is_enabled and self.is_awaiting_token:
                    return
                self.set_caller(Caller(origin=self.caller.origin))
                if not is_enabled:
                    self.refuse(error)
                    return
                if isinstance(error.__cause__, UntrustedSignature):
                    # As after an expiry, a client that can get a new token resumes its streams.
                    reason = Unauthenticated(INVALID_TOKEN)
        for id in list(self.streams):
            if self.is_awaiting_token:  # The token has expired meanwhile; its grace period applies.
                return
            self._end_if_unauthorized(id, reason)
            yield

    def expire_token(self) -> None:
        """Log the caller out unless its token was renewed; the streams end after a grace period."""
        try:
            # The token may have been extended meanwhile, or the timer may have fired early.
            caller = self.identify() if self.identify is not None else Caller()
        except CoordinatorError:
            caller = Caller()
        caller = replace(caller, origin=self.caller.origin)
        self.set_caller(caller)
        if not caller.actor and self.streams:
            self.is_awaiting_token = True
            self._set_expiry_timer(EXPIRY_GRACE_SECONDS, self._end_expired_streams)

    def _end_expired_streams(self) -> None:
        self.is_awaiting_token = False
        self.end_unauthorized_streams(Unauthenticated(INVALID_TOKEN, reason="expired"))

    def end_unauthorized_streams(self, reason: CoordinatorError | None = None) -> None:
        """End the streams for which the caller has no permission any more.

        Also call this after a login or logout on the connection.

        Args:
            reason: The error that ends the streams; `PermissionDenied` by default.
        """
        for id in list(self.streams):
            self._end_if_unauthorized(id, reason)

    def _end_if_unauthorized(self, id: int, reason: CoordinatorError | None = None) -> None:
        request = self.requests.get(id)
        if request is None or id not in self.streams:
            return
        try:
            authorize(self.node, self.caller, request)
        except (PermissionDenied, NotFound) as refusal:  # A rule may hide its object.
            self.fail(id, reason or refusal)
        except CoordinatorError:
            self.fail(id, reason or PermissionDenied(PERMISSION_DENIED))

    def expect_stream(self, id: int) -> None:
        """Keep credit and cancellations for the stream of request ``id``, which has just come."""
        if id not in self.opening_streams:
            self.opening_streams[id] = OpeningStream()
            self.opening.add(id)

    def credit_stream(self, id: int, amount: int) -> None:
        """Allow that many more items of a stream, which may still be opening."""
        stream = self.streams.get(id) or self.opening_streams.get(id)
        if stream is not None:
            stream.credit(amount)

    def stop_stream(self, id: int) -> None:
        """End a stream for the client, or keep it from opening; its request is still answered."""
        stream = self.close_stream(id) or self.opening_streams.get(id)
        if stream is not None:
            stream.cancel()
        elif self.grants is not None:
            self.grants.cancel(id)

    def is_cancelled(self, id: int) -> bool:
        """Return whether the client has cancelled the stream of the unanswered request ``id``."""
        opening = self.opening_streams.get(id)
        return opening is not None and opening.is_cancelled

    def after_opening(self, streams: Iterable[int], id: int, work: Callable[[], None]) -> bool:
        """Continue request ``id`` with ``work`` later, if one of ``streams`` is still opening.

        Returns:
            False if none is; ``work`` is then neither called nor kept.
        """
        for stream in streams:
            if (opening := self.opening_streams.get(stream)) is not None:
                opening.waiting += (partial(self.after_read, id, work, None),)
                return True
        return False

    def admit_stream(self, id: int) -> None:
        """Check that one more stream may be opened, before a change that opens it is made.

        Raises:
            Exhausted: The stream limit of the connection, the user or the member is reached.
            InvalidRequest: The id names an open stream already.
        """
        if id in self.streams:
            raise invalid("id", f"{id} is already the id of an open stream")
        if len(self.streams) >= self.limits.streams_per_connection:
            raise Exhausted(
                f"a connection can have at most {self.limits.streams_per_connection} streams",
                limit="streams_per_connection",
            )
        if self.quota_use is not None:
            self.quota_use.check(self.caller)

    def open_stream(
        self, id: int, stream: OpenStream, request: Struct, *, is_admitted: bool = False
    ) -> None:
        """Register a stream, so that the client can cancel it and give credit by ``id``.

        Call this before answering request ``id``.

        Args:
            id: The id of the request that opens it.
            stream: The stream.
            request: The request, kept to re-authorize the stream.
            is_admitted: Whether `admit_stream` was already called, before the change that opens the
                stream.

        Raises:
            Exhausted: A stream limit is reached.
            InvalidRequest: The id names an open stream already.
        """
        if not is_admitted:
            self.admit_stream(id)
            if self.quota_use is not None and self.quota_use.is_visitor:
                self.quota_use.charge(id, stream_bytes(request))
        previous = self.streams.get(id)
        if previous is not None:
            previous.cancel()
        self.streams[id] = stream
        if self.quota_use is not None:
            self.quota_use.hold(len(self.streams))
        self.requests[id] = request
        self.opening.add(id)

    def mark_answered(self, id: int) -> None:
        """Record that the request that opened stream ``id`` has its answer."""
        self.opening.discard(id)
        self.opening_streams.pop(id, None)

    def close_stream(self, id: int) -> OpenStream | None:
        """Unregister a stream without cancelling it; return it, or None if it is not open."""
        stream = self.streams.pop(id, None)
        self.requests.pop(id, None)
        if stream is not None and self.quota_use is not None:
            self.quota_use.refund(id)
            self.quota_use.hold(len(self.streams))
        return stream

    def spawn(self, id: int, work: Coroutine[Any, Any, None]) -> None:
        """Serve request ``id`` in a task, and answer it with the error if that fails."""
        if self.is_closed:
            work.close()
            return
        task = self._run(self._guard(id, work))
        task.add_done_callback(lambda _: work.close())  # The task may never start.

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
        self.opening_streams.clear()
        self.requests.clear()
        if self.quota_use is not None:
            self.quota_use.hold(0)
        for stream in streams.values():
            stream.cancel()
        for task in list(self._tasks):
            task.cancel()
        # Without cycles it is freed at once; the garbage collector seldom visits old objects.
        self.watches.close()
        self.grants = None


class WatchSink:
    """Receives the events of all watches of one connection from the watch hub."""

    __slots__ = ("_connection",)

    def __init__(self, connection: Connection) -> None:
        self._connection: Connection | None = connection

    def close(self) -> None:
        """Forget the connection, which has ended."""
        self._connection = None

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly."""
        return self._connection is not None and self._connection.is_full

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Send an item; it is encoded once for all connections with the same codec."""
        connection = self._connection
        if connection is None:
            return
        codec = connection.codec
        try:
            connection.deliver(ids, revision, batch.encoded(codec.name, codec.encode_value))
        except Exception as error:
            connection.fail_streams(ids, error)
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
        self.end_request(id)
        if not self.done.done():
            self.done.set_result((revision, result))

    def _fail(self, id: int, error: CoordinatorError) -> None:
        self.end_request(id)
        if not self.done.done():
            self.done.set_exception(error)

    def deliver(self, ids: Sequence[int], revision: int, batch: bytes) -> None:
        """Ignore stream items, as nobody reads them here."""

    def open_stream(
        self, id: int, stream: OpenStream, request: Struct, *, is_admitted: bool = False
    ) -> None:
        """Refuse to open a stream.

        Raises:
            UnknownOperation: Always; streams need a persistent connection.
        """
        stream.cancel()
        raise UnknownOperation(
            "this operation returns a stream; use a WebSocket or a streaming HTTP route"
        )
