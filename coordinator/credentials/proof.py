"""The result of verifying a credential."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Proof:
    """The identity that a valid credential proves: a user, and the limits of the credential.

    Attributes:
        user: The user.
        auth_revision: The revision of users and roles at which the user was authenticated.
        scope: Restricts the user's permissions, see `coordinator.access.rights`; empty for none.
        expires_ms: Unix time at which the credential expires; 0 for never.
        began_ms: Unix time of the original login; 0 if unknown.
        is_login: Whether the credential is a token from a login to this cluster.
    """

    user: str
    auth_revision: int
    scope: str = ""
    expires_ms: int = 0
    began_ms: int = 0
    is_login: bool = False


class CredentialRefused(Exception):
    """A credential is not valid; the message says why, for the log, and never quotes it."""


class CredentialTooLong(CredentialRefused):
    """A credential exceeds the maximum length."""
