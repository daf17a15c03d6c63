"""Users, roles and API keys as they are stored. Pure."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from coordinator_sdk.protocol.auth import DomainPermission, KeyPermission

ROLE_SCOPE: Final = "role:"
"""Scope of a caller that acts with one of its roles only: ``role:NAME``."""
KEY_SCOPE: Final = "key:"
"""Scope of a caller that uses an API key: ``key:`` and the key's id in hexadecimal."""

USERS_MAX: Final = 10_000
ROLES_MAX: Final = 10_000
PERMISSIONS_MAX: Final = 1_000
"""Limit on the permissions of one role, and on the roles of one user."""
API_KEYS_MAX: Final = 10_000
TOKEN_KEYS_MAX: Final = 8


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
    """

    user: str
    password_hash: str = ""
    roles: list[str] = []
    no_password: bool = False
    certificate_names: list[str] = []
    since: int = 0


class RoleRecord(Struct, array_like=True):
    """A role with its permissions, sorted."""

    role: str
    keys: list[KeyPermission] = []
    domains: list[DomainPermission] = []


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
    """

    enabled: bool = False
    revision: int = 1
    token_keys: dict[str, bytes] = {}


encode: Final = msgspec.msgpack.Encoder().encode
decode_user: Final = msgspec.msgpack.Decoder(UserRecord).decode
decode_role: Final = msgspec.msgpack.Decoder(RoleRecord).decode
decode_key: Final = msgspec.msgpack.Decoder(ApiKeyRecord).decode
decode_meta: Final = msgspec.msgpack.Decoder(AuthMeta).decode
