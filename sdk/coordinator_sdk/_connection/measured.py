"""The connection of a client with telemetry."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from ..errors import AcquireTimeout
from ..protocol.tickets import GRANTED, TicketState
from .connection import ClusterConnection
from .events import Telemetry, call_telemetry

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from ..protocol.requests import BaseRequest
    from .client_stream import ClientStream

    EndCallbacks = Sequence[Callable[[BaseException | None], object]]
    """The callbacks for the end of an operation, which get its error."""

T = TypeVar("T")


class MeasuredConnection(ClusterConnection):
    """Measures each awaited operation, including retries; waiting for a lock counts as one.

    An exception in telemetry is logged, and does not affect the caller.
    """

    def call(self, body: BaseRequest[T], limit: float | None = None) -> asyncio.Future[T]:
        ends = self._begin_operation(body)
        try:
            # The base class's method: a successor's own would measure it again.
            answer = ClusterConnection.call(self.here(), body, limit)
        except BaseException as error:
            _end(ends, error)
            raise
        answer.add_done_callback(partial(_answered, ends))
        return answer

    def measure(self, body: BaseRequest[Any], answer: asyncio.Future[Any]) -> None:
        answer.add_done_callback(partial(_answered, self._begin_operation(body)))

    def open(self, stream: ClientStream[Any], limit: float | None = None) -> None:
        if stream.awaited is not None:
            ends = self._begin_operation(stream.request())
            stream.awaited.add_done_callback(partial(_answered, ends))
        super().open(stream, limit)

    def _begin_operation(self, body: BaseRequest[Any]) -> EndCallbacks:
        operation = str(body.__struct_config__.tag)
        return [_Measurement(telemetry, operation).end for telemetry in self.reporter.telemetry]


class _Measurement:
    """Reports one operation to one collector.

    In a greenlet, the collector's ``begin`` may yield and return after the operation has ended.
    """

    def __init__(self, telemetry: Telemetry, operation: str) -> None:
        self._early_outcomes: list[BaseException | None] = []
        self._on_end: Callable[[BaseException | None], object] = self._early_outcomes.append
        call_telemetry(self._begin, telemetry, operation)

    def _begin(self, telemetry: Telemetry, operation: str) -> None:
        self._on_end = telemetry.begin(operation)
        if self._early_outcomes:
            self.end(self._early_outcomes.pop())

    def end(self, error: BaseException | None) -> None:
        """Report the outcome, as soon as ``begin`` has returned."""
        self._on_end(error)


def _answered(ends: EndCallbacks, answer: asyncio.Future[Any]) -> None:
    if answer.cancelled():
        _end(ends, asyncio.CancelledError())
        return
    error = answer.exception()
    if error is None and isinstance(ticket := answer.result(), TicketState):
        if ticket.state != GRANTED:
            error = AcquireTimeout(ticket.reason)
    _end(ends, error)


def _end(ends: EndCallbacks, error: BaseException | None) -> None:
    for end in ends:
        call_telemetry(end, error)
