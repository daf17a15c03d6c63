"""The replicated users, roles and API keys, and whether authentication is on.

Pure, and part of the replicated state. Rules and error texts are etcd's. A change does not advance
the keyspace's revision, but the auth revision, ``revision``. Invariants:

- A refused change has changed nothing.
- The permissions of a role are sorted, and so are the roles of a user and every listing.
- While authentication is enabled, the user `root` exists and has the role `root`.
"""

from __future__ import annotations

from bisect import insort
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from msgspec import Raw
from msgspec.structs import replace

from coordinator.state.permissions.api_key_limits import displaced_by, is_expired
from coordinator.state.permissions.logouts import add_logout, drop_expired, summarize
from coordinator.state.permissions.patterns import PatternIndex
from coordinator.state.permissions.records import (
    API_KEYS_MAX,
    PERMISSIONS_MAX,
    ROLES_MAX,
    TOKEN_KEYS_MAX,
    USERS_MAX,
    ApiKeyRecord,
    AuthMeta,
    IssuerLogout,
    LogoutRecord,
    RoleRecord,
    UserRecord,
    decode_key,
    decode_meta,
    decode_role,
    decode_user,
    encode,
    encode_meta,
    encode_role,
    encode_user,
)
from coordinator.state.permissions.rights import interval_of
from coordinator_sdk.errors import (
    AlreadyExists,
    Conflict,
    Exhausted,
    InvalidRequest,
    NotFound,
)
from coordinator_sdk.protocol import auth as texts
from coordinator_sdk.protocol.auth import ROOT, DomainPermission, KeyPermission

if TYPE_CHECKING:
    from coordinator.state.permissions.rights import Rights
    from coordinator.wire.command import TokenRevoke

_key_range = attrgetter("key", "range_end")


class AuthStore:
    """The users, the roles and the API keys.

    Attributes:
        enabled: Whether authentication is on.
        revision: The auth revision, which every change advances.
        users: By name.
        roles: By name.
        api_keys: By id.
        token_keys: Secrets that tokens are signed with, by id, the newest last.
        deleted_logouts: The summary of the external tokens that deleted users had logged out. New
            users inherit it, because such a token would be valid for a new user of the same name.
        issuer_logouts: The logouts of users that only role rules know, by the token's digest.
        logout_expiries: For each user with logouts, when the first of their tokens expires.
        changed: Per table of the state database, the records changed since the last `dump_changes`.
        rights: Cache of rights by user and scope; every change clears it.
        rights_by_roles: Cache of rights by their roles; an entry lasts until one of them changes.
        rule_index: The issuer and the role of each role rule, by its pattern.
        certificate_users: The user that each certificate name identifies.
    """

    def __init__(self) -> None:
        self.enabled = False
        self.revision = 1
        self.users: dict[str, UserRecord] = {}
        self.roles: dict[str, RoleRecord] = {}
        self.api_keys: dict[int, ApiKeyRecord] = {}
        self.token_keys: dict[str, bytes] = {}
        self.deleted_logouts: LogoutRecord | None = None
        self.issuer_logouts: dict[bytes, IssuerLogout] = {}
        self.logout_expiries: dict[str, int] = {}
        self.changed: dict[str, dict[str | int, None]] = {"users": {}, "roles": {}, "api_keys": {}}
        self._effects: dict[tuple[str, str | int], None] = {}
        self.rights: dict[tuple[str, str], Rights] = {}
        self.rights_by_roles: dict[tuple[str, ...], Rights] = {}
        self.rule_index: PatternIndex[dict[tuple[str, str], None]] = PatternIndex()
        self.certificate_users: dict[str, str] = {}

    # ------------------------------------------------------------ the state as a whole

    def meta(self) -> bytes:
        """Return the metadata that the state database keeps beside the records."""
        return encode_meta(
            AuthMeta(
                self.enabled,
                self.revision,
                self.token_keys,
                self.deleted_logouts,
                self.issuer_logouts,
            )
        )

    def load(self, meta: bytes | None, tables: dict[str, dict[Any, bytes]]) -> None:
        """Load what `meta` and `dump_changes` returned, into a new store."""
        if meta is not None:
            stored = decode_meta(meta)
            self.enabled, self.revision = stored.enabled, stored.revision
            self.token_keys, self.deleted_logouts = stored.token_keys, stored.deleted_logouts
            self.issuer_logouts = stored.issuer_logouts
        self.users = {name: decode_user(data) for name, data in tables["users"].items()}
        self.roles = {name: decode_role(data) for name, data in tables["roles"].items()}
        self.api_keys = {key: decode_key(data) for key, data in tables["api_keys"].items()}
        for user in self.users.values():
            self._track_logout_expiry(user)
            self._index_certificates(user)
        for role in self.roles.values():
            for issuer, pattern in role.rules:
                self._index_rule(role.role, issuer, pattern)

    def take_effects(self, *, is_sorted: bool = False) -> bytes:
        """Return the changes since the last call, encoded for the hash chain.

        Args:
            is_sorted: Whether to sort them. Otherwise their order may follow that of the tables,
                which differs between a member that has restarted and one that has not.
        """
        effects = sorted(self._effects) if is_sorted else list(self._effects)
        self._effects = {}
        tables = self._tables()
        rows = [[table, name, Raw(_encoded(tables[table].get(name)))] for table, name in effects]
        state = [self.revision, self.enabled, list(self.token_keys.items()), rows]
        return encode([*state, self.issuer_logouts] if self.issuer_logouts else state)

    def _tables(self) -> dict[str, dict[Any, Any]]:
        return {"users": self.users, "roles": self.roles, "api_keys": self.api_keys}

    def dump_changes(self) -> dict[str, dict[Any, bytes | None]]:
        """Return, per table, the records changed since the last call; None for a deleted one."""
        dumped: dict[str, dict[Any, bytes | None]] = {}
        tables = self._tables()
        for table, names in self.changed.items():
            if names:
                records = tables[table]
                dumped[table] = {
                    name: _encoded(records[name]) if name in records else None for name in names
                }
                names.clear()
        return dumped

    def _commit(self, table: str = "", name: str | int = "") -> None:
        """Advance the auth revision, and mark a record as changed if one is named."""
        if table:
            self._touch(table, name)
        self.revision += 1
        self.rights.clear()

    def _touch(self, table: str, name: str | int) -> None:
        self.changed[table][name] = None
        self._effects[table, name] = None
        if table == "roles":
            for outdated in [roles for roles in self.rights_by_roles if name in roles]:
                del self.rights_by_roles[outdated]

    # ------------------------------------------------------------ on and off

    def enable(self) -> None:
        """Turn authentication on: from now on everything is denied by default.

        Raises:
            Conflict: There is no root user, or it lacks the role root.
        """
        if self.enabled:
            return
        root = self.users.get(ROOT)
        if root is None:
            raise Conflict(texts.ROOT_USER_MISSING)
        if ROOT not in root.roles:
            raise Conflict(texts.ROOT_ROLE_MISSING)
        self.enabled = True
        self._commit()

    def disable(self) -> None:
        """Turn authentication off: everybody may do everything."""
        if self.enabled:
            self.enabled = False
            self._commit()

    def init_root(self, password_hash: str) -> None:
        """Set up the user and the role root, and enable authentication, in one step.

        Raises:
            Conflict: Authentication is enabled already.
            InvalidRequest: There is no password.
        """
        if self.enabled:
            raise Conflict("authentication is enabled already")
        _check_password(password_hash)
        if ROOT not in self.users:
            self.user_add(ROOT, password_hash)
        else:
            self.user_change_password(ROOT, password_hash)
        if ROOT not in self.roles:
            # Even beyond `ROLES_MAX`: the command must not be refused halfway.
            self.roles[ROOT] = RoleRecord(ROOT)
            self._touch("roles", ROOT)
        if ROOT not in self.users[ROOT].roles:
            insort(self.users[ROOT].roles, ROOT)
            self._touch("users", ROOT)
        self.enable()

    def add_token_key(self, name: str, secret: bytes) -> None:
        """Sign tokens with another secret from now on; the former ones still verify."""
        if name not in self.token_keys:
            self.token_keys[name] = secret
            while len(self.token_keys) > TOKEN_KEYS_MAX:
                del self.token_keys[next(iter(self.token_keys))]
            self._commit()

    def invalidate_logins(self, revision: int) -> None:
        """Invalidate all tokens issued so far, for a restore.

        Args:
            revision: The auth revision jumps to this one, if it is higher.
        """
        self.token_keys.clear()
        self.revision = max(self.revision, revision)
        self._commit()
        for user in self.users.values():
            user.since = self.revision
            self._touch("users", user.user)
        # This is part of the new cluster's initial state, not an effect of its first entry.
        self.take_effects()

    # ------------------------------------------------------------ users

    def user(self, name: str) -> UserRecord:
        """Return a user.

        Raises:
            NotFound: There is no such user.
        """
        user = self.users.get(name)
        if user is None:
            raise NotFound(texts.USER_NOT_FOUND, user=name)
        return user

    def is_root(self, name: str) -> bool:
        """Return whether a user has the role root; without authentication, everybody has."""
        user = self.users.get(name)
        return not self.enabled or (user is not None and ROOT in user.roles)

    def user_add(
        self,
        name: str,
        password_hash: str,
        *,
        no_password: bool = False,
        certificate_names: list[str] | None = None,
    ) -> None:
        """Add a user.

        Raises:
            InvalidRequest: The name is empty, or the password is empty without ``no_password``.
            AlreadyExists: The user exists, or a certificate name belongs to another user.
            Exhausted: There are too many users.
        """
        if not name:
            raise InvalidRequest(texts.USER_EMPTY, field="user")
        if name in self.users:
            raise AlreadyExists(texts.USER_EXISTS, user=name)
        if not no_password:
            _check_password(password_hash)
        if len(self.users) >= USERS_MAX:
            raise Exhausted(f"at most {USERS_MAX} users", limit="users")
        names = sorted(certificate_names or [])
        self._check_certificates(name, names)
        self._commit("users", name)
        hashed = "" if no_password else password_hash
        self.users[name] = UserRecord(
            user=name,
            password_hash=hashed,
            roles=[],
            no_password=no_password,
            certificate_names=names,
            since=self.revision,
            logouts={},
            dropped_logouts=self.deleted_logouts,
        )
        self._index_certificates(self.users[name])

    def user_delete(self, name: str) -> None:
        """Delete a user and its API keys.

        Raises:
            InvalidRequest: It is root, which is needed while authentication is on.
            NotFound: There is no such user.
        """
        if self.enabled and name == ROOT:
            raise InvalidRequest(texts.INVALID_MANAGEMENT, field="user")
        user = self.user(name)
        logouts = (self.deleted_logouts, user.dropped_logouts, *user.logouts.values())
        self.deleted_logouts = summarize(
            logout for logout in logouts if logout is not None and logout.is_external
        )
        del self.users[name]
        self._unindex_certificates(user)
        self.logout_expiries.pop(name, None)
        self._touch("users", name)
        for key in [key for key, record in self.api_keys.items() if record.user == name]:
            del self.api_keys[key]
            self._touch("api_keys", key)
        self._commit()

    def user_change_password(self, name: str, password_hash: str) -> None:
        """Change a user's password, which invalidates its earlier logins.

        Raises:
            NotFound: There is no such user.
            InvalidRequest: The password is empty.
        """
        user = self.user(name)
        _check_password(password_hash)
        self._commit("users", name)
        user.password_hash, user.no_password, user.since = password_hash, False, self.revision

    def user_set_certificates(self, name: str, certificate_names: list[str]) -> None:
        """Set the certificate names that identify a user.

        Raises:
            NotFound: There is no such user.
            AlreadyExists: One of the names belongs to another user.
        """
        user = self.user(name)
        self._check_certificates(name, certificate_names)
        self._unindex_certificates(user)
        user.certificate_names = sorted(certificate_names)
        self._index_certificates(user)
        self._commit("users", name)

    def _index_certificates(self, user: UserRecord) -> None:
        for name in user.certificate_names:
            self.certificate_users[name] = user.user

    def _unindex_certificates(self, user: UserRecord) -> None:
        for name in user.certificate_names:
            self.certificate_users.pop(name, None)

    def _check_certificates(self, name: str, certificate_names: list[str]) -> None:
        """Raise `AlreadyExists` if a certificate name belongs to another user."""
        if all(self.certificate_users.get(wanted, name) == name for wanted in certificate_names):
            return
        # Of several conflicts, the error must name the one that earlier releases name.
        for other in self.users.values():
            for wanted in certificate_names:
                if other.user != name and wanted in other.certificate_names:
                    raise AlreadyExists(
                        f"certificate_names: {wanted!r} stands for user {other.user!r}",
                        field="certificate_names",
                    )

    def user_grant_role(self, name: str, role: str) -> None:
        """Grant a role to a user; do nothing if the user has it already.

        Raises:
            NotFound: There is no such user, or no such role.
            Exhausted: The user has too many roles.
        """
        user = self.user(name)
        if role != ROOT:
            self.role(role)
        if role in user.roles:
            return
        if len(user.roles) >= PERMISSIONS_MAX:
            raise Exhausted(f"a user has at most {PERMISSIONS_MAX} roles", limit="roles")
        insort(user.roles, role)
        self._commit("users", name)

    def user_revoke_role(self, name: str, role: str) -> None:
        """Revoke a role from a user.

        Raises:
            InvalidRequest: Root must keep the role root while authentication is on.
            NotFound: There is no such user.
            Conflict: The user does not have the role.
        """
        if self.enabled and name == ROOT and role == ROOT:
            raise InvalidRequest(texts.INVALID_MANAGEMENT, field="role")
        user = self.user(name)
        if role not in user.roles:
            raise Conflict(texts.ROLE_NOT_GRANTED, user=name, role=role)
        user.roles.remove(role)
        self._commit("users", name)

    # ------------------------------------------------------------ logouts

    def revoke_token(self, command: TokenRevoke) -> None:
        """Revoke a user's token by its digest; do nothing if it is revoked or the user is gone."""
        user = self.users.get(command.user)
        if user is None or command.token in user.logouts:
            return
        self._commit("users", command.user)
        logout = LogoutRecord(
            command.issued_ms, command.expires_ms, self.revision, command.is_external
        )
        add_logout(user, command.token, logout)
        self._track_logout_expiry(user)

    def expire_logouts(self, names: list[str], now_ms: int) -> None:
        """Drop the users' expired logouts. No permission changes, so the auth revision stays."""
        for name in names:
            user = self.users.get(name)
            if user is not None and drop_expired(user, now_ms):
                self._touch("users", name)
                self._track_logout_expiry(user)

    def set_issuer_logouts(self, logouts: dict[bytes, IssuerLogout]) -> None:
        """Replace the logouts of the users that only role rules know."""
        self.issuer_logouts = logouts
        self._commit()

    def _track_logout_expiry(self, user: UserRecord) -> None:
        if user.logouts:
            first_ms = min(logout.expires_ms for logout in user.logouts.values())
            self.logout_expiries[user.user] = first_ms
        else:
            self.logout_expiries.pop(user.user, None)

    # ------------------------------------------------------------ roles

    def role(self, name: str) -> RoleRecord:
        """Return a role.

        Raises:
            NotFound: There is no such role.
        """
        role = self.roles.get(name)
        if role is None:
            raise NotFound(texts.ROLE_NOT_FOUND, role=name)
        return role

    def role_add_rule(self, name: str, issuer: str, pattern: str) -> None:
        """Add a rule that a role does not have yet."""
        insort(self.roles[name].rules, (issuer, pattern))
        self._index_rule(name, issuer, pattern)
        self._commit("roles", name)

    def role_delete_rule(self, name: str, issuer: str, pattern: str) -> None:
        """Delete one of a role's rules."""
        self.roles[name].rules.remove((issuer, pattern))
        self._unindex_rule(name, issuer, pattern)
        self._commit("roles", name)

    def _index_rule(self, name: str, issuer: str, pattern: str) -> None:
        self.rule_index.setdefault(pattern, {})[issuer, name] = None

    def _unindex_rule(self, name: str, issuer: str, pattern: str) -> None:
        del self.rule_index[pattern][issuer, name]
        if not self.rule_index[pattern]:
            del self.rule_index[pattern]

    def role_add(self, name: str) -> None:
        """Add a role.

        Raises:
            InvalidRequest: The name is empty.
            AlreadyExists: The role exists.
            Exhausted: There are too many roles.
        """
        if not name:
            raise InvalidRequest(texts.ROLE_EMPTY, field="role")
        if name in self.roles:
            raise AlreadyExists(texts.ROLE_EXISTS, role=name)
        if len(self.roles) >= ROLES_MAX:
            raise Exhausted(f"at most {ROLES_MAX} roles", limit="roles")
        self.roles[name] = RoleRecord(name)
        self._commit("roles", name)

    def role_delete(self, name: str) -> None:
        """Delete a role, and revoke it from all users.

        Raises:
            InvalidRequest: It is root, which is needed while authentication is on.
            NotFound: There is no such role.
        """
        if self.enabled and name == ROOT:
            raise InvalidRequest(texts.INVALID_MANAGEMENT, field="role")
        for issuer, pattern in self.role(name).rules:
            self._unindex_rule(name, issuer, pattern)
        del self.roles[name]
        self._touch("roles", name)
        for user in self.users.values():
            if name in user.roles:
                user.roles.remove(name)
                self._touch("users", user.user)
        self._commit()

    def role_grant_key(self, name: str, wanted: KeyPermission) -> None:
        """Grant a role access to a key range, replacing its access to exactly that range.

        Raises:
            NotFound: There is no such role.
            InvalidRequest: The range is empty, or the kind of access is unknown.
            Exhausted: The role has too many permissions.
        """
        role = self.role(name)
        if not wanted.key and not wanted.range_end:
            raise InvalidRequest(texts.INVALID_MANAGEMENT, field="key.key")
        if interval_of(wanted.key, wanted.range_end) is None or not 0 <= wanted.access <= 2:
            raise InvalidRequest(texts.INVALID_MANAGEMENT, field="key.range_end")
        others = [
            permission for permission in role.keys if _key_range(permission) != _key_range(wanted)
        ]
        if len(others) == len(role.keys):
            self._check_permission_count(role)
        role.keys = sorted([*others, wanted], key=_key_range)
        self._commit("roles", name)

    def role_revoke_key(self, name: str, key: bytes, range_end: bytes) -> None:
        """Revoke a role's access to a key range.

        Raises:
            NotFound: There is no such role.
            Conflict: The role has no permission for exactly this range.
        """
        role = self.role(name)
        kept = [
            permission for permission in role.keys if _key_range(permission) != (key, range_end)
        ]
        if len(kept) == len(role.keys):
            raise Conflict(texts.PERMISSION_NOT_GRANTED, role=name)
        role.keys = kept
        self._commit("roles", name)

    def role_grant_domain(self, name: str, wanted: DomainPermission) -> None:
        """Grant a role an action; do nothing if the role has it already.

        Raises:
            NotFound: There is no such role.
            Exhausted: The role has too many permissions.
        """
        role = self.role(name)
        if wanted in role.domains:
            return
        self._check_permission_count(role)
        role.domains = sorted(
            [*role.domains, wanted], key=attrgetter("action", "namespace", "name")
        )
        self._commit("roles", name)

    def role_revoke_domain(self, name: str, unwanted: DomainPermission) -> None:
        """Revoke an action from a role.

        Raises:
            NotFound: There is no such role.
            Conflict: It has no such permission.
        """
        role = self.role(name)
        if unwanted not in role.domains:
            raise Conflict(texts.PERMISSION_NOT_GRANTED, role=name)
        role.domains = [permission for permission in role.domains if permission != unwanted]
        self._commit("roles", name)

    def _check_permission_count(self, role: RoleRecord) -> None:
        if len(role.keys) + len(role.domains) >= PERMISSIONS_MAX:
            raise Exhausted(
                f"a role has at most {PERMISSIONS_MAX} permissions", limit="permissions"
            )

    # ------------------------------------------------------------ API keys

    def key_create(self, record: ApiKeyRecord, creator: str | None = None) -> None:
        """Add an API key.

        Args:
            record: The key.
            creator: The user who asks for it; None for the limit of the formats before 6.

        Raises:
            NotFound: There is no such user.
            InvalidRequest: It has no secret.
            Conflict: The user lacks the role that the key is to be limited to.
            AlreadyExists: The id is taken.
            Exhausted: There are too many API keys.
        """
        user = self.user(record.user)
        if len(record.secret_hash) != 32:  # Not a SHA-256 hash.
            raise InvalidRequest("secret: must not be empty", field="secret")
        if record.role and record.role not in user.roles:
            raise Conflict(texts.ROLE_NOT_GRANTED, user=record.user, role=record.role)
        if record.key in self.api_keys:
            raise AlreadyExists("key: there is an API key of this id", field="key")
        if creator is not None:
            keys = self.api_keys.values()
            if expired := displaced_by(record, keys, is_by_root=self.is_root(creator)):
                self.expire_keys([expired.key], record.created_ms)
        elif len(self.api_keys) >= API_KEYS_MAX:
            raise Exhausted(f"at most {API_KEYS_MAX} API keys", limit="api_keys")
        self.api_keys[record.key] = record
        self._commit("api_keys", record.key)

    def key_revoke(self, key: int) -> None:
        """Revoke an API key.

        Raises:
            NotFound: There is no such key.
        """
        if key not in self.api_keys:
            raise NotFound("no such API key", key=f"{key:016x}")
        del self.api_keys[key]
        self._commit("api_keys", key)

    def expire_keys(self, keys: list[int], clock_ms: int) -> None:
        """Remove those of the keys that have expired. No permission changes, nor the revision."""
        for key in keys:
            record = self.api_keys.get(key)
            if record is not None and is_expired(record, clock_ms):
                del self.api_keys[key]
                self._touch("api_keys", key)
                self.rights.clear()

    def correct_key_times(self, clock_ms: int) -> bool:
        """Restore the intended lifetime of API keys created while the clock was ahead.

        Args:
            clock_ms: The corrected clock.

        Returns:
            Whether any key was corrected.
        """
        future_keys = [key for key in self.api_keys.values() if key.created_ms > clock_ms]
        for key in future_keys:
            ahead_ms = key.created_ms - clock_ms
            # An expiry before the creation time was computed by a correct clock, and stays.
            is_ahead = key.expires_ms > key.created_ms
            expires_ms = key.expires_ms - ahead_ms if is_ahead else key.expires_ms
            self.api_keys[key.key] = replace(key, created_ms=clock_ms, expires_ms=expires_ms)
            self._touch("api_keys", key.key)
        if future_keys:
            self._commit()
        return bool(future_keys)


def _encoded(record: object) -> bytes:
    """Encode a record; without logouts or rules it has the same bytes as in earlier formats."""
    if isinstance(record, RoleRecord):
        return encode_role(record)
    return encode_user(record) if isinstance(record, UserRecord) else encode(record)


def _check_password(password_hash: str) -> None:
    if not password_hash:
        raise InvalidRequest("password: must not be empty", field="password")
