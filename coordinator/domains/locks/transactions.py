"""Transactions that run under locks, in one revision and without a holder record. Pure.

No client ever holds such a lock, so it needs no session, ticket or token: the entry that writes
also checks that the lock has neither a holder nor a waiter.

The SDK uses this single request only for a transaction without key ranges or nested transactions.
For any other, it acquires and releases the lock separately.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.domains.locks.model import LOCKS
from coordinator.state.permissions.core_rules import may_run
from coordinator.state.permissions.rules import Rule, allowed
from coordinator_sdk.errors import Conflict

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator.state.permissions.rules import Requester
    from coordinator_sdk.protocol.kv import TxnResult
    from coordinator_sdk.protocol.locks import LockTxn

_ACQUIRE = allowed("lock:acquire", also_on="also")


def is_free(txn: DomainTxn, namespace: str, name: str) -> bool:
    """Return whether a lock has neither a holder nor a waiter."""
    held = txn.get(LOCKS.holder_key(namespace, name))
    return held is None and LOCKS.first_waiter(txn, namespace, name) is None


def apply_txn(txn: DomainTxn, request: LockTxn) -> TxnResult:
    """Run a transaction, if its locks are free.

    Raises:
        Conflict: One of them has a holder or a waiter, or may have one from before a recovery.
    """
    for name in (request.name, *request.also):
        if txn.recovery_reason or not is_free(txn, request.namespace, name):
            txn.note_contention(request.namespace, name)
            raise Conflict(
                f"somebody has lock {name!r} or waits for it: take it, and guard the transaction",
                name=name,
            )
    result: TxnResult = txn.perform(request.txn)
    return result


def _is_allowed(requester: Requester, request: Any) -> bool:
    assert _ACQUIRE.allows is not None
    return _ACQUIRE.allows(requester, request) and may_run(requester, request.txn)


RULE = Rule(f"{_ACQUIRE.needs}, and permission for the transaction", _is_allowed)
