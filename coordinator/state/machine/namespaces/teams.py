"""Sets a namespace up for a team: its roles, key prefix and quota. Pure.

Roles are no part of the transaction, so everything that can be refused comes before they change.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.keyspace.records import USER
from coordinator.state.machine import quota_commands
from coordinator.state.machine.namespaces import records
from coordinator.state.machine.namespaces.moved_permissions import moved_permissions
from coordinator.state.machine.namespaces.records import Team
from coordinator.state.machine.namespaces.roles import ROLES
from coordinator.state.permissions.records import PERMISSIONS_MAX, ROLES_MAX
from coordinator_sdk.errors import AlreadyExists, Conflict, Exhausted
from coordinator_sdk.protocol.kv import prefix_end
from coordinator_sdk.protocol.namespaces import (
    CONFIG_ROOT,
    NamespaceAdd,
    NamespaceAddResult,
    folder_name,
)
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove, QuotaResult

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.machine.entry import EntryTxn
    from coordinator.state.permissions.store import AuthStore
    from coordinator.state.quotas.records import QuotaRecord


def apply_add(txn: EntryTxn, command: NamespaceAdd) -> NamespaceAddResult:
    """Create what is missing of a team's roles, prefix and quota, and change what is given.

    Raises:
        AlreadyExists: A role of that name was not created for this namespace.
        Conflict: The prefix overlaps another namespace's, or the former one still has keys or
            inner quotas.
        Exhausted: There are too many roles, or a role would have too many permissions.
    """
    namespace, auth = command.namespace, txn.machine.auth
    records.check_named(namespace)
    former = records.read_team(txn, namespace)
    prefix = command.prefix or (folder_name(namespace) if former is None else former.prefix)
    team = Team(prefix, [namespace + role.suffix for role in ROLES])
    _check_roles(auth, namespace, team, former)
    if former is None or former.prefix != prefix:
        _check_prefix(txn, namespace, prefix)
        txn.put(records.team_key(namespace), records.encode(team))
        if former is not None:
            _move_quota(txn, namespace, former.prefix, prefix)
    if command.max_bytes is not None or command.max_objects is not None:
        txn.perform(QuotaPut(namespace, "", command.max_bytes, command.max_objects))
    txn.perform(QuotaPut(namespace, prefix))
    auth_revision = auth.revision
    _write_roles(auth, namespace, team, former)
    txn.record_auth_change(auth_revision, command, txn.meta.actor, txn.meta.origin)
    revision = txn.revision if txn.writes else txn.revision - 1
    has_changed = bool(txn.writes) or auth.revision != auth_revision
    return NamespaceAddResult(revision, has_changed, prefix, team.roles)


def apply_quota_remove(txn: EntryTxn, command: QuotaRemove) -> QuotaResult:
    """Remove a quota, unless it is what makes a team's keys count in its namespace.

    Raises:
        Conflict: The prefix is that of a team.
    """
    quota = _quota_of(txn, command.prefix)
    team = None if quota is None else records.read_team(txn, quota.namespace)
    if quota is not None and team is not None and team.prefix == command.prefix:
        raise Conflict(
            f"{team.prefix!r} is the key prefix of namespace {quota.namespace!r}, whose keys "
            "must count in its usage: set the limits of the prefix to 0 instead",
            prefix=team.prefix,
        )
    return quota_commands.apply_remove(txn, command)


def _check_roles(auth: AuthStore, namespace: str, team: Team, former: Team | None) -> None:
    existing = [auth.roles[name] for name in team.roles if name in auth.roles]
    if existing and former is None:
        raise AlreadyExists(
            f"role {existing[0].role!r} exists, and was not created for namespace {namespace!r}: "
            "delete it first, or choose another name",
            role=existing[0].role,
        )
    if len(auth.roles) + len(team.roles) - len(existing) > ROLES_MAX:
        raise Exhausted(f"at most {ROLES_MAX} roles", limit="roles")
    if former is None or former.prefix == team.prefix:
        return
    for role in existing:
        keys = moved_permissions(role.keys, former.prefix.encode(), team.prefix.encode())
        if len(keys) + len(role.domains) > PERMISSIONS_MAX:
            raise Exhausted(
                f"role {role.role!r} would have more than {PERMISSIONS_MAX} permissions, as its "
                f"ranges that reach beyond {former.prefix!r} are split: revoke some first",
                limit="permissions",
            )


def _check_prefix(txn: EntryTxn, namespace: str, prefix: str) -> None:
    """Refuse a prefix that would give a team keys of another namespace."""
    owned = [(CONFIG_ROOT, "the configuration documents")]
    owned += [(each, f"namespace {other!r}") for each, other in prefixes_of_others(txn, namespace)]
    for other, owner in owned:
        if prefix.startswith(other) or other.startswith(prefix):
            raise Conflict(
                f"the key prefix {prefix!r} overlaps {other!r} of {owner}: choose another prefix",
                prefix=prefix,
            )


def prefixes_of_others(txn: EntryTxn, namespace: str) -> Iterator[tuple[str, str]]:
    """Yield each key prefix that belongs to another namespace, with that namespace."""
    for stored in txn.scan(*records.all_of(records.TEAM), limit=ROLES_MAX):
        if (other := records.namespace_of(stored.key)) != namespace:
            yield records.decode_team(stored.value).prefix, other
    for prefix, other in prefix_owners(txn):
        if other not in ("", namespace):
            yield prefix, other


def prefix_owners(txn: EntryTxn) -> list[tuple[str, str]]:
    """Return each key prefix that has a quota, sorted, with the namespace that it counts in."""
    accounts = txn.machine.usage.prefixes
    return sorted((prefix, each.quota.namespace) for prefix, each in accounts.items() if each.quota)


def _move_quota(txn: EntryTxn, namespace: str, former: str, prefix: str) -> None:
    """Replace the quota of a team's former prefix, which must have no keys, keeping its limits."""
    start = former.encode()
    if txn.machine.keyspace.stores[USER].first(start, prefix_end(start), 1):
        raise Conflict(
            f"namespace {namespace!r} still has keys under {former!r}: delete them first",
            prefix=former,
        )
    for inner, _ in prefix_owners(txn):
        if inner.startswith(former) and inner not in (former, prefix):
            raise Conflict(
                f"{inner!r} has a quota, which would not apply under {prefix!r}: remove it first",
                prefix=inner,
            )
    if (quota := _quota_of(txn, former)) is not None:
        txn.perform(QuotaRemove(prefix=former))
        txn.perform(QuotaPut(namespace, prefix, quota.max_bytes or None, quota.max_objects or None))


def _quota_of(txn: EntryTxn, prefix: str) -> QuotaRecord | None:
    account = txn.machine.usage.prefixes.get(prefix)
    return None if account is None else account.quota


def _write_roles(auth: AuthStore, namespace: str, team: Team, former: Team | None) -> None:
    """Create the missing roles. The others keep their permissions, except for a new prefix."""
    for name, role in zip(team.roles, ROLES, strict=True):
        if name not in auth.roles:
            auth.role_add(name)
            for permission in role.in_namespace(namespace):
                auth.role_grant_domain(name, permission)
            for prefix in (team.prefix, CONFIG_ROOT + folder_name(namespace)):
                auth.role_grant_key(name, role.on_keys(prefix))
        elif former is not None and former.prefix != team.prefix:
            _move_permissions(auth, name, former.prefix.encode(), team.prefix.encode())


def _move_permissions(auth: AuthStore, role: str, former: bytes, prefix: bytes) -> None:
    """Give a role the access to a new prefix that it had to the former one, or to parts of it."""
    before = list(auth.roles[role].keys)
    after = moved_permissions(before, former, prefix)
    for permission in before:
        if permission not in after:
            auth.role_revoke_key(role, permission.key, permission.range_end)
    for permission in after:
        if permission not in before:
            auth.role_grant_key(role, permission)
