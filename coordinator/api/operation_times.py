"""How long each operation takes, until its answer is ready to be sent.

Measuring begins when somebody asks for it: until then it costs a request nothing but a look.
"""

from __future__ import annotations

from dataclasses import dataclass
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.auth.caller import Caller
from coordinator.api.slow_requests import SLOW_SECONDS, SlowRequests
from coordinator.metrics import Histogram

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from coordinator.api.connection import Responder
    from coordinator.metrics import Labels

    Serve = Callable[[Any, int, Any], None]

BOUNDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0)
"""Buckets of an operation, in seconds."""


@dataclass(frozen=True, slots=True)
class Timer:
    """The durations of one operation, and the log that its slow requests go to."""

    operation: str
    slow: SlowRequests
    times: Histogram


Clocks = dict[int, tuple[float, Timer, Caller, Any]]
"""When requests without an answer began, by id, and who asked for what."""


class OperationTimes:
    """Measures the operations of a dispatcher's table.

    Args:
        table: What serves each type of request, as far as there were any.
        kinds: All types.

    Attributes:
        slow: The slowest of them.
    """

    def __init__(self, table: dict[type[Any], Serve], kinds: Collection[type[Any]]) -> None:
        self._table = table
        self._kinds = kinds
        self._times: dict[type[Any], Timer] = {}
        self.slow = SlowRequests()

    def begin(self) -> None:
        """Measure from now on; may be called again."""
        if self._times:
            return
        self.slow.begin()
        for kind in self._kinds:
            self._times[kind] = Timer(str(kind.__struct_config__.tag), self.slow, Histogram(BOUNDS))
        for kind, serve in self._table.items():
            self._table[kind] = self.measured(kind, serve)

    def measured(self, kind: type[Any], serve: Serve) -> Serve:
        """Give what serves a type of request and measures it, if that has begun."""
        return _timed(serve, self._times[kind]) if self._times else serve

    def start_first(self, connection: Responder, kind: type[Any], id: int, body: Any) -> None:
        """Note that requests were taken together, past the table: the first stands for all."""
        if self._times and connection.clocks is not None:
            connection.clocks[id] = perf_counter(), self._times[kind], connection.caller, body

    def read(self) -> Iterable[tuple[Labels, Histogram]]:
        """Give the times of the operations that somebody asked for."""
        for timer in self._times.values():
            if any(timer.times.counts):
                yield (("operation", timer.operation),), timer.times


def _timed(serve: Serve, timer: Timer) -> Serve:
    def timed(connection: Responder, id: int, body: Any) -> None:
        clocks = connection.clocks
        if clocks is not None:
            clocks[id] = perf_counter(), timer, connection.caller, body
        serve(connection, id, body)

    return timed


def stop(clocks: Clocks, id: int) -> None:
    """Count the time of a request that is answered now, if it is measured."""
    started = clocks.pop(id, None)
    if started is not None:
        began, timer, caller, body = started
        seconds = perf_counter() - began
        timer.times.observe(seconds)
        if seconds >= SLOW_SECONDS:
            timer.slow.note(timer.operation, body, caller, seconds)
