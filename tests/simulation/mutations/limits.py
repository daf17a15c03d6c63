"""Mutations of the refilling of rate limits."""

from __future__ import annotations

from typing import Any

from coordinator.recipes.rate_limits.budgets import BudgetQueue, LimitRecord


def count_on_with_another_clock(refill: Any) -> Any:
    """A new leader goes on from what the clock of the last one said."""

    def mutant(self: LimitRecord, term: int, clock_ms: int, wall_ms: int = 0) -> None:
        self.term = term
        refill(self, term, clock_ms, wall_ms)

    return mutant


def take_back_what_lost_clients_had(serve: Any) -> Any:
    """What a client had when it was gone is given to others, although it may have used it."""

    def mutant(self: BudgetQueue, txn: Any, namespace: str, name: str, returned: int = 0) -> Any:
        self._settle(txn, namespace, name, returned, 0)

    return mutant
