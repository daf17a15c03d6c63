"""Measure how long each operation takes until its answer is ready to be sent.

Measuring starts when the durations are first requested. Until then it costs a request one check.
"""

from __future__ import annotations

from dataclasses import dataclass
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.login.caller import Caller
from coordinator.api.slow_requests import SLOW_SECONDS, SlowRequests
from coordinator.metrics import Histogram

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from coordinator.api.connection import Responder
    from coordinator.metrics import Labels

    Serve = Callable[[Any, int, Any], None]

BOUNDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0)
"""Histogram buckets, in seconds."""


@dataclass(frozen=True, slots=True)
class Timer:
    """The durations of one operation, and the log that its slow requests go to."""

    operation: str
    slow: SlowRequests
    times: Histogram


Clocks = dict[int, tuple[float, Timer, Caller, Any]]
"""For each pending request by id: its start time, timer, caller and body."""


class OperationTimes:
    """Measures the operations of a dispatcher's table.

    Args:
        table: The handlers built so far, by request type.
        kinds: All request types.

    Attributes:
        slow: The slowest requests.
    """

    def __init__(self, table: dict[type[Any], Serve], kinds: Collection[type[Any]]) -> None:
        self._table = table
        self._kinds = kinds
        self._times: dict[type[Any], Timer] = {}
        self.slow = SlowRequests()

    def begin(self) -> None:
        """Start measuring; further calls have no effect."""
        if self._times:
            return
        self.slow.begin()
        for kind in self._kinds:
            self._times[kind] = Timer(str(kind.__struct_config__.tag), self.slow, Histogram(BOUNDS))
        for kind, serve in self._table.items():
            self._table[kind] = self.measured(kind, serve)

    def measured(self, kind: type[Any], serve: Serve) -> Serve:
        """Wrap a handler so that it is timed, if measuring has started."""
        return _timed(serve, self._times[kind]) if self._times else serve

    def read(self) -> Iterable[tuple[Labels, Histogram]]:
        """Yield the histogram of each operation that has been measured at least once."""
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


def record(began: float, timer: Timer, caller: Caller, body: Any) -> None:
    """Record the duration of a request that has ended, given its entry of `Clocks`."""
    seconds = perf_counter() - began
    timer.times.observe(seconds)
    if seconds >= SLOW_SECONDS:
        timer.slow.record(timer.operation, body, caller, seconds)
