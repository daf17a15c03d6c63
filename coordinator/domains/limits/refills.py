"""The leader's duty for rate limits: it proposes refills, but only useful ones.

No entry is made for a limit that nobody uses, nor for one that has enough for all requests.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.duties import RangeScan, is_on_duty
from coordinator.api.reading import NowView
from coordinator.domains.limits.budgets import BUDGETS, BURST_PARTS, all_due, decode_budget
from coordinator.domains.limits.commands import LimitRefill
from coordinator.state.grants.grant_records import decode_waiter
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.node.node import Node

LIMITS_PER_TICK: Final = 200
"""Most limits that one tick checks; the next tick continues with the others."""
RETRY_MS: Final = 1000
"""Delay before a refill is repeated that may have been dropped on its way into the log."""


class Refills:
    """Proposes refills while its member leads.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._proposed_ms: dict[bytes, int] = {}
        """When a refill was last proposed, by the limit's ``due`` key."""
        self._scan = RangeScan(LIMITS_PER_TICK)

    def tick(self) -> None:
        """Check the limits that are marked for a refill; to be called often."""
        node, replica = self._node, self._node.replica
        if not is_on_duty(node):
            self._proposed_ms = {}
            return
        view = NowView(node.keyspace)
        before, self._proposed_ms = self._proposed_ms, {}
        for record in self._scan.next_page(view, *all_due()):
            proposed_ms = before.get(record.key, -RETRY_MS)
            try:
                _, _, _, namespace, name = map(str, systemkey.unpack(record.key))
                if self._needs_refill(view, namespace, name, proposed_ms):
                    proposed_ms = replica.now_ms
                    refill = LimitRefill(namespace, name, node.term, proposed_ms)
                    replica.propose_internal(refill, "refill")
            except Exception as error:
                node.containment.report(
                    "Refilling a rate limit", error, record.key, is_retried=True
                )
            self._proposed_ms[record.key] = proposed_ms

    def _needs_refill(self, view: NowView, namespace: str, name: str, proposed_ms: int) -> bool:
        """Return whether to refill now; for a waiter, only once that would grant it."""
        term, now_ms = self._node.term, self._node.replica.now_ms
        stored = view.get(BUDGETS.limit_key(namespace, name))
        if stored is None:
            return False
        budget = decode_budget(stored.value)
        is_in_flight = (budget.term, budget.clock_ms) < (term, proposed_ms)
        if is_in_flight and now_ms - proposed_ms < RETRY_MS:
            return False
        if budget.term != term or budget.used * BURST_PARTS >= budget.burst:
            return True
        waiters = view.scan(*BUDGETS.waiters(namespace, name), limit=1)
        budget.refill(term, now_ms)
        return not waiters or budget.free >= decode_waiter(waiters[0].value).permits
