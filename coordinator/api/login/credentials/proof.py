"""The result of verifying a credential."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Final

DIGEST_BYTES: Final = 16


def token_digest(payload: bytes) -> bytes:
    """Return the digest of a token, given the part that is signed.

    The signature is left out, because it has several valid encodings.
    """
    return hashlib.sha256(payload).digest()[:DIGEST_BYTES]


@dataclass(frozen=True, slots=True)
class Proof:
    """The identity that a valid credential proves: a user, and the limits of the credential.

    Attributes:
        user: The user.
        auth_revision: The revision of users and roles at which the user was authenticated.
        scope: Restricts the user's permissions, see `coordinator.state.permissions.rights`; empty
            for none.
        expires_ms: Unix time at which the credential expires; 0 for never.
        is_login: Whether the credential is a token from a login to this cluster.
        token: The digest that identifies a token in a logout; empty for other credentials. A
            renewed token has the digest of the first token of its login.
        issued_ms: Unix time at which a token was issued; for a renewed one, that of the login.
        accepted_revision: For a token from a login, an auth revision at which it is known not to
            have been logged out.
        is_sliding: Whether each use extends the token's lifetime.
        renewable_to_ms: Unix time by which all tokens of the same login expire; 0 for a credential
            that is never exchanged for another.
        issuer: The name of the token's external issuer; empty for other credentials.
        kid: The id of this cluster's key that signed a JSON Web Token; empty for other credentials.
    """

    user: str
    auth_revision: int
    scope: str = ""
    expires_ms: int = 0
    is_login: bool = False
    token: bytes = b""
    issued_ms: int = 0
    accepted_revision: int = 0
    is_sliding: bool = False
    renewable_to_ms: int = 0
    issuer: str = ""
    kid: str = ""

    @property
    def last_expiry_ms(self) -> int:
        """Unix time until which a logout must be kept, to outlast every token that it revokes."""
        return max(self.expires_ms, self.renewable_to_ms)


class CredentialRefused(Exception):
    """A credential is not valid; the message says why, for the log, and never quotes it."""


class UntrustedSignature(CredentialRefused):
    """No key that this member trusts has signed a token."""


class IssuerUnreachable(UntrustedSignature):
    """A token may be valid, but its key is not known, and its issuer's keys can't be read."""


class CredentialTooLong(CredentialRefused):
    """A credential exceeds the maximum length."""
