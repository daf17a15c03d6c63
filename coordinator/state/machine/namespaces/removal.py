"""Removes a namespace with its contents, in bounded entries. Pure.

The request only writes a `Removal` and starts a timer; each time that fires, it deletes one slice.
So a removal needs no client, and continues under every leader. Its steps are:

1. The records of all domains, in key order. Holders, waiters and consumers see theirs go.
2. The keys under the team's prefix, and the configuration documents.
3. The roles. They go late, so that their users' streams report the steps before.
4. The keys once more, for those that the team wrote meanwhile.
5. The timers, the quotas, and the `Removal` itself.

Between slices a domain's records are incomplete, so the namespace is *frozen*: commands in it are
refused, and its timers and lease hooks do nothing. Sessions stay, since they may serve others.

Applications that still use the namespace see these effects:

* Changing objects, consuming messages and waiting for a latch raise `NotFound`.
* Holders, leaders and running jobs get `LockLost`, `LeadershipLost` or `JobLost`.
* Waiting for a lock, a permit or leadership raises `AcquireTimeout`.
* Releasing and resigning raise `NotHeld`.
* A registration's ``gone`` event is set.
* Watches of keys and services report deletions.
* Other streams end with `PermissionDenied` once the roles are deleted.
"""

from __future__ import annotations

from collections import deque
from heapq import nsmallest
from typing import TYPE_CHECKING, Any, Final

from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.machine import quota_commands
from coordinator.state.machine.namespaces import records, teams
from coordinator.state.machine.namespaces.records import Removal
from coordinator.wire import systemkey
from coordinator_sdk.errors import Conflict, NotApplied, NotHeld
from coordinator_sdk.protocol.kv import prefix_end
from coordinator_sdk.protocol.namespaces import (
    CONFIG_ROOT,
    NamespaceAdd,
    NamespaceRemove,
    NamespaceRemoveResult,
    folder_name,
)
from coordinator_sdk.protocol.quotas import QuotaRemove
from coordinator_sdk.protocol.tickets import OwnGrant

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.machine.entry import EntryTxn
    from coordinator.state.machine.machine import Machine
    from coordinator_sdk.protocol.kv import KeyValue

SLICE_MAX = 100
"""Most records, keys or timers that one entry removes."""
SLICE_BYTES: Final = 1 << 20
"""A slice ends with the record that takes it to this size."""
PAUSE_MS: Final = 50
"""Pause between two slices; many times what a slice takes, so that few requests wait for one."""


# ---------------------------------------------------------------- the frozen namespace


def refusal(machine: Machine, command: Any) -> NotApplied | None:
    """Return the error for a command in a namespace that is being removed, or None.

    A command about a grant learns that this has ended, as it would after a forced release.
    """
    if not is_frozen(machine, command) or type(command) is NamespaceRemove:
        return None
    error = records.being_removed(command.namespace)
    if type(command) is NamespaceAdd:
        return Conflict(f"{error.message}: add it again when it is gone", **error.details)
    return NotHeld(error.message, **error.details) if isinstance(command, OwnGrant) else error


def stored_removals(machine: Machine) -> set[str]:
    """Read the namespaces that are being removed from the keyspace."""
    keys = machine.keyspace.stores[SYSTEM].keys.keys(*records.all_of(records.REMOVAL))
    return set(map(records.namespace_of, keys))


def is_frozen(machine: Machine, command: Any) -> bool:
    """Return whether a command names a namespace that is being removed."""
    return getattr(command, "namespace", None) in machine.removing


def is_frozen_key(machine: Machine, key: bytes) -> bool:
    """Return whether a record or timer is in a namespace that is being removed."""
    return bool(machine.removing) and systemkey.unpack(key)[0] in machine.removing


# ---------------------------------------------------------------- the request


def apply_remove(txn: EntryTxn, command: NamespaceRemove) -> NamespaceRemoveResult:
    """Freeze a namespace and start to remove it, unless that has begun already.

    Raises:
        Conflict: Keys under its prefix belong to another namespace.
    """
    namespace, machine = command.namespace, txn.machine
    records.check_named(namespace)
    if namespace in machine.removing:
        return NamespaceRemoveResult(txn.revision - 1, changed=True)
    team = records.read_team(txn, namespace)
    if team is not None:
        _check_exclusive(txn, namespace, team.prefix)
    elif namespace not in machine.usage.namespaces and not txn.count(
        *systemkey.children(namespace), limit=1
    ):
        return NamespaceRemoveResult(txn.revision - 1, changed=False)
    key = records.removal_key(namespace)
    removal = Removal(txn.meta.actor, txn.meta.origin, _key_ranges(namespace, team))
    txn.put(key, records.encode(removal))
    txn.set_timer(key, PAUSE_MS)
    machine.removing.add(namespace)
    return NamespaceRemoveResult(txn.revision, changed=True)


def _check_exclusive(txn: EntryTxn, namespace: str, prefix: str) -> None:
    for inner, other in teams.prefixes_of_others(txn, namespace):
        if inner.startswith(prefix):
            raise Conflict(
                f"the keys under {inner!r} count in namespace {other!r}, and would be deleted with "
                f"{prefix!r}: remove the quota of that prefix first",
                prefix=inner,
            )


def _key_ranges(namespace: str, team: records.Team | None) -> list[tuple[bytes, bytes]]:
    prefixes = [CONFIG_ROOT + folder_name(namespace), *([] if team is None else [team.prefix])]
    return [(prefix.encode(), prefix_end(prefix.encode())) for prefix in prefixes]


# ---------------------------------------------------------------- the slices


def on_timer(txn: EntryTxn, key: bytes) -> None:
    """Remove the next slice of a namespace, or complete its removal."""
    stored = txn.get(key)
    if stored is None:  # A restore has rewound the cluster to before the request.
        return
    namespace, removal = records.namespace_of(key), records.decode_removal(stored.value)
    if (
        _delete_records(txn, namespace)
        or _delete_keys(txn, key, removal)
        or _delete_roles(txn, key, removal)
        or _cancel_timers(txn, namespace)
        or _remove_quotas(txn, namespace)
    ):
        txn.set_timer(key, PAUSE_MS)
        return
    txn.delete(records.team_key(namespace))
    txn.delete(key)
    machine, start = txn.machine, systemkey.pack(namespace)
    machine.hooks = deque(hook for hook in machine.hooks if not hook.key.startswith(start))
    machine.removing.discard(namespace)


def on_return(txn: EntryTxn, record: KeyValue) -> None:
    """Continue a removal that a restore has brought back."""
    if systemkey.unpack(record.key)[2] == records.REMOVAL:
        txn.set_timer(record.key, PAUSE_MS)


def _slice(candidates: list[KeyValue]) -> Iterator[KeyValue]:
    size = 0
    for record in candidates:
        yield record
        size += len(record.key) + len(record.value)
        if size >= SLICE_BYTES:
            return


def _delete_records(txn: EntryTxn, namespace: str) -> bool:
    machine, found = txn.machine, txn.scan(*systemkey.children(namespace), limit=SLICE_MAX)
    for record in _slice(found):
        try:
            domain = machine.domains.get(str(systemkey.unpack(record.key)[1]))
            if domain is not None and domain.on_removal is not None:
                domain.on_removal(txn, record)
        except (MemoryError, RecursionError):
            raise  # Not deterministic.
        except Exception as error:  # A damaged record must not keep its namespace alive.
            if machine.on_fault is not None:
                machine.on_fault(NamespaceRemove(namespace), error)
        txn.delete(record.key)
        txn.cancel_timer(record.key)
    return bool(found)


def _delete_keys(txn: EntryTxn, key: bytes, removal: Removal) -> bool:
    """Delete the next keys; each range is passed once, so that no writer can prolong it."""
    if not removal.ranges:
        return False
    start, end = removal.ranges.pop(0)
    found = txn.machine.keyspace.stores[USER].first(start, end, SLICE_MAX + 1)
    deleted = list(_slice(found[:SLICE_MAX]))
    for record in deleted:
        txn.keys.delete(USER, record.key)
    if len(deleted) < len(found):
        removal.ranges.insert(0, (found[len(deleted)].key, end))
    txn.put(key, records.encode(removal))
    return True


def _delete_roles(txn: EntryTxn, key: bytes, removal: Removal) -> bool:
    namespace, auth = records.namespace_of(key), txn.machine.auth
    team = records.read_team(txn, namespace)
    if team is None or not team.roles:
        return False
    removal.ranges = _key_ranges(namespace, team)
    txn.put(key, records.encode(removal))
    txn.put(records.team_key(namespace), records.encode(records.Team(team.prefix, [])))
    former = auth.revision
    for role in team.roles:
        if role in auth.roles:
            auth.role_delete(role)
    txn.record_auth_change(former, NamespaceRemove(namespace), removal.actor, removal.origin)
    return True


def _cancel_timers(txn: EntryTxn, namespace: str) -> bool:
    """Cancel the timers that did not go with a record; members keep them in different orders."""
    start, end = systemkey.children(namespace)
    keys = nsmallest(SLICE_MAX, (key for key in txn.machine.timers.records if start <= key < end))
    for key in keys:
        txn.cancel_timer(key)
    return len(keys) == SLICE_MAX


def _remove_quotas(txn: EntryTxn, namespace: str) -> bool:
    """Remove the quotas of the namespace's prefixes and of those inside them, then its own."""
    inside = _key_ranges(namespace, records.read_team(txn, namespace))
    requests = [
        QuotaRemove(prefix=prefix)
        for prefix, owner in teams.prefix_owners(txn)
        if owner == namespace
        or (not owner and any(start <= prefix.encode() < end for start, end in inside))
    ]
    requests.append(QuotaRemove(namespace))
    for request in requests[:SLICE_MAX]:
        quota_commands.apply_remove(txn, request)
    return len(requests) > SLICE_MAX
