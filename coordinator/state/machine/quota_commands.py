"""Setting and removing quotas, as the state machine applies it. Pure.

The commands only write a record; the accounts follow it when the entry commits.

Adding or removing a prefix quota delays other writes while the keys under the prefix are counted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.state.quotas import records
from coordinator.state.quotas.records import NAMESPACE, PREFIX, QuotaRecord
from coordinator_sdk.errors import Exhausted, InvalidRequest
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove, QuotaResult

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn

QUOTAS_MAX: Final = 4096
"""The most quotas of namespaces, and the most of prefixes."""


def subject_of(command: QuotaPut | QuotaRemove) -> tuple[str, str]:
    """Return the scope and the name of the quota that a command concerns.

    Raises:
        InvalidRequest: It names none, or two to remove.
    """
    if not command.namespace and not command.prefix:
        raise InvalidRequest("namespace: name a namespace or a prefix", field="namespace")
    if isinstance(command, QuotaRemove) and command.namespace and command.prefix:
        raise InvalidRequest("prefix: not together with namespace", field="prefix")
    return (PREFIX, command.prefix) if command.prefix else (NAMESPACE, command.namespace)


def apply_put(txn: DomainTxn, command: QuotaPut) -> QuotaResult:
    """Create a quota, or change what the request names.

    Raises:
        Exhausted: There are too many quotas.
    """
    scope, name = subject_of(command)
    key = records.key(scope, name)
    stored = txn.get(key)
    if stored is None and txn.count(*records.every(scope), limit=QUOTAS_MAX) >= QUOTAS_MAX:
        raise Exhausted(f"at most {QUOTAS_MAX} {scope} quotas", limit="quotas")
    old = QuotaRecord() if stored is None else records.decode(stored.value)
    new = QuotaRecord(
        old.max_bytes if command.max_bytes is None else command.max_bytes,
        old.max_objects if command.max_objects is None else command.max_objects,
        (command.namespace or old.namespace) if scope == PREFIX else "",
    )
    if stored is not None and new == old:
        return QuotaResult(txn.revision - 1, changed=False)
    txn.put(key, records.encode(new))
    return QuotaResult(txn.revision)


def apply_remove(txn: DomainTxn, command: QuotaRemove) -> QuotaResult:
    """Remove a quota, if there is one."""
    if txn.delete(records.key(*subject_of(command))) is None:
        return QuotaResult(txn.revision - 1, changed=False)
    return QuotaResult(txn.revision)
