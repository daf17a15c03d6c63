"""Changes of users, roles and API keys, as the state machine applies them. Pure.

Passwords and secrets must have been replaced by their hashes before this point. A command that
still has one in clear text is refused.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, get_args

from coordinator.state.keyspace.check import check_id
from coordinator.state.permissions import role_rules
from coordinator.state.permissions.records import ApiKeyRecord
from coordinator.state.permissions.user_topics import check_topic_read
from coordinator.wire import features
from coordinator.wire.command import OLDEST, ApiKeysExpire, LogoutsExpire, TokenKeyAdd, TokenRevoke
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import (
    ApiKeyCreateResult,
    AuthResult,
    DomainPermission,
    KeyPermission,
)

if TYPE_CHECKING:
    from coordinator.state.permissions.store import AuthStore

NAME_BYTES_MAX: Final = 256
LABEL_BYTES_MAX: Final = 256

Command = (
    auth.AuthEnable
    | auth.AuthDisable
    | auth.AuthInit
    | auth.UserAdd
    | auth.UserDelete
    | auth.UserChangePassword
    | auth.UserSetCertificates
    | auth.UserGrantRole
    | auth.UserRevokeRole
    | auth.RoleAdd
    | auth.RoleDelete
    | auth.RoleGrant
    | auth.RoleRevoke
    | auth.RoleRuleAdd
    | auth.RoleRuleDelete
    | auth.ApiKeyCreate
    | auth.ApiKeyRevoke
    | TokenKeyAdd
    | TokenRevoke
    | LogoutsExpire
    | ApiKeysExpire
)
COMMANDS: Final[tuple[type[Any], ...]] = get_args(Command)
_CREATING: Final = (
    auth.AuthInit | auth.UserAdd | auth.UserChangePassword | auth.RoleAdd | auth.ApiKeyCreate
)
"""Commands that store a new name or secret."""


def apply(
    store: AuthStore, command: Command, clock_ms: int, actor: str = "", format: int = OLDEST
) -> AuthResult | ApiKeyCreateResult:
    """Change users, roles or API keys.

    Args:
        store: The users, roles and API keys.
        command: The change.
        clock_ms: The cluster's clock.
        actor: The user who sent it.
        format: The cluster's format.

    Raises:
        NotApplied: It is refused; nothing has changed.
    """
    if isinstance(command, _CREATING):
        check_names(command)
    if isinstance(command, auth.ApiKeyCreate):
        _create_key(store, command, clock_ms, actor if format >= features.API_KEY_LIMITS else None)
        return ApiKeyCreateResult(command.key, "", store.revision)
    _apply(store, command, clock_ms)
    return AuthResult(store.revision)


def _apply(store: AuthStore, command: Command, clock_ms: int) -> None:
    match command:
        case auth.AuthEnable():
            store.enable()
        case auth.AuthDisable():
            store.disable()
        case auth.AuthInit():
            store.init_root(command.password_hash)
        case auth.UserAdd():
            store.user_add(
                command.user,
                command.password_hash,
                no_password=command.no_password,
                certificate_names=command.certificate_names,
            )
        case auth.UserDelete():
            store.user_delete(command.user)
        case auth.UserChangePassword():
            store.user_change_password(command.user, command.password_hash)
        case auth.UserSetCertificates():
            store.user_set_certificates(command.user, command.certificate_names)
        case auth.UserGrantRole():
            store.user_grant_role(command.user, command.role)
        case auth.UserRevokeRole():
            store.user_revoke_role(command.user, command.role)
        case auth.RoleAdd():
            store.role_add(command.role)
        case auth.RoleDelete():
            store.role_delete(command.role)
        case auth.RoleGrant(key=KeyPermission() as keys, domain=None):
            store.role_grant_key(command.role, keys)
        case auth.RoleGrant(key=None, domain=DomainPermission() as permission):
            check_action(permission.action)
            check_topic_read(permission)
            store.role_grant_domain(command.role, permission)
        case auth.RoleRevoke(key=KeyPermission() as keys, domain=None):
            store.role_revoke_key(command.role, keys.key, keys.range_end)
        case auth.RoleRevoke(key=None, domain=DomainPermission() as permission):
            store.role_revoke_domain(command.role, permission)
        case auth.RoleGrant() | auth.RoleRevoke():  # With neither permission, or with both.
            raise InvalidRequest(auth.PERMISSION_NOT_GIVEN, field="key")
        case ApiKeysExpire():
            store.expire_keys(command.keys, clock_ms)
        case auth.RoleRuleAdd():
            role_rules.add_rule(store, command)
        case auth.RoleRuleDelete():
            role_rules.delete_rule(store, command)
        case auth.ApiKeyRevoke():
            store.key_revoke(command.key)
        case TokenKeyAdd():
            store.add_token_key(command.name, command.secret)
        case TokenRevoke(is_external=True) if command.user not in store.users:
            role_rules.revoke_token(store, command, clock_ms)
        case TokenRevoke():
            store.revoke_token(command)
        case LogoutsExpire():
            store.expire_logouts(command.users, command.now_ms)


def _create_key(
    store: AuthStore, command: auth.ApiKeyCreate, clock_ms: int, creator: str | None
) -> None:
    check_id(command.key, "key")
    if command.expires_ms < 0:
        raise InvalidRequest("expires_ms: must not be negative", field="expires_ms")
    if len(command.label.encode()) > LABEL_BYTES_MAX:
        raise InvalidRequest(f"label: at most {LABEL_BYTES_MAX} bytes", field="label")
    store.key_create(
        ApiKeyRecord(
            command.key,
            command.user,
            command.role,
            command.secret_hash,
            command.expires_ms,
            command.label,
            clock_ms,
        ),
        creator,
    )


def check_names(command: Any) -> None:
    """Reject names that are too long, and passwords and secrets that have not been hashed.

    Raises:
        InvalidRequest: It names the field.
    """
    check_lengths(command)
    for field in ("password", "current_password", "secret"):
        if getattr(command, field, ""):
            raise InvalidRequest(f"{field}: must have been hashed", field=field)


def check_lengths(command: Any) -> None:
    """Reject user and role names that are too long.

    Raises:
        InvalidRequest: It names the field.
    """
    for field in ("user", "role"):
        if len(getattr(command, field, "").encode()) > NAME_BYTES_MAX:
            raise InvalidRequest(f"{field}: at most {NAME_BYTES_MAX} bytes", field=field)


def check_action(action: str) -> None:
    """Reject a permission for an unknown action.

    Raises:
        InvalidRequest: There is no such action.
    """
    kind, _, rest = action.partition(":")
    is_known = action in auth.ACTIONS or (
        rest == "*" and any(known_action.startswith(f"{kind}:") for known_action in auth.ACTIONS)
    )
    if not is_known:
        raise InvalidRequest("domain.action: there is no such action", field="domain.action")


def explain_useless(permission: auth.DomainPermission) -> str:
    """Explain why a permission allows nothing: its namespace or name can never match.

    Members refuse to propose such a grant, but stored logs and roles may contain one.

    Returns:
        The reason and a remedy; empty if the permission can allow something.
    """
    kind, _, rest = permission.action.partition(":")
    actions = {permission.action}
    if rest == "*":
        actions = {action for action in auth.ACTIONS if action.startswith(f"{kind}:")}
    if "cluster:read" in actions:
        return ""  # With a namespace or a name, it allows reading the history of those objects.
    for field, text, lacking in (
        ("namespace", permission.namespace, auth.WITHOUT_NAMESPACE),
        ("name", permission.name, auth.WITHOUT_NAME),
    ):
        if text not in ("", "*") and actions <= lacking:
            return (
                f"domain.{field}: {permission.action} has no {field}, so this permission would not "
                f"work; omit the {field}, or use `*`"
            )
        if not text and not actions & lacking:
            return f"domain.{field}: an empty {field} never matches; use `*` for all"
    return ""
