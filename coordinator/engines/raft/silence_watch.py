"""Lets the leader detect members that have fallen silent, so that their clients can leave early.

Silence counts only while a majority answers steadily. Otherwise, the member that is last to answer
after a pause of the leader or of the whole cluster would lose its clients.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.engines.raft.leader_watch import majority_heard_ms
from coordinator.state.machine import membership

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.node.peers.silence_reports import SilenceReports
    from coordinator.raft import RaftCore

SILENCE_TIMEOUTS: Final = 0.75
"""The silence that is reported, in election timeouts. The client's own test adds to it."""
PAUSE_TIMEOUTS: Final = 0.5
"""The gap in the majority's answers, in election timeouts, after which the count starts again."""


class SilenceWatch:
    """Reports each period of another member's silence once, while this member leads.

    Args:
        core: The Raft core.
        heard_ms: When each member was last heard from, on the replica's clock.
        reports: Spreads the reports.
        timeout_ms: The election timeout.
    """

    def __init__(
        self, core: RaftCore, heard_ms: Mapping[int, int], reports: SilenceReports, timeout_ms: int
    ) -> None:
        self._core = core
        self._heard_ms = heard_ms
        self._reports = reports
        self._timeout_ms = timeout_ms
        self._former_leader = 0
        self._majority_ms: int | None = None
        """When a majority was last heard from; None unless this member led at the last tick."""
        self._steady_since_ms = 0
        self._reported: dict[int, int] = {}
        """The members that were reported, and when each was last heard from before that."""

    def tick(self, now_ms: int) -> None:
        """Report the members whose silence has reached the limit."""
        core = self._core
        if not core.is_leader:
            self._former_leader = core.lead or self._former_leader
            self._majority_ms = None
            self._reported.clear()
            return
        cutoff_ms = self._track_majority(now_ms) - SILENCE_TIMEOUTS * self._timeout_ms
        is_steady = self._steady_since_ms < cutoff_ms
        members = membership.configured(core.configuration)
        others = {member: self._heard_ms.get(member, 0) for member in members}
        others.pop(core.id, None)
        self._reported = {one: self._reported[one] for one in others if one in self._reported}
        silent = {
            member: heard_ms
            for member, heard_ms in others.items()
            if heard_ms < cutoff_ms and self._reported.get(member) != heard_ms
            # The election has already shown that a majority did not hear the former leader.
            if is_steady or member == self._former_leader
        }
        self._former_leader = 0
        if silent:
            self._reported.update(silent)
            self._reports.publish(list(silent), [one for one in others if one not in silent])

    def _track_majority(self, now_ms: int) -> int:
        """Return when a majority was last heard from, and start the count again after a gap."""
        majority_ms = majority_heard_ms(self._core, self._heard_ms, now_ms)
        previous_ms, self._majority_ms = self._majority_ms, majority_ms
        if previous_ms is None or majority_ms - previous_ms > PAUSE_TIMEOUTS * self._timeout_ms:
            self._steady_since_ms = majority_ms
        return majority_ms
