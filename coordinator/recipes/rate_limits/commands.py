"""The commands that change a rate limit, as the state machine applies them. Pure.

The commands are implemented in `coordinator.recipes.rate_limits.budgets`.
"""

from __future__ import annotations

from coordinator.recipes.rate_limits.budgets import BUDGETS, LimitRefill
from coordinator.state.domain import Domain, DomainCommand
from coordinator.state.grants.permits import resized_bytes
from coordinator.state.permissions.rules import allowed, listing, or_own_grant, or_own_ticket
from coordinator.state.quotas.kinds import Accounting, objects, overhead
from coordinator_sdk.protocol.limits import (
    LimitCancel,
    LimitCharge,
    LimitGet,
    LimitList,
    LimitRemove,
    LimitResize,
    LimitSettle,
    LimitTake,
    LimitTicket,
)

_OWN = allowed("limit:take", owners=BUDGETS.sessions)

DOMAIN = Domain(
    BUDGETS.domain,
    commands={
        LimitTake: DomainCommand(BUDGETS.acquire, _OWN),
        LimitSettle: DomainCommand(BUDGETS.settle, or_own_grant(_OWN, BUDGETS.domain)),
        LimitCancel: DomainCommand(BUDGETS.cancel, or_own_ticket(_OWN, BUDGETS.sessions)),
        LimitResize: DomainCommand(BUDGETS.resize, allowed("limit:operate")),
        LimitRefill: DomainCommand(BUDGETS.refill, None),
        LimitCharge: DomainCommand(BUDGETS.charge, allowed("limit:take")),
        LimitRemove: DomainCommand(BUDGETS.remove, allowed("limit:operate")),
    },
    queries={
        LimitTicket: allowed("limit:take", "limit:read"),
        LimitGet: allowed("limit:read"),
        LimitList: listing("limit:read", "limits"),
    },
    on_lease_end=BUDGETS.on_lease_end,
    on_timer=BUDGETS.on_timer,
    on_removal=BUDGETS.on_removal,
    on_return=BUDGETS.on_return,
    accounting=Accounting(
        kinds={
            "limit": objects("rate limits", resized_bytes),
            "due": overhead("rate limits", namespace_at=3),
        },
        essential=(LimitSettle, LimitCancel, LimitRemove),
    ),
)
