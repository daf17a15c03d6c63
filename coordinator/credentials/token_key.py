"""A key that signs or verifies tokens, for one algorithm and no other."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from jose.backends.base import Key  # noqa: TC004 - python-jose is imported lazily

KID_CHARACTERS_MAX: Final = 128


class WrongKey(ValueError):
    """A key can't be used; says why, and never quotes it."""


@dataclass(eq=False, slots=True)
class TokenKey:
    """A key.

    Attributes:
        kid: Its name in the header of tokens.
        algorithm: The one algorithm that it is for.
        verifying: Verifies signatures.
        signing: Makes them; None if this key only verifies.
        public: It as a JSON Web Key; None for a secret.
    """

    kid: str
    algorithm: str
    verifying: Key = field(repr=False)
    signing: Key | None = field(default=None, repr=False)
    public: dict[str, str] | None = field(default=None, repr=False)
