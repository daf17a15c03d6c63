"""The leader's part in rate limits: it tells how much time has passed, where that is of use.

No entry is made for a limit that nobody uses, nor for one that has enough for all who ask.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.duties import RangeScan, is_on_duty
from coordinator.api.reading import NowView
from coordinator.domains.limits.budgets import BUDGETS, BURST_PARTS, all_due, decode_budget
from coordinator.domains.limits.commands import LimitRefill
from coordinator.replica.grant_records import decode_waiter
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.node.node import Node

LOOKS_PER_TICK: Final = 200
"""At so many limits the leader looks at a time; at the others in the next ticks."""
RETRY_MS: Final = 1000
"""When to tell the time again that may have got lost on its way into the log."""


class Refills:
    """Proposes that units come back, while its member leads.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._proposed_ms: dict[bytes, int] = {}
        """By the key that says to look at a limit, when it was last told the time."""
        self._scan = RangeScan(LOOKS_PER_TICK)

    def tick(self) -> None:
        """Look at limits that are short of units; to be called often."""
        node, replica = self._node, self._node.replica
        if not is_on_duty(node):
            self._proposed_ms = {}
            return
        view = NowView(node.keyspace)
        before, self._proposed_ms = self._proposed_ms, {}
        for record in self._scan.next_page(view, *all_due()):
            _, _, _, namespace, name = map(str, systemkey.unpack(record.key))
            proposed_ms = before.get(record.key, -RETRY_MS)
            if self._is_of_use(view, namespace, name, proposed_ms):
                proposed_ms = replica.now_ms
                refill = LimitRefill(namespace, name, node.term, proposed_ms)
                replica.propose_internal(refill, "refill")
            self._proposed_ms[record.key] = proposed_ms

    def _is_of_use(self, view: NowView, namespace: str, name: str, proposed_ms: int) -> bool:
        """Tell whether somebody could go on if a limit were told the time now."""
        term, now_ms = self._node.term, self._node.replica.now_ms
        stored = view.get(BUDGETS.limit_key(namespace, name))
        if stored is None:
            return False
        budget = decode_budget(stored.value)
        is_on_its_way = (budget.term, budget.clock_ms) < (term, proposed_ms)
        if is_on_its_way and now_ms - proposed_ms < RETRY_MS:
            return False
        if budget.term != term or budget.used * BURST_PARTS >= budget.burst:
            return True
        waiters = view.scan(*BUDGETS.waiters(namespace, name), limit=1)
        budget.refill(term, now_ms)
        return bool(waiters) and budget.free >= decode_waiter(waiters[0].value).permits
