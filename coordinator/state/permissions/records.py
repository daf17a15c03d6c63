"""Users, roles and API keys as they are stored. Pure."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from coordinator.wire.records import record_encoder
from coordinator_sdk.protocol.auth import DomainPermission, KeyPermission

ROLE_SCOPE: Final = "role:"
"""Scope of a caller that acts with one of its roles only: ``role:NAME``."""
KEY_SCOPE: Final = "key:"
"""Scope of a caller that uses an API key: ``key:`` and the key's id in hexadecimal."""
TOKEN_SCOPE: Final = "token:"
"""Scope of a caller that uses a token: ``token:`` and the token's digest in hexadecimal. It limits
no permission, but ends with a logout. For an external issuer's token, ``@`` and the issuer's name
follow. It is used from format 6 on, and never shown to clients."""

USERS_MAX: Final = 10_000
ROLES_MAX: Final = 10_000
PERMISSIONS_MAX: Final = 1_000
"""Limit on the permissions of one role, and on the roles of one user."""
API_KEYS_MAX: Final = 10_000
TOKEN_KEYS_MAX: Final = 8


class LogoutRecord(Struct, array_like=True, frozen=True, gc=False):
    """A token that was logged out, or a summary of several with the greatest value of each field.

    Attributes:
        issued_ms: Unix time at which the token was issued.
        expires_ms: Unix time at which it would have expired.
        revision: The auth revision of the logout.
        is_external: Whether it comes from an external issuer.
    """

    issued_ms: int
    expires_ms: int
    revision: int
    is_external: bool = False


class IssuerLogout(Struct, array_like=True, frozen=True, gc=False):
    """A token that a user without a record logged out, and the Unix time at which it expires."""

    user: str
    expires_ms: int


class UserRecord(Struct, array_like=True):
    """A user.

    Attributes:
        user: Its name.
        password_hash: The hash of its password; empty if it has none.
        roles: The names of its roles, sorted.
        no_password: Whether it can't log in by password.
        certificate_names: Names in client certificates that identify it.
        since: The auth revision at which it was added, or its password last changed. Logins from
            before that are invalid.
        logouts: Its tokens that were logged out, by digest; see
            `coordinator.state.permissions.logouts`.
        dropped_logouts: The summary of those that are no longer in ``logouts``.
    """

    user: str
    password_hash: str = ""
    roles: list[str] = []
    no_password: bool = False
    certificate_names: list[str] = []
    since: int = 0
    logouts: dict[bytes, LogoutRecord] = {}
    dropped_logouts: LogoutRecord | None = None


class RoleRecord(Struct, array_like=True):
    """A role with its permissions, and the issuer and pattern of each of its rules; all sorted."""

    role: str
    keys: list[KeyPermission] = []
    domains: list[DomainPermission] = []
    rules: list[tuple[str, str]] = []


class ApiKeyRecord(Struct, array_like=True):
    """An API key. ``secret_hash`` is the SHA-256 of its secret; times are Unix time."""

    key: int
    user: str
    role: str
    secret_hash: bytes
    expires_ms: int
    label: str
    created_ms: int


class AuthMeta(Struct, array_like=True):
    """What the state database keeps beside users, roles and keys.

    ``token_keys`` are the secrets that sign tokens unless the configuration names a key.
    ``deleted_logouts`` is the summary of the external tokens that deleted users had logged out.
    ``issuer_logouts`` are the logouts of users without a record, by the token's digest.
    """

    enabled: bool = False
    revision: int = 1
    token_keys: dict[str, bytes] = {}
    deleted_logouts: LogoutRecord | None = None
    issuer_logouts: dict[bytes, IssuerLogout] = {}


def allows_backups(permission: DomainPermission) -> bool:
    """Return whether a permission is ``backup:save``, or the wildcard that covers it."""
    return permission.action.startswith("backup:")


encode: Final = msgspec.msgpack.Encoder().encode
encode_user: Final = record_encoder(UserRecord, 6)
encode_role: Final = record_encoder(RoleRecord, 3)
encode_meta: Final = record_encoder(AuthMeta, 3)
decode_user: Final = msgspec.msgpack.Decoder(UserRecord).decode
decode_role: Final = msgspec.msgpack.Decoder(RoleRecord).decode
decode_key: Final = msgspec.msgpack.Decoder(ApiKeyRecord).decode
decode_meta: Final = msgspec.msgpack.Decoder(AuthMeta).decode
