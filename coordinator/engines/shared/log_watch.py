"""Detects that the shared log has been silent so long that clients should try another replica."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from coordinator.node.faults.serving import Cause, ServingState
from coordinator_sdk.errors import NoLeader

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.engines.shared.core.sequencer import SharedSequencer

_log = logging.getLogger("coordinator.node.shared_log")

SILENT_MS: Final = 3000
"""Silence after which requests are refused. A healthy log delivers a batch every second."""


class LogWatch(ServingState):
    """Checks on every tick whether the log answers, and counts changes of the replica on duty.

    Args:
        sequencer: Knows when the log last answered.
        system: Display name of the system that keeps the log.
        boottime_ns: A monotonic clock that includes suspended time.
    """

    def __init__(
        self, sequencer: SharedSequencer, system: str, *, boottime_ns: Callable[[], int]
    ) -> None:
        super().__init__(boottime_ns)
        self._sequencer = sequencer
        self._system = system
        self._heard_ns = boottime_ns()
        self._began_ms = -1
        self._was_silent = False
        self._duty_replica = 0

    def _has_contact(self) -> bool:
        return self._sequencer.is_connected

    def _silence_cause(self) -> Cause:
        return Cause.NO_LEADER

    def _silence_error(self) -> NoLeader:
        is_shut_out = self._sequencer.liveness.shut_out_ms > self._sequencer.silent_ms
        failure = "has accepted no write from" if is_shut_out else "has not responded to"
        return NoLeader(
            f"{self._system}, which stores the log, {failure} this replica for "
            f"{self._silent_ms / 1000:.0f} s",
            leaderless_ms=self._silent_ms,
            silent=[],
        )

    def _measure_silence(self, now_ms: int) -> int:
        duty_replica = self._sequencer.place.duty_replica
        if duty_replica not in (0, self._duty_replica):
            self._duty_replica = duty_replica
            self.leaders_seen += 1
            _log.info(
                "replica %016x is on duty in term %d", duty_replica, self._sequencer.place.term
            )
        if self._began_ms < 0:
            self._began_ms = now_ms
        # A replica that reads but cannot write, as at a limit of connections, serves no better.
        silent_ms = max(self._sequencer.silent_ms, self._sequencer.liveness.shut_out_ms)
        silent_ms = min(silent_ms, now_ms - self._began_ms)
        clock_ns = self._boottime_ns()
        is_silent = silent_ms > SILENT_MS
        if not is_silent:
            self._heard_ns = clock_ns - 1_000_000 * silent_ms
        # This takes two ticks, so that the backlog is read first after a process pause.
        is_lost = is_silent and self._was_silent
        self._was_silent = is_silent
        return max(1, (clock_ns - self._heard_ns) // 1_000_000) if is_lost else 0
