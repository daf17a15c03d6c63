"""Count the requests that a member fails to serve, and time a sample of its writes."""

from __future__ import annotations

from time import perf_counter
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import (
    Exhausted,
    Internal,
    OutcomeUnknown,
    Unavailable,
)

if TYPE_CHECKING:
    from coordinator.replica.effects import Done
    from coordinator.state.machine.requests import Outcome

SERVER_ERRORS: Final = (Unavailable, OutcomeUnknown, Exhausted, Internal)
"""The errors that count. The others, such as a missing key, are ordinary answers."""


class Traffic:
    """The errors and write latency of one member.

    Attributes:
        errors: The number of requests that failed with a server error.
        wants_sample: Whether the next write is timed. Timing every write would slow all of them.
        timed_writes: The number of writes that were timed.
        timed_write_seconds: Their total time from proposal to outcome.
    """

    __slots__ = ("errors", "timed_write_seconds", "timed_writes", "wants_sample")

    def __init__(self) -> None:
        self.errors = 0
        self.wants_sample = False
        self.timed_writes = 0
        self.timed_write_seconds = 0.0

    def count_failure(self, error: BaseException) -> None:
        """Count a failed request, unless its error is an ordinary answer."""
        if isinstance(error, SERVER_ERRORS):
            self.errors += 1

    def timed(self, done: Done) -> Done:
        """Wrap the callback of a write, so that the time from now until its outcome is counted."""
        self.wants_sample = False
        began = perf_counter()

        def answer(outcome: Outcome) -> None:
            self.timed_writes += 1
            self.timed_write_seconds += perf_counter() - began
            done(outcome)

        return answer
