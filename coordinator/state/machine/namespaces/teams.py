"""Sets a namespace up for a team: its roles, key prefix and quota. Pure.

Roles are no part of the transaction, so everything that can be refused comes before they change.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.keyspace.records import USER
from coordinator.state.machine.namespaces import records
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
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.machine.entry import EntryTxn
    from coordinator.state.permissions.store import AuthStore


def apply_add(txn: EntryTxn, command: NamespaceAdd) -> NamespaceAddResult:
    """Create what is missing of a team's roles, prefix and quota, and change what is given.

    Raises:
        AlreadyExists: A role of that name was not created for this namespace.
        Conflict: The prefix overlaps another namespace's, or the former one still has keys.
        Exhausted: There are too many roles.
    """
    namespace, auth = command.namespace, txn.machine.auth
    records.check_named(namespace)
    former = records.read_team(txn, namespace)
    prefix = command.prefix or (folder_name(namespace) if former is None else former.prefix)
    team = Team(prefix, [namespace + role.suffix for role in ROLES])
    _check_roles(auth, namespace, team, former)
    if former is None or former.prefix != prefix:
        _check_prefix(txn, namespace, prefix)
        if former is not None:
            _give_up_prefix(txn, namespace, former.prefix)
        txn.put(records.team_key(namespace), records.encode(team))
    txn.perform(QuotaPut(namespace, "", command.max_bytes, command.max_objects))
    txn.perform(QuotaPut(namespace, prefix))
    auth_revision = auth.revision
    _write_roles(auth, namespace, team, former)
    txn.note_auth_change(auth_revision, command, txn.meta.actor, txn.meta.origin)
    revision = txn.revision if txn.writes else txn.revision - 1
    has_changed = bool(txn.writes) or auth.revision != auth_revision
    return NamespaceAddResult(revision, has_changed, prefix, team.roles)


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
    is_moved = former is not None and former.prefix != team.prefix
    if is_moved and any(len(role.keys) + len(role.domains) >= PERMISSIONS_MAX for role in existing):
        raise Exhausted(f"a role has at most {PERMISSIONS_MAX} permissions", limit="permissions")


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


def _give_up_prefix(txn: EntryTxn, namespace: str, prefix: str) -> None:
    start = prefix.encode()
    if txn.machine.keyspace.stores[USER].first(start, prefix_end(start), 1):
        raise Conflict(
            f"namespace {namespace!r} still has keys under {prefix!r}: delete them first",
            prefix=prefix,
        )
    txn.perform(QuotaRemove(prefix=prefix))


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
            old = role.on_keys(former.prefix)
            if old in auth.roles[name].keys:
                auth.role_revoke_key(name, old.key, old.range_end)
            auth.role_grant_key(name, role.on_keys(team.prefix))
