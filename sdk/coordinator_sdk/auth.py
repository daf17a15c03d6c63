"""Access control: users, roles, permissions and API keys."""

from __future__ import annotations

import secrets
import time
from typing import TYPE_CHECKING

from ._base.arguments import Duration, check_seconds, key_range, to_selection, to_str_list
from ._parts.part import ClientPart
from .errors import Conflict, InvalidRequest, NotApplied
from .protocol.auth import (
    AUTH_NOT_ENABLED,
    Access,
    ApiKeyCreate,
    ApiKeyCreateResult,
    ApiKeyInfo,
    ApiKeyList,
    ApiKeyRevoke,
    AuthDisable,
    AuthEnable,
    AuthInit,
    AuthStatus,
    AuthStatusResult,
    DomainPermission,
    Identity,
    KeyPermission,
    RoleAdd,
    RoleDelete,
    RoleGet,
    RoleGrant,
    RoleInfo,
    RoleList,
    RoleRevoke,
    RoleRule,
    RoleRuleAdd,
    RoleRuleDelete,
    RoleRuleList,
    UserAdd,
    UserChangePassword,
    UserDelete,
    UserGet,
    UserGrantRole,
    UserInfo,
    UserList,
    UserRevokeRole,
    UserSetCertificates,
    WhoAmI,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ._base.arguments import Bytes
    from .protocol.auth import AuthResult
    from .protocol.requests import ChangeRequest

__all__ = ["Auth"]


SECRET_BYTES = 32
ACCESS = {"read": Access.READ, "write": Access.WRITE, "readwrite": Access.READWRITE}


class Auth(ClientPart):
    """Users, roles, permissions and API keys; `Client.auth`.

    Once authentication is enabled, these calls need the permission ``auth:admin``, except that
    users may read their own records, change their own password, and create and revoke their own API
    keys.
    """

    # ------------------------------------------------------------- on and off

    async def init(self, password: str) -> int:
        """Create the user and the role ``root`` and enable authentication, in one step.

        Args:
            password: The password of ``root``; it replaces the old one if the user exists.

        Returns:
            The revision of users and roles.

        Raises:
            Conflict: Authentication is already enabled.
            InvalidRequest: The password is empty or too long.
        """
        return await self._change(AuthInit(password))

    async def enable(self) -> int:
        """Enable authentication. Requests are then denied unless a role permits them.

        Raises:
            Conflict: The user ``root`` is missing, does not have the role ``root``, or could not
                log in.
        """
        return await self._change(AuthEnable())

    async def disable(self) -> int:
        """Disable authentication, so that every client has full access."""
        return await self._change(AuthDisable())

    async def status(self) -> AuthStatusResult:
        """Return whether authentication is on, and the revision of users and roles."""
        return await self._connection.call(AuthStatus())

    async def whoami(self) -> Identity:
        """Return this client's identity as the cluster sees it; an empty user means anonymous."""
        return await self._connection.call(WhoAmI())

    async def token(self) -> str:
        """Return this client's bearer token or API key, for use in HTTP requests.

        `whoami` reports when it expires.

        Raises:
            Conflict: The client has no credential, or authentication is disabled.
        """
        if not (token := self._connection.credentials.token):
            raise Conflict(AUTH_NOT_ENABLED)
        return token

    # ------------------------------------------------------------- users

    async def add_user(
        self,
        user: str,
        password: str = "",
        *,
        no_password: bool = False,
        certificate_names: Sequence[str] = (),
    ) -> int:
        """Add a user without any roles.

        Args:
            user: The user name.
            password: The user's password.
            no_password: Whether the user authenticates only by certificate or API key.
            certificate_names: Names in client certificates that also identify the user.

        Raises:
            AlreadyExists: The user already exists.
            InvalidRequest: A name or the password is invalid.
        """
        return await self._change(
            UserAdd(
                user, password, no_password, to_str_list(certificate_names, "certificate_names")
            )
        )

    async def delete_user(self, user: str) -> int:
        """Delete a user and its API keys. The user's open streams are closed within seconds.

        Raises:
            NotFound: There is no such user.
            Conflict: The user is ``root``, and authentication is on.
        """
        return await self._change(UserDelete(user))

    async def change_password(self, user: str, password: str, *, current_password: str = "") -> int:
        """Change a password. The user's tokens become invalid; its API keys stay valid.

        A client that has logged in with this user's `Password` uses the new one from then on.

        Args:
            user: The user.
            password: The new password.
            current_password: Lets a user change its own password without ``auth:admin``. It
                defaults to the client's `Password`, if that is this user's.

        Raises:
            NotFound: There is no such user.
            InvalidRequest: The password is invalid.
            PermissionDenied: The current password is missing or wrong.
        """
        credentials = self._connection.credentials
        current = current_password or credentials.password_of(user)
        change = UserChangePassword(user, password, current_password=current)
        credentials.expect_password(user, password)
        try:
            revision = await self._change(change)
        except NotApplied:
            credentials.expect_password(user, "")
            raise
        credentials.replace_password(user, password)
        return revision

    async def set_certificate_names(self, user: str, names: Sequence[str]) -> int:
        """Set the names in client certificates that identify a user, besides its own name.

        Raises:
            NotFound: There is no such user.
        """
        return await self._change(UserSetCertificates(user, to_str_list(names, "names")))

    async def grant_role(self, user: str, role: str) -> int:
        """Grant a role to a user. This call is idempotent.

        Raises:
            NotFound: There is no such user, or no such role.
        """
        return await self._change(UserGrantRole(user, role))

    async def revoke_role(self, user: str, role: str) -> int:
        """Revoke a user's role. Streams that depend on the role are closed within seconds.

        Raises:
            NotFound: There is no such user.
            Conflict: The user does not have the role, or is ``root`` while authentication is on.
        """
        return await self._change(UserRevokeRole(user, role))

    async def user(self, user: str) -> UserInfo:
        """Read a user.

        Raises:
            NotFound: There is no such user.
        """
        return await self._connection.call(UserGet(user))

    async def users(self) -> list[str]:
        """List the names of the users, sorted."""
        return (await self._connection.call(UserList())).users

    # ------------------------------------------------------------- roles

    async def add_role(self, role: str) -> int:
        """Add a role without any permissions.

        Raises:
            AlreadyExists: The role already exists.
        """
        return await self._change(RoleAdd(role))

    async def delete_role(self, role: str) -> int:
        """Delete a role, and revoke it from all users.

        Raises:
            NotFound: There is no such role.
        """
        return await self._change(RoleDelete(role))

    async def allow_keys(
        self,
        role: str,
        access: str,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
    ) -> int:
        r"""Let a role read or write keys; this replaces a permission on exactly the same keys.

        Args:
            role: The role.
            access: ``read``, ``write`` or ``readwrite``.
            key: One key, or the first of a range.
            prefix: Instead of ``key``: all keys with this prefix; empty for all keys.
            range_end: The exclusive end of the range; ``b"\0"`` for no end.

        Raises:
            NotFound: There is no such role.
            InvalidRequest: The access or the keys are invalid.
        """
        if access not in ACCESS:
            raise InvalidRequest(
                f"access: expected {', '.join(ACCESS)}; got {access!r}", field="access"
            )
        permission = KeyPermission(ACCESS[access], *key_range(key, prefix, range_end))
        return await self._change(RoleGrant(role, permission))

    async def disallow_keys(
        self,
        role: str,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
    ) -> int:
        """Revoke a role's permission on exactly these keys; see `allow_keys`.

        Raises:
            NotFound: There is no such role.
            Conflict: The role has no permission on exactly these keys.
        """
        permission = KeyPermission(Access.READ, *key_range(key, prefix, range_end))
        return await self._change(RoleRevoke(role, permission))

    async def allow(self, role: str, action: str, namespace: str = "*", name: str = "*") -> int:
        """Let a role perform an action other than reading and writing keys.

        Args:
            role: The role.
            action: Such as ``lock:acquire``, or ``lock:*`` for all actions with that prefix.
            namespace: The namespace; a trailing ``*`` matches any suffix.
            name: The lock, service, topic or election; a trailing ``*`` matches any suffix. With
                ``topic:read``, ``{user}`` stands for the caller; see `user_topic`.

        Raises:
            NotFound: There is no such role.
            InvalidRequest: There is no such action, or a ``*`` is not at the end.
        """
        permission = DomainPermission(action, namespace, name)
        return await self._change(RoleGrant(role, None, permission))

    async def disallow(self, role: str, action: str, namespace: str = "*", name: str = "*") -> int:
        """Revoke exactly this permission from a role; see `allow`.

        Raises:
            NotFound: There is no such role.
            Conflict: The role has no permission with exactly these arguments.
        """
        permission = DomainPermission(action, namespace, name)
        return await self._change(RoleRevoke(role, None, permission))

    async def role(self, role: str) -> RoleInfo:
        """Read a role and its permissions.

        Raises:
            NotFound: There is no such role.
        """
        return await self._connection.call(RoleGet(role))

    async def roles(self) -> list[str]:
        """List the names of the roles, sorted."""
        return (await self._connection.call(RoleList())).roles

    # ------------------------------------------------------------- role rules

    async def add_role_rule(self, role: str, issuer: str, pattern: str) -> int:
        """Grant a role to the users of an external issuer whose names match a pattern.

        These users do not need accounts in the cluster. Nothing changes if the rule exists.

        Args:
            role: The role; never ``root``.
            issuer: The issuer's name in the members' issuers file, or ``default`` for the issuer of
                ``--oidc-issuer``.
            pattern: A name in the issuer's tokens, such as ``system:serviceaccount:shop:*``; a
                trailing ``*`` matches any suffix.

        Raises:
            NotFound: There is no such role.
            InvalidRequest: The role is ``root``, or the issuer or the pattern is invalid.
        """
        return await self._change(RoleRuleAdd(role, issuer, pattern))

    async def delete_role_rule(self, role: str, issuer: str, pattern: str) -> int:
        """Delete a role rule. Streams that depend on the rule are closed within seconds.

        Raises:
            NotFound: There is no such rule.
        """
        return await self._change(RoleRuleDelete(role, issuer, pattern))

    async def role_rules(self) -> list[RoleRule]:
        """List the role rules, sorted."""
        return (await self._connection.call(RoleRuleList())).rules

    # ------------------------------------------------------------- API keys

    async def create_key(
        self, user: str, *, role: str | None = None, ttl: Duration | None = None, label: str = ""
    ) -> ApiKeyCreateResult:
        """Create an API key for a user.

        Args:
            user: The user that the key authenticates as.
            role: Restrict the key to one of the user's roles. By default, the key has all of them.
            ttl: Seconds until it expires; None for never.
            label: A human-readable description.

        Returns:
            The key. Pass its ``secret`` to `ApiKey`; the secret cannot be read again.

        Raises:
            NotFound: There is no such user, or the user does not have that role.
            InvalidRequest: The TTL or the label is invalid.
        """
        role = to_selection(role, "role")
        ttl = None if ttl is None else check_seconds(ttl, "ttl")
        expires_ms = 0
        if ttl is not None:  # use the cluster's clock, as the local one may be wrong
            clock_ms = (await self.whoami()).clock_ms or time.time() * 1000
            expires_ms = round(clock_ms + ttl * 1000)
        secret = secrets.token_urlsafe(SECRET_BYTES)  # chosen here, so a retry makes the same key
        body = ApiKeyCreate(user, role, expires_ms, label, secret)
        return await self._connection.call(body)

    async def revoke_key(self, key: int) -> int:
        """Revoke an API key, with immediate effect.

        Args:
            key: The ID of the API key.

        Raises:
            NotFound: There is no key with this id.
        """
        return await self._change(ApiKeyRevoke(key))

    async def keys(self, user: str = "") -> list[ApiKeyInfo]:
        """List the API keys of a user, or of all users, without their secrets."""
        return (await self._connection.call(ApiKeyList(user))).keys

    async def _change(self, body: ChangeRequest[AuthResult]) -> int:
        return (await self._connection.call(body)).auth_revision
