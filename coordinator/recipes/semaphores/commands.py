"""The commands that change a semaphore, as the state machine applies them. Pure.

The commands are implemented in `coordinator.state.grants.permits`. Semaphores use the permissions
of locks.
"""

from __future__ import annotations

from msgspec import Struct

from coordinator.recipes.semaphores.model import SEMAPHORES
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.grants import finished_tickets
from coordinator.state.grants.permits import resized_bytes
from coordinator.state.grants.visibility import hiding_others
from coordinator.state.permissions.rules import (
    Requester,
    Rule,
    allowed,
    listing,
    or_own_grant,
    or_own_ticket,
)
from coordinator.state.quotas.kinds import Accounting, objects
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreGet,
    SemaphoreList,
    SemaphoreRelease,
    SemaphoreRemove,
    SemaphoreResize,
    SemaphoreTicket,
)

_OWN = allowed("lock:acquire", owners=SEMAPHORES.sessions)


def _may_get(requester: Requester, request: SemaphoreGet) -> bool:
    """Whoever may acquire permits may read how many there are."""
    may, semaphore = requester.rights.may, (request.namespace, request.name)
    return may("lock:read", *semaphore) or (request.limit_only and may("lock:acquire", *semaphore))


def apply_cancel(txn: DomainTxn, command: SemaphoreCancel) -> Struct:
    """Cancel a ticket, which then reports the command's reason."""
    return SEMAPHORES.cancel(txn, command, command.reason)


DOMAIN = Domain(
    SEMAPHORES.domain,
    commands={
        SemaphoreAcquire: DomainCommand(
            SEMAPHORES.acquire, _OWN, is_session_bound=True, is_batched=True
        ),
        SemaphoreRelease: DomainCommand(
            SEMAPHORES.release, or_own_grant(_OWN, SEMAPHORES.domain), is_batched=True
        ),
        SemaphoreCancel: DomainCommand(
            apply_cancel,
            or_own_ticket(
                allowed("lock:acquire", owners=SEMAPHORES.sessions, otherwise="lock:force-release"),
                SEMAPHORES.sessions,
            ),
        ),
        SemaphoreResize: DomainCommand(SEMAPHORES.resize, allowed("lock:force-release")),
        SemaphoreRemove: DomainCommand(SEMAPHORES.remove, allowed("lock:force-release")),
    },
    queries={
        SemaphoreTicket: allowed("lock:acquire", "lock:read"),
        SemaphoreGet: hiding_others(
            Rule("`lock:read`; or `lock:acquire` with `limit_only`", _may_get)
        ),
        SemaphoreList: hiding_others(listing("lock:read", "semaphores"), "semaphores"),
    },
    on_lease_end=SEMAPHORES.on_lease_end,
    on_timer=SEMAPHORES.on_timer,
    on_return=finished_tickets.on_return,
    on_removal=SEMAPHORES.on_removal,
    accounting=Accounting(
        kinds={"limit": objects("semaphores", resized_bytes)},
        essential=(SemaphoreAcquire, SemaphoreRelease, SemaphoreCancel, SemaphoreRemove),
    ),
)
