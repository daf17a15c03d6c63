"""The life cycle of a gateway call, which is the same over HTTP/1.1 and over a WebSocket."""

from __future__ import annotations

import asyncio
from asyncio import FIRST_COMPLETED
from collections import deque
from functools import partial
from http import HTTPStatus
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.admission.large_changes import SMALL_BYTES
from coordinator.api.admission.untrusted import wait_for_turn
from coordinator.api.http.credentials import count_connection, origin_of, tls_of
from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v3.authorization import REFUSED_IN_STREAM, UNAUTHENTICATED_METHODS
from coordinator.compat.etcd_v3.caller_cache import CallerLookup
from coordinator.compat.etcd_v3.calls import (
    MAY_BE_LARGE,
    Call,
    require_leader,
    status_for,
    until_read,
)
from coordinator.compat.etcd_v3.errors import DEADLINE_EXCEEDED, StatusError, etcd_error, status_of
from coordinator.compat.etcd_v3.messages import message_json
from coordinator.net.grpc.codes import Code
from coordinator.wire.etcd_texts import NO_LEADER, TIMED_OUT
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable

    from starlette.types import Scope

    from coordinator.compat.etcd_v3.calls import CallHandler, Served
    from coordinator.net.grpc.classes import Message
    from coordinator.server.serving import Serving

MESSAGES_PER_TURN: Final = 100
"""Messages received from a client, or sent to it, before yielding to the event loop."""
UNREAD_BYTES: Final = 1 << 20
"""A client counts as slow when more than this many bytes of responses are queued for it."""

_HTTP_STATUS: Final = {
    Code.INVALID_ARGUMENT: 400,
    Code.OUT_OF_RANGE: 400,
    Code.UNAUTHENTICATED: 401,
    Code.PERMISSION_DENIED: 403,
    Code.NOT_FOUND: 404,
    Code.CANCELLED: 408,
    Code.DEADLINE_EXCEEDED: 504,
    Code.ALREADY_EXISTS: 409,
    Code.ABORTED: 409,
    Code.FAILED_PRECONDITION: 412,
    Code.RESOURCE_EXHAUSTED: 429,
    Code.UNIMPLEMENTED: 501,
    Code.UNAVAILABLE: 503,
}


class GatewayCall(Call):
    """A call of the JSON gateway: queues the service's responses until the client takes them.

    Attributes:
        handler: The service's side of a streaming call, from `open_stream` until `close`.
        payloads: Encoded responses that the client has not taken yet.
        is_over: Whether the call has its status; queued responses are still sent.
        error: That status, unless it is OK.
    """

    def __init__(self, serving: Serving, served: Served) -> None:
        served.metrics.begun += 1
        self.served = served
        self.node = serving.node
        self.limits = serving.limits
        self.caller = Caller()
        self.token_error = None
        self.pending_request = None
        self.is_closed = False
        self.handler: CallHandler | None = None
        self.payloads: deque[bytes] = deque()
        self.is_over = False
        self.error: StatusError | None = None
        self._serving = serving
        self._began_s = monotonic()
        self._large_bytes = 0
        self._identify: Callable[[], Caller]
        self._needs_leader = False
        self._unread_bytes = self._payloads_taken = 0
        self._wake = asyncio.Event()
        self._deferred: deque[Callable[[], None]] = deque()
        self._has_request = False
        self._tasks: set[asyncio.Task[None]] = set()

    # ------------------------------------------------------------- for HTTP and WebSockets

    async def begin(self, scope: Scope, token: bytes) -> None:
        """Identify the caller, and check for a leader if the ``hasleader`` header asks for one.

        Raises:
            CoordinatorError: The token is invalid, and the method needs authentication.
            StatusError: There is no leader.
        """
        path, origin = self.served.method.path, origin_of(scope) or "local"
        lookup = CallerLookup(self.node, self._serving.authenticator, origin, tls_of(scope))
        self._identify = partial(lookup.identify, token)
        try:
            self.caller = await lookup.identify_linearizable(token)
            count_connection(scope, self.caller)
        except CoordinatorError as error:
            if path not in UNAUTHENTICATED_METHODS and path not in REFUSED_IN_STREAM:
                raise
            self.caller = Caller(origin=origin)
            self.token_error = status_of(error) if path in REFUSED_IN_STREAM else None
        if dict(scope["headers"]).get(b"grpc-metadata-hasleader") == b"true":
            self._needs_leader = True
            require_leader(self.node)

    def open_stream(self) -> None:
        """Count the call among the open HTTP streams, and make its handler if it is streaming."""
        self._serving.admit_stream(self, self.caller)
        if self.served.open_handler is not None:
            self.handler = self.served.open_handler(self)

    def ask(self, message: Message) -> None:
        """Pass the request of a unary call to the service; without a leader, it may wait."""
        assert self.served.unary is not None
        self.pending_request = message if self._serving.leader_wait.is_needed else None
        self._has_request = True
        self.served.unary(self, message)

    def hold_large(self, size: int) -> None:
        """Charge a large request to the budget for large changes, until the service answers it."""
        if size > SMALL_BYTES and self.served.method.path in MAY_BE_LARGE and not self.is_over:
            self._large_bytes = size
            self._serving.large_change_budget.take(size)

    async def feed(self, messages: Iterable[Message]) -> None:
        """Pass requests to the handler, no faster than the client reads the responses."""
        assert self.handler is not None
        for number, message in enumerate(messages, 1):
            if self.is_over:
                break
            self.handler.received(message)
            await until_read(self)
            await wait_for_turn(self.node, self.caller)
            if not number % MESSAGES_PER_TURN:
                await asyncio.sleep(0)

    async def run(
        self, read: Awaitable[None], write: Awaitable[None], timeout_s: float | None = None
    ) -> None:
        """Run both directions of the call until one of them ends, and then close the call.

        Args:
            read: Returns when the client has disconnected.
            write: Returns when the last response is sent.
            timeout_s: When the call fails with DEADLINE_EXCEEDED; None for never.
        """
        reading, writing = both = asyncio.ensure_future(read), asyncio.ensure_future(write)
        try:
            done, _ = await asyncio.wait(both, timeout=timeout_s, return_when=FIRST_COMPLETED)
            if not done:
                self.fail(0, etcd_error(DEADLINE_EXCEEDED))
                await asyncio.wait(both, return_when=FIRST_COMPLETED)
        finally:
            reading.cancel()
            writing.cancel()
            self.close()
        if writing.done() and not writing.cancelled():
            writing.result()

    async def next_payload(self) -> bytes | None:
        """Wait for the next encoded response; None after the last one."""
        self._payloads_taken += 1
        if not self._payloads_taken % MESSAGES_PER_TURN:
            await asyncio.sleep(0)
        while not self.payloads:
            if self.is_over:
                return None
            self._wake.clear()
            await self._wake.wait()
        payload = self.payloads.popleft()
        self._unread_bytes -= len(payload)
        while self._deferred and not self.is_full:
            self._deferred.popleft()()
        return payload

    def single_response(self, first: bytes | None) -> bytes | None:
        """Return the JSON of a unary response or of an early error; None if a stream follows."""
        if first is None and self.error is not None:
            text, code = self.error.message, int(self.error.code)
            return message_json.encode({"error": text, "message": text, "code": code})
        return None if self.served.unary is None else self._to_json(first or b"")

    async def stream_lines(self, first: bytes | None) -> AsyncIterator[bytes]:
        """Yield the JSON of each response from `first` on, and of the error that ends them."""
        payload = first
        while payload is not None:
            yield b'{"result":' + self._to_json(payload) + b"}"
            if self.node.hub.is_lagging:
                self.node.catch_up()
            payload = await self.next_payload()
        if self.error is not None:
            yield b'{"error":' + _stream_error_json(self.error) + b"}"

    def _to_json(self, payload: bytes) -> bytes:
        return message_json.to_json(self.served.method.response.FromString(payload))

    def close(self) -> None:
        """Release everything that the call and its handler hold."""
        self._serving.forget_stream(self)
        self.is_closed = True
        if not self.is_over:
            self._record_end(Code.CANCELLED)
        for task in list(self._tasks):
            task.cancel()
        handler, self.handler = self.handler, None  # It refers to this object.
        if handler is not None:
            handler.cancelled()
        self._deferred.clear()

    def _record_end(self, code: Code) -> None:
        """Count the call's status in the metrics, and release what `hold_large` has charged."""
        self.served.metrics.ended(code, monotonic() - self._began_s)
        size, self._large_bytes = self._large_bytes, 0
        if size:
            self._serving.large_change_budget.release(size)

    # ------------------------------------------------------------- for the services

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly to be sent more for now."""
        return self._unread_bytes > UNREAD_BYTES

    def identify_again(self) -> Caller:
        """See `Call.identify_again`."""
        return self._identify()

    def reply(self, payload: bytes) -> None:
        """Answer a unary call."""
        self.send(payload)
        self.finish()

    def send(self, payload: bytes) -> None:
        """Send an item of a stream."""
        if not self.is_closed and not self.is_over:
            self.payloads.append(payload)
            self._unread_bytes += len(payload)
            self._wake.set()

    def finish(self) -> None:
        """End the call, with status OK unless `fail` has set an error."""
        if not self.is_over and not self.is_closed:
            self._record_end(Code.OK if self.error is None else self.error.code)
        self.is_over = True
        self._wake.set()

    def fail(self, id: int, error: BaseException) -> None:
        """End the call with the status of an error."""
        if not self.is_over and not self.retry_with_leader(self._serving.leader_wait, error):
            self.node.traffic.count_failure(error)
            self.error = status_for(error, self.served.method.path)
            self.finish()

    def end_request(self, id: int) -> None:
        """Do nothing: the gateway does not count requests in flight."""

    def defer(self, work: Callable[[], None]) -> bool:
        """Schedule ``work`` for when the client has caught up; False, and no call, if it has."""
        if self.is_full:
            self._deferred.append(work)
        return self.is_full

    def spawn(self, id: int, work: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine in a task that is cancelled with the call, and whose error fails it."""
        if self.is_closed:
            work.close()
            return
        task = asyncio.get_running_loop().create_task(self._guard(id, work))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # ------------------------------------------------------------- for the server

    def report_no_leader(self, leaderless_ms: int) -> None:
        """End a call with the ``hasleader`` header when the member has lost its leader."""
        if leaderless_ms and self._needs_leader:
            self._interrupt(etcd_error(NO_LEADER))

    def stop(self, error: CoordinatorError) -> None:
        """End the call because the member stops serving."""
        self._interrupt(error)

    def _interrupt(self, error: Exception) -> None:
        """End the call; a unary request may have been proposed, so its outcome is unknown."""
        self.fail(0, etcd_error(TIMED_OUT) if self._has_request else error)


def http_status(error: StatusError) -> int:
    """Return the HTTP status for a gRPC status."""
    return _HTTP_STATUS.get(error.code, 500)


def _stream_error_json(error: StatusError) -> bytes:
    status = http_status(error)
    return message_json.encode(
        {
            "grpc_code": int(error.code),
            "http_code": status,
            "message": error.message,
            "http_status": HTTPStatus(status).phrase,
            "code": int(error.code),
        }
    )
