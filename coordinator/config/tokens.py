"""Parses ``--auth-token``, which is written as for etcd."""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.config.values import interval_ms

JWT, SIMPLE = "jwt", "simple"
METHODS = ("HS256", "RS256", "ES256")
JWT_TTL_MS = 3_600_000
SIMPLE_TTL_MS = 300_000
TTL_MS_MAX = 31 * 86_400_000
_OPTIONS = "pub-key, priv-key, sign-method, ttl"


@dataclass(frozen=True)
class TokenSetting:
    """The parsed value of ``--auth-token``: the kind of tokens, their keys and lifetime.

    Attributes:
        kind: `JWT` or `SIMPLE`.
        sign_method: The only algorithm accepted for JSON Web Tokens.
        pub_keys: Files of the verification keys; several during a key rotation.
        priv_key: File of the signing key. Without any files, the key is a secret
            that the members share.
        ttl_ms: The lifetime of a token.
    """

    kind: str = JWT
    sign_method: str = "HS256"
    pub_keys: tuple[str, ...] = ()
    priv_key: str = ""
    ttl_ms: int = JWT_TTL_MS

    @property
    def files(self) -> tuple[str, ...]:
        """All key files, without duplicates."""
        return tuple(dict.fromkeys((*self.pub_keys, *filter(None, (self.priv_key,)))))

    @property
    def is_shared(self) -> bool:
        """Whether tokens are signed with a secret that the members share."""
        return not self.files


def parse_token_setting(text: str) -> TokenSetting:
    """Parse ``simple``, ``jwt``, or ``jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m``.

    ``pub-key`` may be repeated.

    Raises:
        ValueError: The text is invalid.
    """
    kind, *rest = [part.strip() for part in text.split(",")]
    if kind not in (JWT, SIMPLE):
        raise ValueError("expected `simple`, or `jwt` followed by its options")
    options: dict[str, list[str]] = {}
    for part in rest:
        name, equals, value = part.partition("=")
        if not equals or not value or name not in _OPTIONS.split(", "):
            raise ValueError(
                f"each option must have the form NAME=VALUE; the supported options are {_OPTIONS}"
            )
        options.setdefault(name, []).append(value)
    if any(len(values) > 1 for name, values in options.items() if name != "pub-key"):
        raise ValueError("only pub-key may be repeated")
    try:
        ttl_ms = interval_ms(options["ttl"][0]) if "ttl" in options else 0
    except ValueError as error:
        raise ValueError(f"ttl: {error}") from None
    if "ttl" in options and not 1000 <= ttl_ms <= TTL_MS_MAX:
        raise ValueError("ttl must be from 1s to 744h")
    if kind == SIMPLE:
        if set(options) - {"ttl"}:
            raise ValueError("simple tokens support only the ttl option")
        return TokenSetting(SIMPLE, ttl_ms=ttl_ms or SIMPLE_TTL_MS)
    method = options.get("sign-method", ["HS256"])[0]
    if method not in METHODS:
        raise ValueError(f"sign-method must be one of {', '.join(METHODS)}")
    setting = TokenSetting(
        JWT,
        method,
        tuple(options.get("pub-key", ())),
        options.get("priv-key", [""])[0],
        ttl_ms or JWT_TTL_MS,
    )
    if method != "HS256" and setting.is_shared:
        raise ValueError(f"{method} needs pub-key or priv-key")
    return setting
