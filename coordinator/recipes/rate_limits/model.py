"""The API's views of rate limits. Pure.

See `coordinator.recipes.rate_limits.budgets` for their records and rules.
"""

from __future__ import annotations

from coordinator.recipes.rate_limits.budgets import BUDGETS, decode_budget
from coordinator.state.domain import Records
from coordinator.state.grants.grant_views import PermitView
from coordinator_sdk.protocol.limits import LimitHolder, LimitInfo, LimitWaiter


class LimitView(PermitView[LimitInfo, LimitHolder]):
    """Builds the `LimitInfo` that clients get."""

    def _summary(self, records: Records, namespace: str, name: str) -> LimitInfo:
        info = LimitInfo(namespace, name)
        record = records.get(BUDGETS.limit_key(namespace, name))
        if record is not None:
            budget = decode_budget(record.value)
            info.rate, info.per_ms, info.burst = budget.pace
            info.taken, info.free = budget.taken, budget.free
            info.waiting = records.count(*BUDGETS.waiters(namespace, name))
        return info


VIEW = LimitView(BUDGETS, LimitHolder, LimitWaiter)
