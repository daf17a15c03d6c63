"""The API of locks: request checks, operations and HTTP routes."""

from __future__ import annotations

from functools import partial

from coordinator.api.checks import check_name
from coordinator.api.connection import Connection
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import invalid
from coordinator.api.http.routes import Route
from coordinator.api.operations.grants import GrantApi
from coordinator.api.registry import Change
from coordinator.api.totals.grants import GrantTally
from coordinator.domains.locks.commands import DOMAIN
from coordinator.domains.locks.events import EVENTS
from coordinator.domains.locks.model import VIEW
from coordinator.keyspace import check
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
    """Refuse a transaction that can never succeed, or that may take long."""
    for place, name in enumerate(request.also):
        check_name(f"also[{place}]", name)
    check_set([request.name, *request.also])
    if not is_of_single_keys(request.txn):
        raise invalid(
            "txn", "compares, reads and writes single keys as they are now; for more, take the lock"
        )


def _admit_txn(connection: Connection, id: int, request: LockTxn) -> None:
    """Refuse a transaction that the keyspace would refuse by itself."""
    check.check(request.txn, connection.limits.txn_ops)


LOCKS = GrantApi(VIEW)
API = DomainApi(
    DOMAIN,
    {
        LockAcquire: LOCKS.acquire(
            "Take a lock or join its queue",
            example={"timeout_ms": 5000},
            descriptions={
                "shared": "Hold it together with others who say so, too.",
                "also": "Other locks to take with it, all or none; they end together.",
            },
        ),
        LockRelease: LOCKS.release("Give a lock back"),
        LockShare: LOCKS.change("share", "Share a lock with others after holding it alone"),
        LockTxn: Change(
            _check_txn,
            admit=_admit_txn,
            route=Route(
                "POST /locks/{name:path}/txn",
                "Run a transaction under a lock that nobody has",
                raises=(Conflict, GuardFailed, LeaseNotFound),
                example={"txn": {"success": [{"type": "put", "key": "stock/7", "value": "3"}]}},
                descriptions={
                    "txn": "Compares, reads and writes single keys.",
                    "also": "Other locks that nobody may have, either.",
                },
            ),
        ),
        LockCancel: LOCKS.cancel("Withdraw a ticket"),
        LockForceRelease: Change(
            route=Route(
                "POST /locks/{name:path}/force-release",
                "Take a lock from its holder, or from all who share it",
                raises=(NotFound, NotHeld),
                example={"reason": "holder is stuck", "token": 42},
                descriptions={
                    "token": "Only if it is held with this token; 0 for whoever holds it.",
                    "ticket": "Only from whom has this ticket; the others go on sharing the lock.",
                },
            )
        ),
        LockHandOver: LOCKS.hand_over("Ask the holder to leave for a successor"),
        LockTicket: LOCKS.ticket(),
        LockList: LOCKS.list_held("List the held locks"),
        LockGet: LOCKS.get("Read a lock: holders and queue"),
    },
    tallies=(partial(GrantTally, "locks"),),
    searchable_kinds=("holder",),
    events=EVENTS,
)
