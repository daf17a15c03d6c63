"""Pending requests, and the sinks that receive their answers.

Pure.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging

# ruff: noqa: TC004 - a call is never encoded, so nothing evaluates its annotations
from typing import TYPE_CHECKING, Any, Protocol

from msgspec import Struct

from ..errors import ClientError, CoordinatorError, NotApplied, PermissionDenied

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterator, Sequence

    from msgspec import Raw

    from ..protocol.kv import LeaseKeepAliveResult
    from ..protocol.requests import BaseRequest
    from .client_stream import ClientStream
    from .renewal import LeaseRenewals

# A call's mode says what a broken connection does to it. READ equals False and CHANGE equals True,
# so that `BaseRequest.is_change` can be passed as a mode.
READ = 0
"""The call is sent again."""
CHANGE = 1
"""The call is sent again under its old id."""
NO_RETRY = 2
"""The call fails. Keepalives, pings and greetings have this mode."""
NOTICE = 3
"""The call expects no answer, and is dropped."""

_log = logging.getLogger("coordinator_sdk")

LEAVE_SECONDS = 5.0
"""How long leaving an ``async with`` block waits for the cluster's answer."""


def decode_nothing(raw: Raw) -> None:
    """Decode an empty answer."""


class AnswerSink(Protocol):
    """Receives the answer of a call; a future is one."""

    def done(self) -> bool:
        """Whether it has its answer, or was cancelled."""

    def cancelled(self) -> bool:
        """Whether the answer is no longer wanted."""

    def set_result(self, result: Any, /) -> None:
        """Take the answer."""

    def set_exception(self, exception: BaseException, /) -> None:
        """Take the failure."""


class PendingCall(Struct, eq=False):
    """A request that has not been answered yet.

    Attributes:
        body: The operation.
        decode: Decodes the answer.
        mode: ``READ``, ``CHANGE``, ``NO_RETRY`` or ``NOTICE``.
        sink: Receives the answer.
        stream: The stream that it opens.
        limit: Its timeout in seconds; None for the deadline of the retry policy.
        id: Its request id; 0 until it is first sent.
        waits_from: When it was first held back, 0 if it was sent at once.
        sent_at: When it was first sent.
        attempts: How often the cluster refused it with a retryable error.
        refusal: The last such error, until the call is sent again.
        in_doubt: Whether an earlier attempt may have been applied, as when its connection broke.
        was_reauthenticated: Whether it was already retried after authenticating again.
    """

    body: Struct
    decode: Callable[[Raw], Any]
    mode: int
    sink: AnswerSink
    stream: ClientStream[Any] | None = None
    limit: float | None = None
    id: int = 0
    waits_from: float = 0.0
    sent_at: float = 0.0
    attempts: int = 0
    refusal: CoordinatorError | None = None
    in_doubt: bool = False
    was_reauthenticated: bool = False

    def fail(self, error: BaseException) -> None:
        """Fail the call, unless it is finished or cancelled."""
        if not self.sink.done():
            self.sink.set_exception(error)

    @property
    def is_plain_read(self) -> bool:
        """Whether the call is a read that opens no stream."""
        return self.mode == READ and self.stream is None

    @property
    def denial(self) -> CoordinatorError | None:
        """The error to report if the call reopens a stream, and no valid secret can be found."""
        return None if self.stream is None else self.stream._denial

    def should_retry(self, error: CoordinatorError) -> bool:
        """Whether a refusal is retryable; marks the call in doubt if it may have been applied."""
        if not (error.retryable or error.details.get("ask_again")):
            return False
        self.in_doubt = self.in_doubt or not isinstance(error, NotApplied)
        return True


def call_for(body: BaseRequest[Any], sink: AnswerSink, limit: float | None = None) -> PendingCall:
    """Build the call for a request, with the decoder and mode that the request declares."""
    return PendingCall(body, body.decode_answer, body.is_change, sink, None, limit)


def single_attempt(body: BaseRequest[Any], sink: AnswerSink, limit: float | None) -> PendingCall:
    """Build a call that fails if its connection breaks, instead of being sent again."""
    return PendingCall(body, body.decode_answer, NO_RETRY, sink, None, limit)


class PendingReauth:
    """Calls that were refused until the client authenticates again.

    Attributes:
        calls: The calls that wait for a new *proof*: the request that presents the credential.
        is_requested: Whether a new proof should be sent.
        is_wanted: Returns whether a new proof could fix a refusal.
        advised: Returns a refusal with advice on how to fix it.
        rotation_pause: Returns the pause before a denied stream is reopened; None to end it.
    """

    def __init__(self) -> None:
        self.calls: list[PendingCall] = []
        self.is_requested: bool = False
        self.is_wanted: Callable[[CoordinatorError], bool] = lambda error: False
        self.advised: Callable[[CoordinatorError], CoordinatorError] = lambda error: error
        self.rotation_pause: Callable[[CoordinatorError], float | None] = lambda error: None

    def wants(self, error: CoordinatorError) -> bool:
        """Whether a new proof could fix a refusal; if so, request one."""
        wanted = self.is_wanted(error)
        self.is_requested = self.is_requested or wanted
        return wanted

    def holds(self, call: PendingCall, error: CoordinatorError) -> bool:
        """Hold a refused call for a retry if a new proof could fix it; once per call."""
        if not self.wants(error) or call.mode not in (READ, CHANGE):
            return False
        if call.was_reauthenticated or call.sink.done():
            return False
        call.was_reauthenticated = True
        call.refusal = error
        self.calls.append(call)
        return True

    def take(self) -> list[PendingCall]:
        """Remove and return the calls, and clear the request for a proof."""
        calls = self.calls
        self.calls = []
        self.is_requested = False
        return calls


class UncancellableSink:
    """A sink around a future; its call is sent even if the future is cancelled."""

    __slots__ = ("done", "future")

    def __init__(self, future: asyncio.Future[Any]) -> None:
        self.future = future
        self.done = future.done

    def cancelled(self) -> bool:
        return False

    def set_result(self, result: Any, /) -> None:
        self.future.set_result(result)

    def set_exception(self, exception: BaseException, /) -> None:
        self.future.set_exception(exception)


class Sink:
    """The sink of a request that the client sends by itself; subclasses override what they need.

    It discards the answer, but the protocol state logs a missing permission.
    """

    def done(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return False

    def set_result(self, result: Any, /) -> None:
        """Ignore the answer."""

    def set_exception(self, exception: BaseException, /) -> None:
        """Ignore the failure."""


DISCARD = Sink()


class RenewalSink(Sink):
    """Passes the answer of one keepalive to the renewals."""

    def __init__(
        self, renewals: LeaseRenewals, leases: Sequence[int], now: Callable[[], float]
    ) -> None:
        self.call: PendingCall | None = None
        """The keepalive, until it has ended; keeping it would leave a reference cycle."""
        self._renewals = renewals
        self._leases = leases
        self._now = now

    def set_result(self, result: LeaseKeepAliveResult, /) -> None:
        assert self.call is not None
        sent_at, self.call = self.call.sent_at, None
        self._renewals.note_duration(sent_at, self._now())
        self._renewals.answered(self._leases, result.ttls_ms, sent_at)

    def set_exception(self, exception: BaseException, /) -> None:
        self.call = None
        refusal = exception.message if isinstance(exception, PermissionDenied) else ""
        self._renewals.failed(self._leases, self._now(), refusal)


class RefusalLog:
    """Logs a missing permission for a client's own requests, once for each operation."""

    def __init__(self) -> None:
        self._logged: set[type[Struct]] = set()

    def note(self, operation: type[Struct], error: BaseException | None) -> None:
        """Log the error of a request, if it is the operation's first missing permission."""
        if isinstance(error, PermissionDenied) and operation not in self._logged:
            self._logged.add(operation)
            name = operation.__struct_config__.tag
            _log.warning("the client's background request %s was refused: %s", name, error)

    def note_answer(self, operation: type[Struct], answer: asyncio.Future[Any]) -> None:
        """Like `note`, as the callback of a future."""
        if not answer.cancelled():
            self.note(operation, answer.exception())


def note_failure(future: asyncio.Future[Any]) -> None:
    """Retrieve a future's exception, so that asyncio does not log it as unhandled."""
    if not future.cancelled():
        future.exception()


def crash_error(crash: BaseException) -> ClientError:
    """Return the error for callers that depend on a task or callback that has crashed."""
    error = ClientError(f"the client failed unexpectedly: {crash!r}")
    error.__cause__ = crash
    return error


def log_crash(task: asyncio.Task[Any]) -> None:
    """Log the crash of a task that nobody awaits; asyncio does so only once it is collected."""
    if not task.cancelled() and (crash := task.exception()) is not None:
        _log.error("the client's task %r has crashed", task.get_name(), exc_info=crash)


def start_task(work: Coroutine[Any, Any, None], name: str | None = None) -> asyncio.Task[None]:
    """Start a task that nobody awaits, and log it if it crashes."""
    task = asyncio.create_task(work, name=name)
    task.add_done_callback(log_crash)
    return task


@contextlib.contextmanager
def contained(action: str) -> Iterator[None]:
    """Log an exception of the block instead of raising it; the block must not await."""
    try:
        yield
    except (Exception, asyncio.CancelledError):
        with contextlib.suppress(Exception):  # The program's log handler may be what has failed.
            _log.exception("%s failed", action)
