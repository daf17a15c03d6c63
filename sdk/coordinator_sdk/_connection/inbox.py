"""The receiving half of the conversation: answers go to their callers, items to their streams.

Pure.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any

import msgspec

from ..errors import (
    ConnectionLost,
    CoordinatorError,
    Internal,
    NoLeader,
    OutcomeUnknown,
    error_from_wire,
)
from ..protocol.cluster import Ping
from ..protocol.codec import DECODE_ERRORS
from ..protocol.frames import Failure, Header, Item, Part, Result
from ..protocol.frames import Stream as StreamItem
from ..protocol.kv import Cancel, Credit
from .calls import CHANGE, NOBODY, NOTICE, READ, PendingCall, PendingReauth, decode_nothing
from .failures import refusal_error, unknown_if_in_doubt

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from msgspec import Raw, Struct

    from .client_stream import ClientStream
    from .endpoints import RetryPolicy

WINDOW_CHANGES_MAX = 256
"""How many changes may be sent, counted from the oldest unanswered one."""

NEVER = float("inf")

_ITEM_TYPES: Any = Item
_decode_item: Callable[[bytes], Item] = msgspec.msgpack.Decoder(_ITEM_TYPES).decode
_UNSENT = Ping()
"""Placeholder for a stream's request, which is built when it is sent."""


class Inbox:
    """The state of the conversation, and the handling of what the cluster sends.

    Attributes:
        client: The id that the cluster gave this client; 0 before the first greeting.
        cluster: The id of the cluster; 0 before the first greeting.
        revision: The highest revision seen.
        header: The header of the last frame.
        greeted: Whether the greeting was answered on this connection, so that requests may be sent.
        is_registered: Whether changes may be sent on this connection, once there is a leader.
        is_forgotten: Whether the cluster has forgotten this client, which must then greet again.
        no_leader: Returns the `NoLeader` error to report; None if there is a leader.
        give_up: Returns that error only once calls should stop waiting for a leader; else None.
        announced_endpoints: Other members' endpoints from a closing notice, until they are learned.
        queue: Calls to be sent; `submit` appends.
        is_batch_limited: Whether batches are kept small, because a recent one did not fit a frame.
        reauth: Calls that wait for the client to authenticate again.
    """

    greeted: bool
    is_registered: bool
    is_forgotten: bool
    window_max: int

    def __init__(self, policy: RetryPolicy, random: Callable[[], float]) -> None:
        self.client: int = 0
        self.cluster: int = 0
        self.revision: int = 0
        self.header: Header = Header(0, 0, 0, 0)
        self.greeted = self.is_registered = self.is_forgotten = False
        self.no_leader: Callable[[float], NoLeader | None] = lambda now: None
        self.give_up: Callable[[float], NoLeader | None] = lambda now: None
        self.announced_endpoints: list[str] = []
        self.queue: deque[PendingCall] = deque()
        self.is_batch_limited: bool = False
        self.reauth: PendingReauth = PendingReauth()
        self.last_error: Exception | None = None
        self.window_max = self._window_granted = WINDOW_CHANGES_MAX
        self._policy = policy
        self._random = random
        self._greeted_at = 0.0
        self._next_id = self._taken_from = 1
        """The next unused id, and the first new id of the last frame."""
        self._room = 1
        """How many requests the next frame may have, while `is_batch_limited`."""
        self._calls: dict[int, PendingCall] = {}
        """Calls that were sent and are not answered yet, by id."""
        self._streams: dict[int, ClientStream[Any]] = {}
        self._window: deque[int] = deque()
        """The ids of the changes that were sent since the oldest unanswered one."""
        self._blocked: deque[PendingCall] = deque()
        """Changes that wait for room in the window."""
        self._to_resend: list[PendingCall] = []
        """Calls to send in the next frame under their previous ids."""
        self._delayed: list[tuple[float, PendingCall]] = []
        """Calls to retry later, each with its time."""
        self._parts: list[bytes] = []
        """The parts of a large item received so far."""
        self._idle_streams: dict[ClientStream[Any], None] = {}
        """Streams to reopen on the next connection."""

    # ------------------------------------------------------------- what callers do

    def submit(self, call: PendingCall) -> None:
        """Queue a call; `take` sends it."""
        self.queue.append(call)

    def open(self, stream: ClientStream[Any], limit: float | None = None) -> None:
        """Open a stream; it is reopened after every broken connection."""
        self.queue.append(self._opening(stream, limit))

    def close(self, stream: ClientStream[Any]) -> None:
        """Close a stream."""
        self._idle_streams.pop(stream, None)
        stream.closed = True
        if stream.id:
            self._streams.pop(stream.id, None)
            if self.greeted and not stream.ends_itself:
                self._notice(Cancel(stream.id))
            stream.id = 0

    def grant(self, stream: ClientStream[Any], amount: int) -> None:
        """Let the server send ``amount`` more items of a stream."""
        if stream.id and self.greeted:
            self._notice(Credit(stream.id, amount))

    def busy(self) -> bool:
        """Whether an answer is awaited or anything waits to be sent."""
        return bool(self._calls or self.queue or self._blocked or self._delayed)

    def has_streams(self) -> bool:
        """Whether a stream is open."""
        return bool(self._streams or self._idle_streams)

    def wants_flush(self) -> bool:
        """Whether `take` may have something to send."""
        return bool(self.queue or self._to_resend or self._blocked)

    def refuse(self, id: int, error: CoordinatorError) -> None:
        """Fail a request that already has an id, such as one that could not be encoded."""
        call = self._calls.pop(id, None)
        self._streams.pop(id, None)
        if call is not None:
            call.fail(unknown_if_in_doubt(call, error))

    def _notice(self, body: Struct) -> None:
        self.queue.append(PendingCall(body, decode_nothing, NOTICE, NOBODY))

    def _opening(self, stream: ClientStream[Any], limit: float | None) -> PendingCall:
        return PendingCall(_UNSENT, stream.decode, stream.mode, stream, stream, limit)

    # ------------------------------------------------------------- receiving

    def receive(self, header: Header, items: Iterable[Item], now: float) -> None:
        """Handle a frame.

        Args:
            header: The member that sent it, and that member's state.
            items: Its items, in order.
            now: The time, in seconds.

        Raises:
            ConnectionLost: The parts of a large item do not form an item.
        """
        self.header = header
        if header.revision > self.revision:
            self.revision = header.revision
        pop = self._calls.pop
        for item in items:
            if isinstance(item, Result):
                call = pop(item.id, None)
                if call is None:
                    continue
                sink, stream = call.sink, call.stream
                if stream is None and sink.done():
                    continue
                try:
                    value = call.decode(item.result)
                except DECODE_ERRORS as error:
                    sink.set_exception(Internal(f"an answer cannot be read: {error}"))
                    continue
                if stream is None:
                    sink.set_result(value)
                else:
                    self._stream_answered(stream, item, value)
            elif isinstance(item, StreamItem):
                self._stream_item(item)
            elif isinstance(item, Failure):
                self._failure(item, now)
            elif isinstance(item, Part):
                self._parts.append(item.data)
                if item.is_last:
                    whole, self._parts = b"".join(self._parts), []
                    self.receive(header, [_reassembled(whole)], now)
            else:  # a closing notice
                self.announced_endpoints = item.endpoints

    def _stream_answered(self, stream: ClientStream[Any], item: Result, value: Any) -> None:
        if not stream.done():
            stream.attempts = 0
            stream.answered(item.revision, value)
        if stream.done():
            self._streams.pop(item.id, None)

    def _stream_item(self, item: StreamItem) -> None:
        streams, raw = self._streams, item.item
        read: Callable[[Raw], Any] | None = None
        shared: Any = None
        for id in item.ids:
            stream = streams.get(id)
            if stream is None:
                continue
            stream.attempts = 0
            try:
                if stream.read is None:
                    stream.deliver(raw)
                else:
                    if read is not stream.read:  # A thousand watches of a key decode it once.
                        shared, read = stream.read(raw), stream.read
                    stream.deliver_decoded(shared)
            except DECODE_ERRORS as error:
                self.close(stream)
                stream.set_exception(Internal(f"a stream item cannot be read: {error}"))
            if stream.closed or stream.error is not None:
                streams.pop(id, None)
            elif stream.owed * 2 >= stream.credit and (due := stream.credit_due()):
                self.grant(stream, due)  # for duplicates that were dropped

    def _failure(self, item: Failure, now: float) -> None:
        error = self.reauth.advised(error_from_wire(item.code, item.message, item.details))
        call = self._calls.get(item.id)
        if call is None:
            stream = self._streams.pop(item.id, None)
            if stream is not None and not stream.done():
                self._stream_ended(stream, error, now)
            return
        if self.reauth.holds(call, error):
            return
        if call.mode == CHANGE and type(error) is OutcomeUnknown and "client" in error.details:
            # The cluster has forgotten this client: hold all changes until it has greeted again.
            self.is_forgotten, self.client, self.window_max = True, 0, 0
            call.refusal = error
            return
        no_leader = self.give_up(now) if type(error) is NoLeader and may_give_up(call) else None
        if no_leader is not None:
            self.refuse(item.id, no_leader)
            return
        if call.should_retry(error) and call.mode in (READ, CHANGE) and not call.sink.done():
            call.attempts += 1
            call.refusal = error
            pause = self._policy.pause(call.attempts, self._random)
            self._delayed.append((now + pause, call))
            return
        del self._calls[item.id]
        if call.stream is not None:
            self._streams.pop(item.id, None)
            if not call.stream.done():
                self._stream_ended(call.stream, error, now)
        else:
            # Members new enough to send their clock refuse a retry only if no attempt was applied.
            is_conclusive = self.header.clock_ms > 0
            call.fail(error if is_conclusive else refusal_error(call, error))

    def _stream_ended(self, stream: ClientStream[Any], error: CoordinatorError, now: float) -> None:
        stream.id = 0
        if error.retryable or self.reauth.wants(error) or stream.survives(error):
            stream.attempts += 1
            pause = self._policy.pause(stream.attempts, self._random)
            self._delayed.append((now + pause, self._opening(stream, NEVER)))
        else:
            stream.set_exception(error)


def _reassembled(data: bytes) -> Item:
    """Decode the joined parts of a large item."""
    try:
        item = _decode_item(data)
    except DECODE_ERRORS as error:
        raise ConnectionLost(f"the server sent garbage: {error}") from None
    if isinstance(item, Part):
        raise ConnectionLost("the server sent garbage: parts inside parts")
    return item


def may_give_up(call: PendingCall) -> bool:
    """Whether a call may fail early with `NoLeader`, instead of waiting for its timeout."""
    return call.limit is None and not call.in_doubt
