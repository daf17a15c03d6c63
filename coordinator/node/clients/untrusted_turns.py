"""Gives callers without a login and visitors a bounded part of the member's time.

Their work runs at once until it has used a slice of time. It then pauses for a quarter of that
time, and for up to twice that time while the member has other work. Among those who wait, whoever
has used the least time goes first, so a login does not queue behind somebody's costly requests.

On a saturated member, one turn of the event loop outlasts any pause. The next slice then grows with
the time that others have had, so that the share stays the same.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
import time
from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

SLICE_SECONDS: Final = 0.004
SLICE_SECONDS_MAX: Final = 0.05
REST_FACTOR: Final = 2
REST_SECONDS_MAX: Final = 0.2
"""A long garbage collection during a slice must not stop logins for long."""
PAUSES_PER_REST: Final = 8
"""A rest ends after the first of these pauses in which the member was mostly idle."""


class UntrustedTurns:
    """Runs the work of untrusted callers, each account's in the order of its arrival.

    Args:
        clock: Returns the elapsed time in seconds. Processor time would leave other clients too
            little on a busy machine.
        processor_clock: Returns the processor time that the member has used, in seconds.
    """

    def __init__(
        self,
        clock: Callable[[], float] = time.perf_counter,
        processor_clock: Callable[[], float] = time.process_time,
    ) -> None:
        self._clock = clock
        self._processor_clock = processor_clock
        self._queues: dict[str, deque[Callable[[], object]]] = {}
        self._order: list[tuple[float, int, str]] = []
        """A heap of the accounts, by the time that they have used and then by their arrival."""
        self._arrivals = itertools.count()
        self._start_s = 0.0
        """The time that a new account is taken to have used."""
        self._spent_s = 0.0
        self._is_busy = False

    def run(self, account: str, work: Callable[[], object]) -> None:
        """Do a bounded piece of work now, or when it is the account's turn."""
        if account not in self._queues:
            self._queues[account] = deque()
            heapq.heappush(self._order, (self._start_s, next(self._arrivals), account))
        self._queues[account].append(work)
        if not self._is_busy:
            self._advance()

    def charge(self, seconds: float) -> None:
        """Add the estimated time of work that happens outside of `run`."""
        self._spent_s += seconds

    async def wait(self, account: str, seconds: float) -> None:
        """Wait for an account's turn, to do work that takes about that long."""
        turn = asyncio.Event()

        def begin() -> None:
            self.charge(seconds)
            turn.set()

        self.run(account, begin)
        await turn.wait()

    def _advance(self, slice_s: float = SLICE_SECONDS) -> None:
        self._is_busy = True
        try:
            while self._order and self._spent_s < slice_s:
                self._run_next()
        finally:
            self._is_busy = bool(self._order)
            if self._is_busy:
                rest_s = min(self._spent_s * REST_FACTOR, REST_SECONDS_MAX)
                self._spent_s = 0.0
                self._pause(rest_s / PAUSES_PER_REST, rest_s)

    def _pause(self, pause_s: float, rest_s: float) -> None:
        began_s = self._processor_clock()

        def end() -> None:
            worked_s = self._processor_clock() - began_s
            left_s = rest_s - max(pause_s, worked_s)
            if left_s > 0 and worked_s > pause_s / 2:
                self._pause(pause_s, left_s)
            else:
                self._advance(min(max(SLICE_SECONDS, worked_s / REST_FACTOR), SLICE_SECONDS_MAX))

        asyncio.get_running_loop().call_later(pause_s, end)

    def _run_next(self) -> None:
        used_s, _, account = heapq.heappop(self._order)
        self._start_s = max(self._start_s, used_s)
        queue = self._queues[account]
        if not queue:  # An account is remembered until the others have used as much time.
            del self._queues[account]
            return
        before_s = self._spent_s
        began_s, processor_began_s = self._clock(), self._processor_clock()
        try:
            queue.popleft()()
        finally:
            # Waiting for a core is not the account's fault, and would put it behind a whole crowd.
            cost_s = self._spent_s - before_s + self._processor_clock() - processor_began_s
            self._spent_s += self._clock() - began_s
            heapq.heappush(self._order, (used_s + cost_s, next(self._arrivals), account))
            # Otherwise a steady flow of new accounts would keep the older ones waiting for good.
            self._start_s += cost_s / len(self._order)
