"""Chooses the secrets that all members share to sign tokens with."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping


SECRET_BYTES: Final = 32
FRESH_MS: Final = 60_000
"""While an older secret exists, a new one is not used until it is this old and all members have
it."""
ROTATION_MS: Final = 30 * 86_400_000
"""Age at which a shared secret is replaced; older secrets still verify."""


def new_secret(now_ms: int) -> tuple[str, bytes]:
    """Generate a secret and its name, which begins with the creation time."""
    return f"{now_ms:012x}-{secrets.token_hex(4)}", secrets.token_bytes(SECRET_BYTES)


def created_ms(name: str) -> int:
    """Return the Unix time at which a shared secret was created."""
    try:
        return int(name.partition("-")[0], 16)
    except ValueError:
        return 0


def choose_secret(shared: Mapping[str, bytes], now_ms: int) -> str:
    """Return the name of the shared secret to sign with; empty if there is none."""
    names = sorted(shared, key=created_ms)
    settled = [name for name in names if created_ms(name) <= now_ms - FRESH_MS]
    return settled[-1] if settled else names[0] if names else ""


def is_due(shared: Mapping[str, bytes], now_ms: int) -> bool:
    """Return whether a new secret has to be created."""
    # Ignore secrets dated in the future, by a wrong clock: they could not sign for a long time.
    return not any(now_ms - ROTATION_MS < created_ms(name) <= now_ms + FRESH_MS for name in shared)
