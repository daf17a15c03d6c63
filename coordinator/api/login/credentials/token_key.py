"""A key that signs or verifies tokens, for one algorithm and no other."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from jose.backends.base import Key

KID_CHARACTERS_MAX: Final = 128


class InvalidKey(ValueError):
    """A key can't be used; the message says why, and never quotes the key."""


@dataclass(eq=False, slots=True)
class TokenKey:
    """A key for one signature algorithm.

    Attributes:
        kid: The key id in the header of tokens.
        algorithm: The one algorithm that it is for.
        verifying: Verifies signatures.
        signing: Creates signatures; None if this key only verifies.
        public: The public key as a JSON Web Key; None for a secret.
    """

    kid: str
    algorithm: str
    verifying: Key = field(repr=False)
    signing: Key | None = field(default=None, repr=False)
    public: dict[str, str] | None = field(default=None, repr=False)
