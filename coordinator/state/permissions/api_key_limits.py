"""How many API keys there may be, from format 6 on. Pure.

Only keys that have not expired count. At a limit, an expired key makes way for the new one, so the
number of stored keys is bounded too.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.state.permissions.records import API_KEYS_MAX
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from collections.abc import Collection

    from coordinator.state.permissions.records import ApiKeyRecord

PER_USER_MAX: Final = 1000
"""Most keys of one user; root may create more."""
ROOT_RESERVE: Final = 1000
"""How many keys root may create beyond `API_KEYS_MAX`."""


def is_expired(key: ApiKeyRecord, now_ms: int) -> bool:
    """Return whether a key has expired by a Unix time."""
    return 0 < key.expires_ms <= now_ms


def displaced_by(
    new: ApiKeyRecord, keys: Collection[ApiKeyRecord], *, is_by_root: bool
) -> ApiKeyRecord | None:
    """Return the expired key that must make way for a new one; None if there is room.

    Raises:
        Exhausted: The user, or all users together, have too many valid keys.
    """
    own = [] if is_by_root else [key for key in keys if key.user == new.user]
    total_max = API_KEYS_MAX + ROOT_RESERVE if is_by_root else API_KEYS_MAX
    if len(own) < PER_USER_MAX and len(keys) < total_max:
        return None
    own_expired = [key for key in own if is_expired(key, new.created_ms)]
    if len(own) - len(own_expired) >= PER_USER_MAX:
        raise Exhausted(
            f"user {new.user!r} may have at most {PER_USER_MAX} API keys; revoke some",
            limit="api_keys_per_user",
        )
    expired = [key for key in keys if is_expired(key, new.created_ms)]
    if len(keys) - len(expired) >= total_max:
        raise Exhausted(f"at most {total_max} API keys", limit="api_keys")
    return min(own_expired or expired, key=attrgetter("expires_ms", "key"))
