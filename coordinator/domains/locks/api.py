"""The API of locks: request checks, operations and HTTP routes."""

from __future__ import annotations

from functools import partial

from coordinator.api.checks import check_name
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import invalid
from coordinator.api.grants import GrantApi
from coordinator.api.http.waiting_grants import waiting_for_grant
from coordinator.api.registry import Change
from coordinator.api.route import Route
from coordinator.api.totals.grants import GrantTally
from coordinator.domains.locks.commands import DOMAIN
from coordinator.domains.locks.events import EVENTS
from coordinator.domains.locks.model import VIEW
from coordinator_sdk.errors import (
    Conflict,
    GuardFailed,
    LeaseNotFound,
    NotFound,
    NotHeld,
)
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockForceRelease,
    LockGet,
    LockHandOver,
    LockList,
    LockRelease,
    LockShare,
    LockTicket,
    LockTxn,
    check_set,
    is_of_single_keys,
)


def _check_txn(request: LockTxn) -> None:
    """Check the names of the locks, and refuse a transaction that may take long."""
    for place, name in enumerate(request.also):
        check_name(f"also[{place}]", name)
    check_set([request.name, *request.also])
    if not is_of_single_keys(request.txn):
        raise invalid(
            "txn",
            "may only use single keys at the current revision; for other operations, acquire the "
            "lock and use it as a guard",
        )


LOCKS = GrantApi(VIEW)
API = DomainApi(
    DOMAIN,
    {
        LockAcquire: LOCKS.acquire(
            "Acquire a lock or join its queue",
            example={"timeout_ms": 5000},
            descriptions={
                "shared": "Acquire it in shared mode, together with other shared holders.",
                "also": "Other locks to acquire atomically with it; they are released together.",
            },
            waiting=waiting_for_grant("Wait for a lock and acquire it", LockCancel),
        ),
        LockRelease: LOCKS.release("Release a lock"),
        LockShare: LOCKS.change("share", "Downgrade an exclusive lock to a shared one"),
        LockTxn: Change(
            _check_txn,
            route=Route(
                "POST /locks/{name:path}/txn",
                "Run a transaction if a lock has no holder and no waiter",
                raises=(Conflict, GuardFailed, LeaseNotFound),
                example={"txn": {"success": [{"type": "put", "key": "stock/7", "value": "3"}]}},
                descriptions={
                    "txn": "The transaction; it may only compare, read and write single keys.",
                    "also": "Other locks that must be free as well.",
                },
            ),
        ),
        LockCancel: LOCKS.cancel("Cancel a ticket"),
        LockForceRelease: Change(
            route=Route(
                "POST /locks/{name:path}/force-release",
                "Revoke a lock from its holders",
                raises=(NotFound, NotHeld),
                example={"reason": "holder is stuck", "token": 42},
                descriptions={
                    "token": "Release only if it is held with this fencing token; 0 for any.",
                    "ticket": "Release only the holder with this ticket; the others stay.",
                },
            )
        ),
        LockHandOver: LOCKS.hand_over("Ask the holder to hand over to a successor"),
        LockTicket: LOCKS.ticket(),
        LockList: LOCKS.list_held("List the held locks"),
        LockGet: LOCKS.get("Read a lock: holders and queue"),
    },
    tallies=(partial(GrantTally, "locks"),),
    searchable_kinds=("holder",),
    events=EVENTS,
)
