"""Requests on their way, and where their answers go.

Pure.
"""

from __future__ import annotations

# ruff: noqa: TC004 - a call is never encoded, so nothing evaluates its annotations
from typing import TYPE_CHECKING, Any, Protocol

from msgspec import Struct

from ..errors import CoordinatorError, NotApplied

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Sequence

    from msgspec import Raw

    from ..protocol.kv import LeaseKeepAliveResult
    from ..protocol.requests import BaseRequest
    from .client_stream import ClientStream
    from .renewal import LeaseRenewals

READ, CHANGE, BEAT, NOTICE = 0, 1, 2, 3
"""What a broken connection means for a call: a read is sent again, a change too, under its old id;
a beat fails, and a notice, which gets no answer, is dropped. The first two are those of
`BaseRequest.is_change`."""

LEAVE_SECONDS = 5.0
"""How long the end of a body waits for an answer, at most."""


def nothing(raw: Raw) -> None:
    """The decoder of an answer without content."""


class AnswerSink(Protocol):
    """Where an answer goes."""

    def done(self) -> bool:
        """Whether it has its answer, or wants none any more."""

    def cancelled(self) -> bool:
        """Whether it wants none any more."""

    def set_result(self, result: Any, /) -> None:
        """Take the answer."""

    def set_exception(self, exception: BaseException, /) -> None:
        """Take the failure."""


class PendingCall(Struct, eq=False):
    """One request until its answer.

    Attributes:
        body: The operation.
        decode: Makes the result of the answer's bytes.
        mode: ``READ``, ``CHANGE``, ``BEAT`` or ``NOTICE``.
        sink: Where the answer goes.
        stream: The stream that it opens.
        limit: Seconds until it gives up; None for the client's policy.
        id: Its id, 0 until it is sent for the first time.
        waits_from: When it was first held back, 0 if it was sent at once.
        sent_at: When it was first sent.
        attempts: How often the cluster asked to try later.
        refusal: The answer that asked to try later, until it is sent again.
        in_doubt: Whether a connection broke between its sending and its answer.
        moves: How often its member was left because it got no answer there.
        is_reproved: Whether it was sent again after the client proved anew who it is.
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
    moves: int = 0
    is_reproved: bool = False

    def fail(self, error: BaseException) -> None:
        """Fail the call, unless it is finished or cancelled."""
        if not self.sink.done():
            self.sink.set_exception(error)

    def goes_on(self, error: CoordinatorError) -> bool:
        """Whether a refusal asks to try later, which may leave the call in doubt."""
        if not (error.retryable or error.details.get("ask_again")):
            return False
        self.in_doubt = self.in_doubt or not isinstance(error, NotApplied)
        return True


def call_for(body: BaseRequest[Any], sink: AnswerSink, limit: float | None = None) -> PendingCall:
    """Make the call of a request: what it declares says how it is decoded, and sent again."""
    return PendingCall(body, body.decode_answer, body.is_change, sink, None, limit)


class Unproven:
    """Calls that were refused because the cluster wants to be told again who asks.

    Attributes:
        calls: Those that wait for it.
        is_asked: Whether somebody should see to it.
        is_wanted: Tells whether a refusal means that, and something can be done about it.
        advised: Gives a refusal with what mends it.
    """

    def __init__(self) -> None:
        self.calls: list[PendingCall] = []
        self.is_asked: bool = False
        self.is_wanted: Callable[[CoordinatorError], bool] = lambda error: False
        self.advised: Callable[[CoordinatorError], CoordinatorError] = lambda error: error

    def wants(self, error: CoordinatorError) -> bool:
        """Whether a refusal means that; it is then seen to."""
        wanted = self.is_wanted(error)
        self.is_asked = self.is_asked or wanted
        return wanted

    def holds(self, call: PendingCall, error: CoordinatorError) -> bool:
        """Keep a refused call, if proving anew may mend it; each call once."""
        if not self.wants(error) or call.mode not in (READ, CHANGE):
            return False
        if call.is_reproved or call.sink.done():
            return False
        call.is_reproved, call.refusal = True, error
        self.calls.append(call)
        return True

    def take(self) -> list[PendingCall]:
        """Take the calls out; nothing is asked for any more."""
        calls, self.calls, self.is_asked = self.calls, [], False
        return calls


class Firm:
    """A future whose call is made even if nobody waits for it any more."""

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
    """Takes an answer, and does nothing with it; a subclass says what it does with which."""

    def done(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return False

    def set_result(self, result: Any, /) -> None:
        """Take the answer."""

    def set_exception(self, exception: BaseException, /) -> None:
        """Take the failure."""


NOBODY = Sink()


class Beat(Sink):
    """Hands the answer of one keepalive to the renewals."""

    def __init__(
        self, renewals: LeaseRenewals, leases: Sequence[int], now: Callable[[], float]
    ) -> None:
        self.call: PendingCall | None = None
        self._renewals, self._leases, self._now = renewals, leases, now

    def set_result(self, result: LeaseKeepAliveResult, /) -> None:
        assert self.call is not None
        self._renewals.answered(self._leases, result.ttls_ms, self.call.sent_at)

    def set_exception(self, exception: BaseException, /) -> None:
        self._renewals.failed(self._leases, self._now())


def note_failure(future: asyncio.Future[Any]) -> None:
    """Note that a failure has been seen, so that asyncio does not complain about it."""
    if not future.cancelled():
        future.exception()
