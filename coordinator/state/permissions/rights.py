"""A caller's effective permissions: key intervals and name patterns, merged from its roles.

Pure. As in etcd, a key range is allowed if the permissions of all roles together cover it.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from coordinator.state.permissions.patterns import PatternIndex
from coordinator.state.permissions.records import KEY_SCOPE, ROLE_SCOPE, TOKEN_SCOPE
from coordinator.state.permissions.role_rules import (
    is_taken,
    issuer_of,
    mapped_roles,
    token_of,
    token_scope,
)
from coordinator.state.permissions.user_topics import TOPIC_READ, filled_in, is_template
from coordinator_sdk.errors import PermissionDenied, Unauthenticated
from coordinator_sdk.protocol import auth as texts
from coordinator_sdk.protocol.auth import (
    DEFAULT_ISSUER,
    ROOT,
    Access,
    DomainPermission,
    KeyPermission,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from coordinator.state.permissions.records import ApiKeyRecord, UserRecord
    from coordinator.state.permissions.store import AuthStore

RIGHTS_MAX: Final = 4096
"""Limit on the sets of roles whose rights are cached."""
CALLERS_MAX: Final = 10_240
"""The same for callers. It exceeds the default limit on connections, each of which may have its own
user. Otherwise, their regular pings would miss the cache every time."""

Interval = tuple[bytes, bytes | None]
"""From the first key up to but not including the second; None for every key from there on."""

_FIRST: Final = b"\0"
"""No key is empty, so this is the least one."""


def interval_of(key: bytes, range_end: bytes) -> Interval | None:
    """Return the interval for the key and range end of a range request; None if it is empty."""
    start = max(key, _FIRST)
    if not range_end:
        return (start, start + b"\0")
    if range_end == b"\0":
        return (start, None)
    return (start, range_end) if start < range_end else None


class KeyIntervals:
    """A set of keys, made of intervals."""

    __slots__ = ("_ends", "_starts")

    def __init__(self, intervals: Iterable[Interval] = ()) -> None:
        self._starts: list[bytes] = []
        self._ends: list[bytes | None] = []
        for start, end in sorted(intervals, key=itemgetter(0)):
            if not self._starts or not _reaches(self._ends[-1], start):
                self._starts.append(start)
                self._ends.append(end)
            elif end is None or not _reaches(self._ends[-1], end):
                self._ends[-1] = end

    def __bool__(self) -> bool:
        return bool(self._starts)

    def __iter__(self) -> Iterator[Interval]:
        return zip(self._starts, self._ends, strict=True)

    def covers(self, key: bytes, range_end: bytes = b"") -> bool:
        """Return whether every key of a range is in the set."""
        wanted = interval_of(key, range_end)
        if wanted is None:
            # An empty range reveals nothing, but its start must be allowed all the same.
            wanted = (max(key, _FIRST), max(key, _FIRST) + b"\0")
        start, end = wanted
        at = bisect_right(self._starts, start) - 1
        if at < 0:
            return False
        last = self._ends[at]
        return last is None or (end is not None and end <= last)

    def overlaps(self, other: KeyIntervals) -> bool:
        """Return whether some key is in both sets."""
        return any(map(self.covers, other._starts)) or any(map(other.covers, self._starts))

    def covers_all(self, keys: Iterable[bytes]) -> bool:
        """Return whether all these keys are in the set."""
        names = list(keys)
        if not names:
            return True
        first, last = min(names), max(names)
        return self.covers(first, last + b"\0") or all(map(self.covers, names))


def _reaches(end: bytes | None, key: bytes) -> bool:
    return end is None or end >= key


class Rights:
    """What a caller may read, write and do.

    The actions that ``parts`` allow are allowed too. Their indexes are shared and not copied, as
    thousands of callers may each combine one large role with a role of their own.

    Attributes:
        is_root: Whether everything is allowed.
        roles: The roles that these rights come from.
        readable: The keys that may be read.
        writable: The keys that may be written.
    """

    __slots__ = ("_domains", "_templates", "is_root", "readable", "roles", "writable")

    def __init__(
        self,
        keys: Iterable[KeyPermission] = (),
        domains: Iterable[DomainPermission] = (),
        *,
        is_root: bool = False,
        roles: Iterable[str] = (),
        parts: Iterable[Rights] = (),
    ) -> None:
        self.roles = tuple(roles)
        self.is_root = is_root
        spans = [
            (permission.access, interval_of(permission.key, permission.range_end))
            for permission in keys
        ]
        self.readable = KeyIntervals(
            span for access, span in spans if span and access != Access.WRITE
        )
        self.writable = KeyIntervals(
            span for access, span in spans if span and access != Access.READ
        )
        self._domains: dict[str, list[PatternIndex[PatternIndex[None]]]] = {}
        """For each action, indexes of the allowed names by namespace."""
        patterns: dict[tuple[str, str], list[str]] = {}
        self._templates: list[DomainPermission] = []
        """The permissions with ``{user}``, which allow nothing until `of_user` fills them in."""
        for each in domains:
            if is_template(each):
                self._templates.append(each)
            else:
                patterns.setdefault((each.action, each.namespace), []).append(each.name)
        for (action, namespace), names in patterns.items():
            (namespaces,) = self._domains.setdefault(action, [PatternIndex()])
            allowed = namespaces.setdefault(namespace, PatternIndex())
            for name in names:
                allowed.setdefault(name, None)
        for part in parts:
            self._templates += part._templates
            for action, indexes in part._domains.items():
                self._domains.setdefault(action, []).extend(indexes)

    def __bool__(self) -> bool:
        """Return whether anything is allowed at all."""
        return self.is_root or bool(self._domains or self.readable or self.writable)

    @property
    def is_visitor(self) -> bool:
        """Whether ``topic:read`` is allowed, and nothing else."""
        has_only_topic_read = TOPIC_READ in self._domains and len(self._domains) == 1
        return has_only_topic_read and not (self.is_root or self.readable or self.writable)

    def of_user(self, user: str) -> Rights:
        """Return these rights with ``{user}`` standing for a user."""
        if not self._templates:
            return self
        own = [filled_in(template, user) for template in self._templates]
        rights = Rights((), own, is_root=self.is_root, roles=self.roles, parts=[self])
        rights.readable = self.readable
        rights.writable = self.writable
        return rights

    def may_read(self, key: bytes, range_end: bytes = b"") -> bool:
        """Return whether every key of a range may be read."""
        return self.is_root or self.readable.covers(key, range_end)

    def may_write(self, key: bytes, range_end: bytes = b"") -> bool:
        """Return whether every key of a range may be written."""
        return self.is_root or self.writable.covers(key, range_end)

    def may(self, action: str, namespace: str = "", name: str = "") -> bool:
        """Return whether an action is allowed on the object with this name."""
        if self.is_root:
            return True
        # A loop is faster than `any`, and every member runs this for every command.
        for names in self._names_for(action, namespace):
            if names.matching(name):
                return True
        return False

    def may_all(self, action: str, namespace: str, prefix: str) -> bool:
        """Return whether an action is allowed on all names with a prefix."""
        return self.is_root or any(
            names.covering(prefix) for names in self._names_for(action, namespace)
        )

    def may_some(self, action: str, namespace: str = "") -> bool:
        """Return whether an action is allowed on at least some names in a namespace."""
        return self.is_root or bool(self._names_for(action, namespace))

    def may_anywhere(self, action: str) -> bool:
        """Return whether an action is allowed on at least some names in any namespace."""
        return self.is_root or action in self._domains or _wildcard_of(action) in self._domains

    def patterns(self, action: str, namespace: str) -> list[str]:
        """Return the patterns of the names on which permissions allow an action."""
        return [each for names in self._names_for(action, namespace) for each in names.patterns()]

    def _names_for(self, action: str, namespace: str) -> list[PatternIndex[None]]:
        found: list[PatternIndex[None]] = []
        for granted in (action, _wildcard_of(action)):
            for namespaces in self._domains.get(granted, ()):
                found += namespaces.matching(namespace)
        return found


def _wildcard_of(action: str) -> str:
    return action.partition(":")[0] + ":*"


def rights_of(
    store: AuthStore, actor: str, auth_revision: int, scope: str, clock_ms: int
) -> Rights:
    """Return a caller's rights.

    Args:
        store: The users, roles and keys.
        actor: The user that it authenticated as; empty for none.
        auth_revision: The auth revision at which it authenticated.
        scope: Its limit: empty, a `ROLE_SCOPE`, a `KEY_SCOPE` or a `TOKEN_SCOPE`.
        clock_ms: Unix time, for the expiry of API keys.

    Raises:
        Unauthenticated: It has no user, or must authenticate again.
        PermissionDenied: There is no such user any more, and no role rule for it.
    """
    if not actor:
        raise Unauthenticated(texts.USER_EMPTY)
    if "@" in scope and issuer_of(scope):
        return _external_rights(store, actor, auth_revision, scope)
    user = store.users.get(actor)
    if user is None:
        raise PermissionDenied(texts.PERMISSION_DENIED)
    if scope.startswith(KEY_SCOPE):
        _check_key(store, actor, scope, clock_ms)
    elif auth_revision < user.since:
        raise Unauthenticated(texts.OLD_REVISION)
    elif scope.startswith(TOKEN_SCOPE):
        check_not_logged_out(store, actor, scope)
        scope = ""  # All tokens of a user share one entry of the cache.
    rights = store.rights.get((actor, scope))
    return _compute_rights(store, actor, scope) if rights is None else rights


def _external_rights(store: AuthStore, actor: str, auth_revision: int, scope: str) -> Rights:
    """Return the rights of a caller that an external issuer has authenticated."""
    issuer, user = issuer_of(scope), store.users.get(actor)
    if is_taken(store, issuer, actor):
        raise Unauthenticated(texts.INVALID_TOKEN)
    if user is not None and auth_revision < user.since:
        raise Unauthenticated(texts.OLD_REVISION)
    check_not_logged_out(store, actor, scope)
    rights = _issuer_rights(store, actor, issuer)
    if user is None and not rights.roles:
        raise PermissionDenied(texts.PERMISSION_DENIED)
    return rights


def _issuer_rights(store: AuthStore, actor: str, issuer: str) -> Rights:
    scope = token_scope(b"", issuer)  # All tokens of a user share one entry of the cache.
    rights = store.rights.get((actor, scope))
    return _compute_rights(store, actor, scope) if rights is None else rights


def rights_of_user(store: AuthStore, name: str) -> Rights | None:
    """Return all rights of a user, given only its name; None if no record or rule knows it."""
    user = store.users.get(name)
    if user is not None:
        return rights_of(store, name, user.since, "", 0)
    prefix, colon, _ = name.partition(":")
    issuers = (prefix, DEFAULT_ISSUER) if colon and prefix else (DEFAULT_ISSUER,)
    candidates = (_issuer_rights(store, name, issuer) for issuer in issuers)
    return next((rights for rights in candidates if rights.roles), None)


def check_not_logged_out(store: AuthStore, actor: str, scope: str) -> None:
    """Raise `Unauthenticated` if a scope names a token that its user has logged out."""
    user = store.users.get(actor)
    logouts = user.logouts if user is not None else ()
    if (logouts or store.issuer_logouts) and scope.startswith(TOKEN_SCOPE):
        token = token_of(scope)
        if token in logouts or token in store.issuer_logouts:
            raise Unauthenticated(texts.INVALID_TOKEN)


def restriction_of(scope: str) -> str:
    """Return the role or API key that a scope limits its user to; empty for none."""
    return "" if scope.startswith(TOKEN_SCOPE) else scope


def _check_key(store: AuthStore, actor: str, scope: str, clock_ms: int) -> None:
    record = _key_of(store, scope)
    if record is None or record.user != actor:
        raise Unauthenticated(texts.INVALID_TOKEN)
    if record.expires_ms and record.expires_ms <= clock_ms:
        raise Unauthenticated(texts.INVALID_TOKEN, reason="expired")


def _key_of(store: AuthStore, scope: str) -> ApiKeyRecord | None:
    try:
        return store.api_keys.get(int(scope.removeprefix(KEY_SCOPE), 16))
    except ValueError:
        return None


def _compute_rights(store: AuthStore, actor: str, scope: str) -> Rights:
    """Find a caller's rights by its roles, and cache them."""
    rights = _rights_of_roles(store, tuple(caller_roles(store, actor, scope))).of_user(actor)
    if len(store.rights) >= CALLERS_MAX:
        store.rights.clear()
    store.rights[actor, scope] = rights
    return rights


def _rights_of_roles(store: AuthStore, names: tuple[str, ...]) -> Rights:
    """Merge roles into rights, and cache them for all callers with these roles."""
    rights = store.rights_by_roles.get(names)
    if rights is not None:
        return rights
    roles = [store.roles[name] for name in names if name in store.roles]
    keys = [permission for role in roles for permission in role.keys]
    if len(roles) == 1:
        rights = Rights(keys, roles[0].domains, is_root=ROOT in names, roles=names)
    else:
        parts = [_rights_of_roles(store, (role.role,)) for role in roles if role.domains]
        rights = Rights(keys, is_root=ROOT in names, roles=names, parts=parts)
    if len(store.rights_by_roles) >= RIGHTS_MAX:
        store.rights_by_roles.clear()
    store.rights_by_roles[names] = rights
    return rights


def caller_roles(store: AuthStore, actor: str, scope: str) -> list[str]:
    """Return the roles with which a caller acts, sorted: its user's, and those of role rules."""
    issuer, user = issuer_of(scope), store.users.get(actor)
    own = [] if user is None else roles_of(store, user, scope)
    if not issuer:
        return own
    if is_taken(store, issuer, actor):
        return []
    return sorted({*own, *mapped_roles(store, issuer, actor)})


def roles_of(store: AuthStore, user: UserRecord, scope: str) -> list[str]:
    """Return the roles with which a user acts within a scope."""
    limit = ""
    if scope.startswith(KEY_SCOPE):
        record = _key_of(store, scope)
        limit = record.role if record is not None else ""
    elif scope.startswith(ROLE_SCOPE):
        limit = scope.removeprefix(ROLE_SCOPE)
    elif restriction_of(scope):
        return []
    return [role for role in user.roles if not limit or role == limit]
