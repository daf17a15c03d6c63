"""Serve a gRPC call on an HTTP/2 stream: messages, flow control, deadline and status.

Each message has a prefix of 5 bytes: one that says whether it is compressed, and four of length.
"""

from __future__ import annotations

import asyncio
from collections import deque
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from google.protobuf.message import DecodeError

from coordinator.api.admission.large_changes import SMALL_BYTES
from coordinator.api.admission.untrusted import (
    ANY_REQUEST_BYTES,
    LOGIN_BYTES,
    admit_size,
    size_refusal,
    untrusted_account,
)
from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v3.authorization import REFUSED_IN_STREAM, UNAUTHENTICATED_METHODS
from coordinator.compat.etcd_v3.calls import (
    MAY_BE_LARGE,
    MESSAGE_BYTES_MIN,
    Call,
    CallHandler,
    OpenHandler,
    Served,
    status_for,
)
from coordinator.compat.etcd_v3.errors import (
    DEADLINE_EXCEEDED,
    MORE_MESSAGES,
    StatusError,
    etcd_error,
    status_of,
)
from coordinator.compat.etcd_v3.http2 import grpc_responses
from coordinator.compat.etcd_v3.http2.compression import decompress, decompressed_size
from coordinator.net.grpc import frames
from coordinator.net.grpc.codes import Code
from coordinator.net.grpc.frames import STREAM_WINDOW, H2Error
from coordinator.wire.etcd_texts import STOPPED, TOO_MANY_REQUESTS
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from coordinator.compat.etcd_v3.calls import Unary
    from coordinator.compat.etcd_v3.http2.connection import Http2Connection
    from coordinator.compat.etcd_v3.http2.headers import RequestHead
    from coordinator.net.grpc.classes import Message

MESSAGE_OVERHEAD_BYTES: Final = 512 << 10
"""How much a message may exceed the request size limit, as with etcd."""
UNREAD_BYTES: Final = 262_144
"""A client counts as slow when more than this many bytes wait for the window of one stream."""
RECHECK_MESSAGES_MAX: Final = 16
"""Messages of a stream that are buffered while its credential is rechecked."""
_OK, _CANCELLED = Code.OK, Code.CANCELLED  # Looking up a member of an enumeration is slow.


class GrpcStream(Call):
    """A gRPC call on one HTTP/2 stream.

    Attributes:
        id: The HTTP/2 stream id.
        may_compress: Whether the request headers announced compressed messages.
        send_window: The stream's flow control window for sending.
        is_in_flight: Whether the service has the request and has not answered yet.
    """

    __slots__ = (
        "__weakref__",
        "_began_s",
        "_code",
        "_connection",
        "_content_length",
        "_credential",
        "_deadline",
        "_deferred",
        "_handler",
        "_has_headers",
        "_is_half_closed",
        "_is_held",
        "_large_bytes",
        "_partial",
        "_pending",
        "_pending_bytes",
        "_receive_window",
        "_tasks",
        "_trailers",
        "_untrusted_bytes",
        "id",
        "is_in_flight",
        "limits",
        "may_compress",
        "node",
        "send_window",
    )

    def __init__(self, connection: Http2Connection, id: int, served: Served) -> None:
        self.id = id
        self.is_closed = False
        self.is_in_flight = self.may_compress = False
        self.send_window = connection.initial_window
        self._connection = connection
        self.served = served
        self.pending_request = None
        self.node = connection.node
        self.limits = connection.limits
        self._began_s = 0.0
        self._code = _CANCELLED
        self._has_headers = False
        self._is_half_closed = self._is_held = False
        self._partial = b""
        self._large_bytes = self._untrusted_bytes = 0
        self._receive_window = STREAM_WINDOW
        self._content_length = -1
        self._handler: CallHandler | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._pending: deque[bytes | memoryview] | None = None
        self._pending_bytes = 0
        self._deferred: list[Callable[[], None]] | None = None
        self._trailers: bytes | None = None
        self._tasks: set[asyncio.Task[None]] | None = None

    def begin(self, head: RequestHead) -> None:
        """Start the call: identify the caller, set the deadline, and open a stream's handler."""
        served = self.served
        served.metrics.begun += 1
        self._began_s = monotonic()
        self._content_length = head.content_length
        self._credential = head.credential
        self.token_error = None
        try:
            self.caller = self._connection.caller_cache.caller(head.credential, self._began_s)
        except CoordinatorError as error:
            # A refused credential is rechecked later, as this member may lag.
            self.caller = Caller(origin=self._connection.address)
            if served.method.path not in UNAUTHENTICATED_METHODS:
                self.token_error = status_of(error)
        if not self._connection.is_trusted and self.node.machine.auth.enabled:
            self._connection.note_caller(self.caller, len(head.credential))
        if head.timeout_s is not None:
            loop = asyncio.get_running_loop()
            self._deadline = loop.call_later(head.timeout_s, self._expire)
        if served.open_handler is not None:
            if self.token_error is None:
                self._handler = served.open_handler(self)
            else:
                self._handler = _RecheckBuffer(self, served.open_handler)

    def identify_again(self) -> Caller:
        """See `Call.identify_again`."""
        return self._connection.caller_cache.identify(self._credential)

    # ------------------------------------------------------------- receiving

    @property
    def is_renewing(self) -> bool:
        """Whether its messages renew leases."""
        return self.served.method.path == "/etcdserverpb.Lease/LeaseKeepAlive"

    def receive_data(self, data: bytes, is_last: bool) -> None:
        """Receive a part of the body."""
        if self._is_half_closed:
            self._connection.reset_stream(self, H2Error.STREAM_CLOSED)
            return
        size = len(data)
        self._receive_window -= size
        if self._receive_window < 0:
            self._connection.reset_stream(self, H2Error.FLOW_CONTROL_ERROR)
            return
        if self._content_length >= 0 and not self._check_length(size, is_last):
            return
        served = self.served
        if self.is_closed:
            return
        self._is_half_closed = is_last
        try:
            if (
                is_last
                and not self._partial
                and served.unary is not None
                and size >= 5
                and data[0] == 0
                and int.from_bytes(data[1:5], "big") == size - 5
                and (size <= ANY_REQUEST_BYTES or not untrusted_account(self.node, self.caller))
            ):
                self._ask(served, data[5:])  # The fast path: one whole, uncompressed request.
                return
            self._collect(data)
            if is_last and not self.is_closed:
                self._half_close()
        except Exception as error:
            self.fail(0, error)

    def charge_padding(self, size: int) -> None:
        """Charge a DATA frame's padding, with its length byte, to the receive window."""
        self._receive_window -= size

    def _check_length(self, size: int, is_last: bool) -> bool:
        """Check the body against ``content-length``; reset the stream and return False if wrong."""
        self._content_length -= size
        if self._content_length >= 0 and not (is_last and self._content_length):
            return True
        self._connection.reset_stream(self, H2Error.PROTOCOL_ERROR)
        return False

    def _collect(self, data: bytes) -> None:
        """Buffer data, and handle every message that it completes."""
        connection = self._connection
        connection.held_bytes -= len(self._partial)
        part = self._partial + data if self._partial else data
        self._partial = b""
        at, message_max = 0, self.limits.request_bytes + MESSAGE_OVERHEAD_BYTES
        is_untrusted = bool(untrusted_account(self.node, self.caller))
        while len(part) - at >= 5 and not self._is_held:
            length = int.from_bytes(part[at + 1 : at + 5], "big")
            if part[at] and not self.may_compress:
                text = "grpc: compressed flag set with identity or empty encoding"
                raise StatusError(Code.INTERNAL, text)
            if length > message_max:
                raise StatusError(
                    Code.RESOURCE_EXHAUSTED,
                    f"grpc: received message larger than max ({length} vs. {message_max})",
                )
            if is_untrusted and not self._may_decode(length):
                break
            if len(part) - at - 5 < length:
                break
            payload = part[at + 5 : at + 5 + length]
            if is_untrusted:
                size = decompressed_size(payload, LOGIN_BYTES) if part[at] else length
                if not self._may_decode(size):
                    break
                self._untrusted_bytes += max(size, MESSAGE_BYTES_MIN)
            self._message(decompress(payload, message_max) if part[at] else payload)
            at += 5 + length
            if self.is_closed:
                return
        self._partial = part[at:]
        connection.held_bytes += len(self._partial)
        if connection.held_bytes > self.limits.output_bytes:
            raise etcd_error(TOO_MANY_REQUESTS)
        self._replenish()

    def _may_decode(self, size: int) -> bool:
        """Return whether an untrusted caller may send a message; if not, begin to refuse it."""
        size += self._untrusted_bytes
        if size_refusal(self.node, self.caller, self.served.sized_as, size) is None:
            return True
        self._is_held = True
        self.spawn(0, self._refuse_unless_trusted(size))
        return False

    async def _refuse_unless_trusted(self, size: int) -> None:
        """Refuse a held message, unless this member had only not heard of its caller's rights."""
        connection = self._connection
        if self.token_error is not None:
            self.caller = await connection.caller_cache.identify_linearizable(self._credential)
        await admit_size(self.node, self.caller, self.served.sized_as, size)
        self._is_held = False
        self._collect(b"")
        if self._is_half_closed and not self.is_closed:
            self._half_close()
        connection.count_held()

    def _replenish(self) -> None:
        """Send a window update once the client has used half of its window."""
        if self._receive_window < STREAM_WINDOW // 2 and not self._is_half_closed:
            amount = STREAM_WINDOW - self._receive_window
            self._connection.write(frames.window_update(self.id, amount))
            self._receive_window = STREAM_WINDOW

    def _message(self, payload: bytes) -> None:
        served = self.served
        if self._handler is not None:
            self._handler.received(self._parsed(served, payload))
        elif self.is_in_flight:
            raise etcd_error(MORE_MESSAGES)
        else:
            if len(payload) > SMALL_BYTES and served.method.path in MAY_BE_LARGE:
                self._large_bytes = len(payload)
                self._connection.large_change_budget.take(len(payload), self._connection)
            self._ask(served, payload)

    def _ask(self, served: Served, payload: bytes) -> None:
        self.is_in_flight = True
        assert served.unary is not None
        message = self._parsed(served, payload)
        if self._connection.leader_wait.is_needed:
            self.pending_request = message
        if self.token_error is None:
            served.unary(self, message)
        else:
            self.spawn(0, self._ask_after_recheck(served.unary, message))

    async def _ask_after_recheck(self, unary: Unary, message: Any) -> None:
        """Recheck a refused credential after catching up with the log, and serve the call."""
        self.caller = await self._connection.caller_cache.identify_linearizable(self._credential)
        unary(self, message)

    async def open_after_recheck(self, open_handler: OpenHandler) -> CallHandler:
        """Recheck a refused credential after catching up with the log, and open the handler."""
        try:
            self.caller = await self._connection.caller_cache.identify_linearizable(
                self._credential
            )
            self.token_error = None
        except CoordinatorError as error:
            if self.served.method.path not in REFUSED_IN_STREAM:
                raise
            self.token_error = status_of(error)
        self._handler = open_handler(self)
        return self._handler

    def _parsed(self, served: Served, payload: bytes) -> Any:
        try:
            return served.method.request.FromString(payload)
        except DecodeError as error:
            raise StatusError(
                Code.INTERNAL, f"grpc: error unmarshalling request: {error}"
            ) from None

    def _half_close(self) -> None:
        if self._is_held:
            return  # It is repeated once the held message is admitted.
        if self._partial:
            raise StatusError(Code.INTERNAL, "grpc: the last message is incomplete")
        if self._handler is not None:
            self._handler.half_closed()
        elif not self.is_in_flight:
            raise StatusError(Code.INTERNAL, "grpc: the unary call has no request message")

    # ------------------------------------------------------------- sending

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly to be sent more for now."""
        if not self._pending and self._connection.has_watch_reserve:
            return False
        return self._pending_bytes > UNREAD_BYTES or self._connection.is_full

    def _count_pending(self, change: int) -> None:
        self._pending_bytes += change
        self._connection.queued_bytes += change
        if self.served.method.path == "/etcdserverpb.Watch/Watch":
            self._connection.queued_watch_bytes += change

    def reply(self, payload: bytes) -> None:
        """Answer a unary call."""
        connection = self._connection
        self.end_request(0)
        if self.is_closed:
            return
        body = len(payload) + 5
        if (
            body <= connection.frame_max
            and body <= connection.send_window
            and body <= self.send_window
            and self._is_half_closed
            and not connection.queued_bytes
            and not connection.owes_table_size
        ):
            connection.write_response(grpc_responses.whole_response(self.id, payload), body)
            self._code = _OK
            self._close()
            return
        self.send(payload)
        self.finish()

    def reply_in_parts(self, parts: list[bytes]) -> None:
        """Answer a unary call with a possibly large message, without joining its parts."""
        if len(parts) == 1:
            self.reply(parts[0])
            return
        self.end_request(0)
        self._queue((sum(map(len, parts)).to_bytes(5, "big"), *parts))
        self.finish()

    def send(self, payload: bytes) -> None:
        """Send a message."""
        self._queue((len(payload).to_bytes(5, "big") + payload,))

    def _queue(self, parts: tuple[bytes, ...]) -> None:
        if self.is_closed or self._trailers is not None:
            return
        connection = self._connection
        if not self._has_headers:
            self._has_headers = True
            connection.write_headers(0, self.id, grpc_responses.HEADERS)
            connection.credit_useful_frames(1)
        if connection.queued_bytes > connection.limits.output_bytes:
            connection.transport.abort()
            return
        if self._pending is None:
            self._pending = deque()
        self._pending.extend(parts)
        self._count_pending(sum(map(len, parts)))
        if len(self._pending) == len(parts):
            while connection.has_room and self.pump():
                pass
            if self._pending:
                connection.block(self)

    def pump(self) -> bool:
        """Send one frame of queued data; return whether more could be sent at once."""
        pending = self._pending
        if pending:
            connection = self._connection
            data = pending[0]
            size = min(len(data), connection.send_window, self.send_window, connection.frame_max)
            if size <= 0:
                return False
            if size < len(data):
                # Use a view: copying a large remainder for each frame takes quadratic time.
                rest = memoryview(data)
                pending[0], data = rest[size:], rest[:size]
            else:
                pending.popleft()
            self.send_window -= size
            self._count_pending(-size)
            start = size.to_bytes(3, "big") + grpc_responses.DATA + self.id.to_bytes(4, "big")
            connection.write_queued(start + data, size)
        if not pending:
            if self._deferred:
                deferred, self._deferred = self._deferred, None
                for work in deferred:
                    asyncio.get_running_loop().call_soon(work)
            if self._trailers is not None:
                self._write_trailers(self._trailers)
            return False
        return True

    def finish(self) -> None:
        """End a stream with status OK."""
        self._finish(grpc_responses.OK, Code.OK)

    def fail(self, id: int, error: BaseException) -> None:
        """End the call with the status of an error."""
        if self.pending_request is not None and self.retry_with_leader(
            self._connection.leader_wait, error
        ):
            return
        self.end_request(0)
        self.node.traffic.count_failure(error)
        self._end(status_for(error, self.served.method.path))

    def _end(self, status: StatusError) -> None:
        self._finish(grpc_responses.trailers(status), status.code)

    def _finish(self, trailers: bytes, code: Code) -> None:
        if self.is_closed or self._trailers is not None:
            return
        self._trailers = trailers
        self._code = code
        if not self._pending:
            self._write_trailers(trailers)

    def _write_trailers(self, trailers: bytes) -> None:
        connection = self._connection
        block = trailers if self._has_headers else grpc_responses.HEADERS + trailers
        connection.write_headers(frames.END_STREAM, self.id, block)
        if not self._is_half_closed:
            connection.write(frames.reset(self.id, H2Error.NO_ERROR))
        connection.credit_useful_frames(1)
        self._close()

    def refuse(self, status: bytes) -> None:
        """Answer a request that is not a gRPC call with an HTTP status."""
        block = b"\x08\x03" + status + grpc_responses.ACCEPT  # HPACK: `:status`, of 3 digits.
        self._connection.write_headers(frames.END_STREAM, self.id, block)
        self._connection.write(frames.reset(self.id, H2Error.NO_ERROR))
        self._close()

    # ------------------------------------------------------------- tasks and cleanup

    def defer(self, work: Callable[[], None]) -> bool:
        """Schedule ``work`` for when the client has caught up; False, and no call, if it has."""
        if self._pending:
            self._deferred = [*(self._deferred or ()), work]
            return True
        return self._connection.defer(work)

    def spawn(self, id: int, work: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine in a task that is cancelled with the call, and whose error fails it."""
        if self.is_closed:
            work.close()
            self.end_request(0)
            return
        if self._tasks is None:
            self._tasks = set()
        task = asyncio.get_running_loop().create_task(self._guard(id, work))
        self._tasks.add(task)
        task.add_done_callback(self._task_done)

    def _task_done(self, task: asyncio.Task[None]) -> None:
        assert self._tasks is not None
        self._tasks.discard(task)
        if self.is_closed and not self._tasks:
            self.end_request(0)

    def end_request(self, id: int) -> None:
        """Mark the service as done with the call; the stream may be closed already."""
        if self.is_in_flight:
            self.is_in_flight = False
            if self._large_bytes:
                size, self._large_bytes = self._large_bytes, 0
                self._connection.large_change_budget.release(size)
            if self.is_closed:
                self._connection.orphan_done()

    def _expire(self) -> None:
        self._deadline = None
        self._cancel_work()
        self._end(etcd_error(DEADLINE_EXCEEDED))

    def stop(self) -> None:
        """End a streaming call because the server stops; unary calls are still answered."""
        if self._handler is not None:
            self._end(etcd_error(STOPPED))

    def _close(self) -> None:
        if not self.is_closed:
            self._connection.close_stream(self)
            self.release()

    def release(self) -> None:
        """Release everything: the response is complete, or the stream was reset or lost."""
        if self.is_closed:
            return
        self.is_closed = True
        if self._began_s:
            self.served.metrics.ended(self._code, monotonic() - self._began_s)
        connection = self._connection
        if self._pending_bytes:
            self._count_pending(-self._pending_bytes)
        if self._partial:
            connection.held_bytes -= len(self._partial)
            self._partial = b""
            connection.count_held()
        self._pending = None
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
        if self._handler is not None or self._tasks:
            self._cancel_work()

    def _cancel_work(self) -> None:
        handler, self._handler = self._handler, None
        if handler is not None:
            handler.cancelled()
        for task in list(self._tasks or ()):
            task.cancel()


class _RecheckBuffer(CallHandler):
    """Buffers a stream's messages while its refused credential is rechecked."""

    def __init__(self, stream: GrpcStream, open_handler: OpenHandler) -> None:
        self._stream = stream
        self._messages: list[Message] = []
        self._is_half_closed = False
        stream.spawn(0, self._recheck(open_handler))

    async def _recheck(self, open_handler: OpenHandler) -> None:
        handler = await self._stream.open_after_recheck(open_handler)
        for message in self._messages:
            handler.received(message)
        if self._is_half_closed:
            handler.half_closed()

    def received(self, message: Message) -> None:
        """Buffer a message; an unauthenticated client gets only a small buffer."""
        if len(self._messages) >= RECHECK_MESSAGES_MAX or message.ByteSize() > UNREAD_BYTES:
            raise self._stream.token_error or etcd_error(TOO_MANY_REQUESTS)
        self._messages.append(message)

    def half_closed(self) -> None:
        """Remember the half-close for the real handler."""
        self._is_half_closed = True
