"""The operations of users, roles and API keys."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec import Struct

from coordinator.api.checks import TEXT_BYTES_MAX, refuse_controls
from coordinator.api.connection import Connection
from coordinator.api.field_rules import invalid
from coordinator.api.login.authentication import Authenticator
from coordinator.api.login.authorization import authorize, check_credential
from coordinator.api.login.caller import Caller
from coordinator.api.login.credentials.credentials import api_key_text, new_api_secret
from coordinator.api.login.credentials.passwords import check_password
from coordinator.api.registry import Change, Live, Operation, fill_id
from coordinator.api.retries import was_decided
from coordinator.api.route import Route
from coordinator.node.node import Node
from coordinator.operations import login, role_rules
from coordinator.state.permissions.commands import (
    check_action,
    check_lengths,
    check_names,
    explain_useless,
)
from coordinator_sdk.errors import (
    AlreadyExists,
    Conflict,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    Unauthenticated,
)
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import (
    ROOT,
    Access,
    ApiKeyCreateResult,
    ApiKeyInfo,
    ApiKeyListResult,
    AuthStatusResult,
    Identity,
    KeyPermission,
    RoleInfo,
    RoleListResult,
    UserInfo,
    UserListResult,
)

SECRET = re.compile(r"[A-Za-z0-9_-]{43,128}")
"""The form of an API key's secret, if the client chooses it."""


_EXAMPLE_PERMISSION = {
    "domain": {"action": "lock:acquire", "namespace": "default", "name": "jobs/*"}
}
_MISSING = (NotFound,)
_REFUSED = (NotFound, Conflict)


def operations(authenticator: Authenticator) -> dict[type[Any], Operation]:
    """Return the operations of users, roles and API keys by request type."""
    hashes = partial(_hash_password, authenticator)
    return {
        auth.AuthEnable: Change(
            admit=_admit_enable,
            prepare_secrets=partial(_ensure_token_keys, authenticator),
            route=Route("POST /auth/enable", "Enable authentication"),
        ),
        auth.AuthDisable: Change(route=Route("POST /auth/disable", "Disable authentication")),
        auth.AuthStatus: _read_operation(
            _status, Route("GET /auth/status", "Read the authentication status")
        ),
        auth.AuthInit: Change(
            _check_secret,
            prepare_secrets=hashes,
            route=Route(
                "POST /auth/init", "Add root and enable authentication", raises=(Conflict,)
            ),
        ),
        auth.WhoAmI: _read_operation(_identity, Route("GET /auth/whoami", "Identify the caller")),
        auth.Login: Live(
            partial(login.serve_login, authenticator),
            authorizes_itself=True,
            route=login.LOGIN_ROUTE,
        ),
        auth.Reauthenticate: Live(
            partial(login.serve_reauthenticate, authenticator),
            authorizes_itself=True,
            checks_fields=True,
        ),
        auth.UserAdd: Change(
            _check_secret,
            prepare_secrets=hashes,
            route=Route(
                "POST /users",
                "Add a user",
                status=201,
                raises=(AlreadyExists, Conflict),
                example={"user": "deployer", "no_password": True},
            ),
        ),
        auth.UserList: _read_operation(_user_list, Route("GET /users", "List the users")),
        auth.UserGet: _read_operation(
            _user_info, Route("GET /users/{user}", "Read a user", raises=_MISSING)
        ),
        auth.UserDelete: Change(
            check_names, route=Route("DELETE /users/{user}", "Delete a user", raises=_REFUSED)
        ),
        auth.UserChangePassword: Change(
            _check_secret,
            prepare_secrets=partial(_prepare_password_change, authenticator),
            route=Route("PUT /users/{user}/password", "Change a password", raises=_REFUSED),
        ),
        auth.UserSetCertificates: Change(
            _check_certificates,
            route=Route(
                "PUT /users/{user}/certificates",
                "Set the certificate names that identify a user",
                raises=_REFUSED,
            ),
        ),
        auth.UserGrantRole: Change(
            check_names,
            route=Route("PUT /users/{user}/roles/{role}", "Grant a user a role", raises=_REFUSED),
        ),
        auth.UserRevokeRole: Change(
            check_names,
            route=Route(
                "DELETE /users/{user}/roles/{role}", "Revoke a role from a user", raises=_REFUSED
            ),
        ),
        auth.RoleAdd: Change(
            _check_role,
            route=Route(
                "POST /roles",
                "Add a role",
                status=201,
                raises=(AlreadyExists,),
                example={"role": "deploying"},
            ),
        ),
        auth.RoleList: _read_operation(_role_list, Route("GET /roles", "List the roles")),
        auth.RoleGet: _read_operation(
            _role_info, Route("GET /roles/{role}", "Read a role", raises=_MISSING)
        ),
        auth.RoleDelete: Change(
            check_names, route=Route("DELETE /roles/{role}", "Delete a role", raises=_MISSING)
        ),
        auth.RoleGrant: Change(
            _check_permission,
            admit=_admit_grant,
            route=Route(
                "POST /roles/{role}/grant",
                "Grant a permission to a role",
                raises=_REFUSED,
                example=_EXAMPLE_PERMISSION,
            ),
        ),
        auth.RoleRevoke: Change(
            _check_permission,
            admit=_accept_topic_pattern,
            route=Route(
                "POST /roles/{role}/revoke",
                "Revoke a permission from a role",
                raises=_REFUSED,
                example=_EXAMPLE_PERMISSION,
            ),
        ),
        **role_rules.operations(),
        auth.ApiKeyCreate: Change(
            _check_secret,
            partial(fill_id, "key"),
            prepare_secrets=_make_secret,
            route=Route(
                "POST /api-keys",
                "Create an API key",
                status=201,
                raises=_REFUSED,
                example={"user": "deployer", "label": "pipeline"},
            ),
        ),
        auth.ApiKeyList: _read_operation(_key_list, Route("GET /api-keys", "List API keys")),
        auth.ApiKeyRevoke: Change(
            route=Route("DELETE /api-keys/{key}", "Revoke an API key", raises=_MISSING)
        ),
    }


# ---------------------------------------------------------------- checks


def _admit_enable(connection: Connection, id: int, op: auth.AuthEnable) -> None:
    """Refuse to turn authentication on while root has no way to log in."""
    state = connection.node.machine.auth
    root = state.users.get(ROOT)
    if state.enabled or root is None or ROOT not in root.roles:
        return  # The state machine answers these cases.
    can_log_in = (
        root.password_hash
        or root.certificate_names
        or connection.node.config.client_cert_auth
        or any(key.user == ROOT for key in state.api_keys.values())
    )
    if not can_log_in:
        raise Conflict(
            "authentication cannot be enabled while root has no way to log in: give root a "
            "password, a certificate name or an API key"
        )


def _check_secret(op: Any) -> None:
    """Check a password or secret, and that the client has not sent a hash in its place.

    Raises:
        InvalidRequest: There is a hash, or the password or secret is malformed.
    """
    for field in ("password_hash", "secret_hash", "verified_at"):
        if getattr(op, field, None):
            raise invalid(field, "must be omitted, because the server sets it")
    if type(op) is auth.ApiKeyCreate:
        if op.secret and not SECRET.fullmatch(op.secret):
            raise invalid("secret", "must be 43 to 128 letters, digits, dashes and underscores")
    elif not getattr(op, "no_password", False):
        check_password(op.password)
    if type(op) is auth.UserAdd:
        refuse_controls("user", op.user)
        _check_certificates(op)
    check_lengths(op)


async def _hash_password(
    authenticator: Authenticator, connection: Connection, id: int, op: Any
) -> None:
    """Replace the password in a request by its hash."""
    password, op.password = op.password, ""
    if not getattr(op, "no_password", False):
        client = connection.caller.client
        op.password_hash = await authenticator.credentials.passwords.hashed(password, client, id)
    if type(op) is auth.AuthInit:
        await authenticator.credentials.keys.ensure_shared_secret()


async def _prepare_password_change(
    authenticator: Authenticator, connection: Connection, id: int, op: auth.UserChangePassword
) -> None:
    """Verify the current password, if there is one, and replace the new one by its hash.

    Raises:
        PermissionDenied: The current password is wrong.
        Exhausted: Too many logins of the caller have failed.
    """
    current, op.current_password = op.current_password, ""
    node, caller = connection.node, connection.caller
    # The retry of a decided change gets the stored outcome; its password is no longer the current.
    if current and node.machine.auth.enabled and not was_decided(connection, id):
        if op.user != caller.actor:
            raise invalid("current_password", "applies only when callers change their own password")
        try:
            revision = await authenticator.verify_password(op.user, current, caller.origin)
        except Unauthenticated:
            # The caller's credential is still valid, so it must not be asked to log in again.
            raise PermissionDenied(
                "current_password: is incorrect", field="current_password"
            ) from None
        try:
            authorize(node, caller, op)
        except PermissionDenied:
            op.verified_at = revision  # Only then, because it needs a newer format.
    await _hash_password(authenticator, connection, id, op)


async def _ensure_token_keys(
    authenticator: Authenticator, connection: Connection, id: int, op: auth.AuthEnable
) -> None:
    """Create the key that signs tokens before authentication is turned on."""
    await authenticator.credentials.keys.ensure_shared_secret()


async def _make_secret(
    connection: Connection, id: int, op: auth.ApiKeyCreate
) -> Callable[[ApiKeyCreateResult], ApiKeyCreateResult]:
    """Create the secret of an API key: the log stores its hash, and only this answer has it."""
    secret, op.secret = op.secret or new_api_secret(), ""
    op.secret_hash = hashlib.sha256(secret.encode()).digest()

    def with_secret(result: ApiKeyCreateResult) -> ApiKeyCreateResult:
        text = api_key_text(result.key, secret)
        return ApiKeyCreateResult(result.key, text, result.auth_revision)

    return with_secret


def _check_certificates(op: auth.UserAdd | auth.UserSetCertificates) -> None:
    for index, name in enumerate(op.certificate_names):
        if not name:
            raise invalid(f"certificate_names[{index}]", "must not be empty")


def _check_role(op: auth.RoleAdd) -> None:
    refuse_controls("role", op.role)
    check_names(op)


def _check_permission(op: auth.RoleGrant | auth.RoleRevoke) -> None:
    check_names(op)
    if (op.key is None) == (op.domain is None):
        raise InvalidRequest(auth.PERMISSION_NOT_GIVEN, field="key")
    if op.key is not None and op.key.access not in (0, 1, 2):
        raise invalid("key.access", "must be 0 (read), 1 (write) or 2 (read and write)")
    if op.key is not None and type(op) is auth.RoleGrant:
        for field in ("key", "range_end"):
            if len(getattr(op.key, field)) > TEXT_BYTES_MAX:
                raise invalid(f"key.{field}", f"must be at most {TEXT_BYTES_MAX} bytes")
    if op.domain is not None:
        check_action(op.domain.action)
        for field in ("namespace", "name"):
            if "*" in getattr(op.domain, field)[:-1]:
                rule = f"`*` is only allowed at the end of a permission's {field}"
                raise InvalidRequest(rule, field=f"domain.{field}")


def _admit_grant(connection: Connection, id: int, op: auth.RoleGrant) -> None:
    """Refuse a new permission that can allow nothing. A script may repeat an earlier grant."""
    _accept_topic_pattern(connection, id, op)
    if op.domain is None or not (reason := explain_useless(op.domain)):
        return
    authorize(connection.node, connection.caller, op)  # The answer reveals what the role has.
    role = connection.node.machine.auth.roles.get(op.role)
    if role is None or op.domain not in role.domains:
        raise InvalidRequest(reason, field=reason.partition(":")[0])


def _accept_topic_pattern(
    connection: Connection, id: int, op: auth.RoleGrant | auth.RoleRevoke
) -> None:
    """Replace the final ``>`` of a topic's pattern by ``*``, which a permission has for that."""
    given = op.domain
    if given is None or not given.action.startswith("topic:") or given.name.split(".")[-1] != ">":
        return
    # Earlier releases stored it as it is, and such a permission must remain revocable.
    role = connection.node.machine.auth.roles.get(op.role)
    if type(op) is auth.RoleGrant or role is None or given not in role.domains:
        op.domain = auth.DomainPermission(given.action, given.namespace, f"{given.name[:-1]}*")


# ---------------------------------------------------------------- reading


def _status(node: Node, caller: Caller, op: auth.AuthStatus) -> AuthStatusResult:
    store = node.machine.auth
    return AuthStatusResult(store.enabled, store.revision)


def _user_info(node: Node, caller: Caller, op: auth.UserGet) -> UserInfo:
    user = node.machine.auth.user(op.user)
    return UserInfo(user.user, list(user.roles), user.no_password, list(user.certificate_names))


def _user_list(node: Node, caller: Caller, op: auth.UserList) -> UserListResult:
    return UserListResult(sorted(node.machine.auth.users))


def _role_info(node: Node, caller: Caller, op: auth.RoleGet) -> RoleInfo:
    """Describe a role; root's is shown with every key, as in etcd."""
    role = node.machine.auth.role(op.role)
    if op.role == ROOT:
        return RoleInfo(ROOT, [KeyPermission(Access.READWRITE, b"", b"\0")])
    return RoleInfo(op.role, list(role.keys), list(role.domains))


def _role_list(node: Node, caller: Caller, op: auth.RoleList) -> RoleListResult:
    return RoleListResult(sorted(node.machine.auth.roles))


def _key_list(node: Node, caller: Caller, op: auth.ApiKeyList) -> ApiKeyListResult:
    infos = [
        ApiKeyInfo(id, key.user, key.role, key.expires_ms, key.label, key.created_ms)
        for id, key in sorted(node.machine.auth.api_keys.items())
        if op.user in ("", key.user)
    ]
    return ApiKeyListResult(infos)


def _identity(node: Node, caller: Caller, op: auth.WhoAmI) -> Identity:
    """Describe a caller: its user, roles, permissions and the expiry of its token."""
    store = node.machine.auth
    check_credential(node, caller)
    identity = login.identity_of(node, caller)
    held_roles = [store.roles[role] for role in identity.roles if role in store.roles]
    identity.keys = [permission for role in held_roles for permission in role.keys]
    identity.domains = [permission for role in held_roles for permission in role.domains]
    identity.insecure_open = node.config.insecure_open
    return identity


def _read_operation(find: Callable[[Node, Caller, Any], Struct], route: Route) -> Live:
    """Declare a linearizable read of users or roles, whose result ``find`` computes."""

    def serve(connection: Connection, id: int, op: Any) -> None:
        node = connection.node
        connection.answer(id, node.revision, find(node, connection.caller, op))

    return Live(serve, fresh=True, route=route)
