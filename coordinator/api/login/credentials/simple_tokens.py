"""Simple tokens: etcd's name for tokens that are not JSON Web Tokens.

A token holds the user, the time of issue and the auth revision, sealed by an HMAC with a secret
that all members share. Each use extends its lifetime, but only on the member where it is used.
"""

from __future__ import annotations

import hmac
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from secrets import token_bytes
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from coordinator.api.login.credentials.proof import CredentialRefused, Proof, token_digest

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

SEAL_BYTES: Final = 32
NONCE_BYTES: Final = 8
LENGTH_MAX: Final = 1024
REMEMBERED_MAX: Final = 16_384
_FORM: Final = re.compile(r"([A-Za-z0-9_-]+)\.([0-9]+)")


class _Payload(Struct, array_like=True):
    kid: str
    user: str
    revision: int
    issued_ms: int
    nonce: bytes = b""
    """Distinguishes the logins of one millisecond, so that a logout ends only one of them."""


_decode = msgspec.msgpack.Decoder(_Payload).decode


class SimpleTokens:
    """Issues and verifies simple tokens.

    Args:
        secrets: Returns the shared secrets by name, the newest last.
        ttl_ms: How long an unused token stays valid.
    """

    def __init__(self, secrets: Callable[[], Mapping[str, bytes]], ttl_ms: int) -> None:
        self._secrets = secrets
        self._ttl_ms = ttl_ms
        self._last_uses: dict[str, tuple[int, int]] = {}  # Unix time and auth revision.

    def issue(self, kid: str, user: str, revision: int, now_ms: int) -> tuple[str, int]:
        """Issue a token.

        Args:
            kid: The name of the secret that it is sealed with.
            user: The user's name.
            revision: The revision of users and roles at which the user was authenticated.
            now_ms: Unix time.

        Returns:
            The token, and the Unix time in ms at which it expires unless it is used.
        """
        payload = msgspec.msgpack.encode(
            _Payload(kid, user, revision, now_ms, token_bytes(NONCE_BYTES))
        )
        sealed = payload + self._seal(self._secrets()[kid], payload)
        text = urlsafe_b64encode(sealed).rstrip(b"=").decode()
        return f"{text}.{revision}", now_ms + self._ttl_ms

    def verify(self, token: str, now_ms: int, auth_revision: int = 0) -> Proof:
        """Verify a token, and extend its lifetime.

        Args:
            token: The token.
            now_ms: Unix time.
            auth_revision: The auth revision that this member has applied.

        Raises:
            CredentialRefused: The token is not valid.
        """
        proof = self.unseal(token, now_ms)
        used_ms, _ = self._last_uses.get(token, (proof.issued_ms, 0))
        if now_ms >= used_ms + self._ttl_ms:
            self.forget(token)
            raise CredentialRefused("expired")
        if len(self._last_uses) >= REMEMBERED_MAX:
            self._last_uses.clear()
        self._last_uses[token] = now_ms, auth_revision
        return proof

    def unseal(self, token: str, now_ms: int) -> Proof:
        """Verify a token's seal but not its lifetime, which another member may have extended.

        Raises:
            CredentialRefused: This cluster has not issued the token.
        """
        parts = _FORM.fullmatch(token) if len(token) <= LENGTH_MAX else None
        if parts is None:
            raise CredentialRefused("it does not have the format of a simple token")
        text, revision = parts.groups()
        try:
            sealed = urlsafe_b64decode(text + "=" * (-len(text) % 4))
            payload = _decode(sealed[:-SEAL_BYTES])
        except (ValueError, RecursionError):
            raise CredentialRefused("it does not have the format of a simple token") from None
        secret = self._secrets().get(payload.kid)
        if (
            revision != str(payload.revision)
            or secret is None
            or not hmac.compare_digest(
                self._seal(secret, sealed[:-SEAL_BYTES]), sealed[-SEAL_BYTES:]
            )
        ):
            raise CredentialRefused("its signature is invalid")
        _, used_revision = self._last_uses.get(token, (0, 0))
        return Proof(
            payload.user,
            payload.revision,
            expires_ms=now_ms + self._ttl_ms,
            is_login=True,
            token=token_digest(b"simple\0" + sealed[:-SEAL_BYTES]),
            issued_ms=payload.issued_ms,
            accepted_revision=max(payload.revision, used_revision),
            is_sliding=True,
        )

    def forget(self, token: str) -> None:
        """Forget that a token was used."""
        self._last_uses.pop(token, None)

    def _seal(self, secret: bytes, payload: bytes) -> bytes:
        return hmac.digest(secret, b"simple token\0" + payload, "sha256")
