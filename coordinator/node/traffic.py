"""Count the requests that a member fails to serve, and time a sample of its writes."""

from __future__ import annotations

from time import perf_counter
from typing import TYPE_CHECKING, Any, Final

from coordinator_sdk.errors import (
    Exhausted,
    Internal,
    OutcomeUnknown,
    Unavailable,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.replica.effects import Proposal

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

    def time(self, proposals: list[Proposal]) -> None:
        """Time the first of some proposals that share their batch callback, if they have one."""
        self.wants_sample = False
        running = [perf_counter()]

        def timed(callback: Callable[[Any], None]) -> Callable[[Any], None]:
            def answer(outcome: Any) -> None:
                if running:
                    self.timed_writes += 1
                    self.timed_write_seconds += perf_counter() - running.pop()
                callback(outcome)

            return answer

        first = proposals[0]
        if first.done is not None:
            first.done = timed(first.done)
        if first.answer_all is not None:
            answer_all = timed(first.answer_all)
            for proposal in proposals:
                proposal.answer_all = answer_all
