"""Mutations that affect writes whose outcome stays unknown for a long time."""

from __future__ import annotations

from typing import Any

from coordinator.node.cluster_view import ClusterView
from coordinator.replica.effects import Proposal

FOR_EVER_MS = 1 << 60


def keep_for_ever(propose: Any) -> Any:
    """A change waits for a leader as long as it takes, though nobody waits for the change."""

    def mutant(self: ClusterView, proposal: Proposal) -> None:
        proposal.until_ms = FOR_EVER_MS
        propose(self, proposal)

    return mutant
