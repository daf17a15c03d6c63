"""Mutations of the counting and ordering of permits."""

from __future__ import annotations

from typing import Any

from coordinator.state.grants.grant_records import Limit, PermitWaiter
from coordinator.state.grants.permits import PermitQueue


def count_every_request_as_one(grant: Any) -> Any:
    def mutant(
        self: PermitQueue,
        txn: Any,
        namespace: str,
        name: str,
        waiter: PermitWaiter,
        session: int,
        limit: Limit,
    ) -> Any:
        taken = limit.taken
        token = grant(self, txn, namespace, name, waiter, session, limit)
        limit.taken = taken + 1
        return token

    return mutant


def let_small_requests_pass(head: Any) -> Any:
    """A request that fits is granted, although others are waiting."""
    return lambda self, txn, namespace, name: []


def keep_what_is_given_back(serve: Any) -> Any:
    """Permits that come back still count as taken."""
    return lambda self, txn, namespace, name, returned=0: serve(self, txn, namespace, name)
