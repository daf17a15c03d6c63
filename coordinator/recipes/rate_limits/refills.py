"""The leader task for rate limits: it proposes refills, but only useful ones.

No entry is made for a limit that nobody uses, nor for one that has enough for all requests.

The exception is a change of leader, which would discard what an idle limit has accrued. The limit's
idle timer keeps its progress across leaders, so the new leader reports that time once: it dates the
first reading of its term back by that much, and then reports the present.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.api.leader_tasks import RangeScan, is_current_leader
from coordinator.api.reading import NowView
from coordinator.recipes.rate_limits.budgets import (
    BUDGETS,
    BURST_PARTS,
    LimitRefill,
    all_due,
    decode_budget,
    due_key,
)
from coordinator.replica.expiry.deadlines import GRACE_MS
from coordinator.state.grants.grant_records import decode_waiter
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.node.node import Node

LIMITS_PER_TICK: Final = 200
"""Most limits that one tick checks; the next tick continues with the others."""
TIMERS_PER_TICK: Final = 2000
"""Most timers among which one tick of a new leader looks for idle limits."""
CARRIED_PER_TICK: Final = 20
"""Most idle limits that one tick of a new leader refills."""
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
        self._term = 0
        self._inherited_timers: list[bytes] = []
        """The timers from before ``_term`` that are still to be checked."""

    def tick(self) -> None:
        """Check the limits that are marked for a refill; to be called often."""
        node, replica = self._node, self._node.replica
        if not is_current_leader(node):
            self._proposed_ms = {}
            self._term, self._inherited_timers = 0, []
            return
        view = NowView(node.keyspace)
        before, self._proposed_ms = self._proposed_ms, {}
        for record in self._scan.next_page(view, *all_due()):
            proposed_ms = before.get(record.key, -RETRY_MS)
            try:
                _, _, _, namespace, name = map(str, systemkey.unpack(record.key))
                if self._needs_refill(view, namespace, name, proposed_ms):
                    proposed_ms = replica.now_ms
                    self._propose(view, namespace, name, self._idle_ms(view, namespace, name))
            except Exception as error:
                node.containment.report(
                    "Refilling a rate limit", error, record.key, is_retried=True
                )
            self._proposed_ms[record.key] = proposed_ms
        self._refill_inherited(view)

    def _propose(self, view: NowView, namespace: str, name: str, idle_ms: int) -> None:
        """Propose a refill that includes ``idle_ms`` from before this term's first reading."""
        term, replica = self._node.term, self._node.replica
        if idle_ms:
            start = LimitRefill(namespace, name, term, replica.now_ms - idle_ms)
            replica.propose_internal(start, "refill")
        replica.propose_internal(LimitRefill(namespace, name, term, replica.now_ms), "refill")
        if stored := view.get(BUDGETS.limit_key(namespace, name)):
            rate, per_ms, burst = decode_budget(stored.value).pace
            # The level cannot decide this, because it may fall while the refill is in flight.
            if burst * per_ms > rate * GRACE_MS:
                replica.clock.count_often()

    def _refill_inherited(self, view: NowView) -> None:
        """Refill some of the limits that were idle under earlier leaders."""
        node, timers = self._node, self._node.machine.timers.records
        if self._term != node.term:
            self._term, self._inherited_timers = node.term, list(timers)
        carried = 0
        for _ in range(min(TIMERS_PER_TICK, len(self._inherited_timers))):
            key = self._inherited_timers.pop()
            if key not in timers or timers[key].domain != BUDGETS.domain:
                continue
            try:
                namespace, _domain, kind, name, *_rest = map(str, systemkey.unpack(key))
                if kind != "limit" or due_key(namespace, name) in self._proposed_ms:
                    continue
                if idle_ms := self._idle_ms(view, namespace, name):
                    self._propose(view, namespace, name, idle_ms)
                    carried += 1
            except Exception as error:
                node.containment.report("Refilling a rate limit", error, key)
            if carried == CARRIED_PER_TICK:
                return

    def _idle_ms(self, view: NowView, namespace: str, name: str) -> int:
        """Return a lower bound of the time since an earlier leader last refilled a limit."""
        key, timers = BUDGETS.limit_key(namespace, name), self._node.machine.timers
        stored, timer = view.get(key), timers.records.get(key)
        if stored is None or timer is None or not timer.counted_from_ms:
            return 0
        budget = decode_budget(stored.value)
        if budget.taken or budget.term in (0, self._node.term):
            return 0
        # Time beyond a full bucket would pay for units that are used while this is proposed.
        idle_ms = min(timers.elapsed_ms - timer.counted_from_ms, timer.duration_ms)
        if BUDGETS.first_waiter(view, namespace, name) is None:
            return idle_ms
        # A waiter has come first. Refills of a limit in use do not restart its timer, so the timer
        # counts only if the level is unchanged. The wall clock can only lower the result.
        if budget.is_contended or budget.used or budget.full_in_ms() != timer.duration_ms:
            return 0
        return max(0, min(idle_ms, self._node.replica.wall_ms - budget.wall_ms))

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
        first = BUDGETS.first_waiter(view, namespace, name)
        budget.refill(term, now_ms)
        return first is None or budget.free >= decode_waiter(first.value).permits
