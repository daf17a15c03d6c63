"""Counts sessions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.totals.tally import Tally
from coordinator.state.sessions import records

if TYPE_CHECKING:
    from coordinator.metrics import Metrics
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue


class SessionTally(Tally):
    """Counts the live sessions, and all that were opened."""

    domain = records.DOMAIN
    kinds = ("session",)

    def __init__(self) -> None:
        self._sessions = 0
        self._opened = 0

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metrics of sessions."""
        metrics.gauge("coordinator_sessions", "Live sessions.", lambda: self._sessions)
        metrics.counter(
            "coordinator_sessions_opened_total", "Sessions opened.", lambda: self._opened
        )

    def clear(self) -> None:
        """Forget the sessions."""
        self._sessions = 0

    def add(self, kind: str, record: KeyValue) -> None:
        """Count a session."""
        self._sessions += 1

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a session that was opened or has ended."""
        self._sessions += (after is not None) - (before is not None)
        self._opened += before is None
