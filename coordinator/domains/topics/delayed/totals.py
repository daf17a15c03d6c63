"""Counts the messages that are still to be published."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.totals.tally import Tally
from coordinator.domains.topics import model
from coordinator.domains.topics.delayed import records

if TYPE_CHECKING:
    from coordinator.metrics import Metrics
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue


class DelayedTally(Tally):
    """Counts delayed messages.

    Attributes:
        delayed: How many there are.
    """

    domain = model.DOMAIN
    kinds = (records.KIND,)

    def __init__(self) -> None:
        self.delayed = 0

    def register(self, metrics: Metrics, node: Node) -> None:
        """Register the metric."""
        metrics.gauge(
            "coordinator_messages_planned",
            "Delayed messages awaiting publication.",
            lambda: self.delayed,
        )

    def clear(self) -> None:
        """Reset the count."""
        self.delayed = 0

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a message that was planned, published or cancelled."""
        self.delayed += (after is not None) - (before is not None)
