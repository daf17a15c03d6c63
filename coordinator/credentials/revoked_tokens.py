"""Remembers the tokens that were revoked by a logout, until they would have expired.

Each member knows only the logouts that it served. The limit is per user, so that no user can evict
another user's revoked tokens.
"""

from __future__ import annotations

import hashlib
from typing import Final

from coordinator.credentials.jwt import looks_like_jwt
from coordinator.credentials.simple_tokens import payload_of

PER_USER_MAX: Final = 256
"""How many revoked tokens are kept for one user; the oldest are dropped."""


class RevokedTokens:
    """The revoked tokens, by user."""

    def __init__(self) -> None:
        self._by_user: dict[str, dict[bytes, int]] = {}

    def add(self, user: str, token: str, expires_ms: int, now_ms: int) -> None:
        """Revoke a token.

        Args:
            user: The user of the token.
            token: The token, which was valid until now.
            expires_ms: Unix time at which the token expires, and can be forgotten.
            now_ms: Unix time.
        """
        self._sweep(now_ms)
        expiries = self._by_user.setdefault(user, {})
        expiries[_fingerprint(token)] = expires_ms
        if len(expiries) > PER_USER_MAX:
            del expiries[next(iter(expiries))]

    def holds(self, user: str, token: str) -> bool:
        """Return whether a token was revoked."""
        expiries = self._by_user.get(user)
        return expiries is not None and _fingerprint(token) in expiries

    def __len__(self) -> int:
        return sum(map(len, self._by_user.values()))

    def _sweep(self, now_ms: int) -> None:
        kept = {
            user: {fingerprint: until for fingerprint, until in expiries.items() if until > now_ms}
            for user, expiries in self._by_user.items()
        }
        self._by_user = {user: expiries for user, expiries in kept.items() if expiries}


def _fingerprint(token: str) -> bytes:
    """Return a digest of a token's payload; its signature has several valid encodings."""
    if looks_like_jwt(token):
        return hashlib.sha256(token.rpartition(".")[0].encode()).digest()
    return hashlib.sha256(b"simple\0" + payload_of(token)).digest()
