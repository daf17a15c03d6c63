"""Loads the public keys of an OpenID Connect issuer, from a file or a URL."""

from __future__ import annotations

import urllib.request
from pathlib import Path
from typing import Final

import msgspec

from coordinator import __version__
from coordinator.api.login.credentials.token_key import InvalidKey, TokenKey
from coordinator_sdk.files import text_of
from coordinator_sdk.trust import dialling_context

SET_BYTES_MAX: Final = 262_144
KEYS_MAX: Final = 64
FETCH_SECONDS: Final = 5.0
_HEADERS: Final = {
    "User-Agent": f"coordinator/{__version__}",
    "Accept": "application/jwk-set+json, application/json",
}


class _IssuerKeys(msgspec.Struct):
    keys: list[dict[str, object]]


_decode = msgspec.json.Decoder(_IssuerKeys).decode


def read_key_set(data: bytes) -> dict[str, TokenKey]:
    """Parse a JSON Web Key Set, skipping the keys that are not supported.

    Raises:
        InvalidKey: It is not a key set, or none of its keys can be used.
    """
    from coordinator.api.login.credentials.keys import from_jwk

    try:
        entries = _decode(text_of(data)).keys
    except (ValueError, RecursionError):
        raise InvalidKey("it must be a JSON Web Key Set") from None
    keys: dict[str, TokenKey] = {}
    for entry in entries[:KEYS_MAX]:
        try:
            key = from_jwk(entry)
        except InvalidKey:
            continue
        keys[key.kid] = key
    if not keys:
        raise InvalidKey("it holds no key for RS256 or ES256 with a kid")
    return keys


def load_key_set(file: str) -> dict[str, TokenKey]:
    """Read a JSON Web Key Set from a file.

    Raises:
        InvalidKey: It can't be read or used.
    """
    try:
        return read_key_set(Path(file).read_bytes()[: SET_BYTES_MAX + 1])
    except OSError as error:
        raise InvalidKey(f"{error.strerror or error}") from None


class _RefuseRedirects(urllib.request.HTTPRedirectHandler):
    """Refuses HTTP redirects."""

    def redirect_request(self, *arguments: object, **keywords: object) -> None:
        """Return no new request, so that the redirect becomes an error."""


def fetch_key_set(url: str) -> dict[str, TokenKey]:
    """Fetch a JSON Web Key Set. Blocks, and does not follow redirects.

    Raises:
        InvalidKey: It can't be fetched or used.
    """
    https_handler = urllib.request.HTTPSHandler(context=dialling_context())
    opener = urllib.request.build_opener(_RefuseRedirects, https_handler)
    try:
        # Some issuers' firewalls reject urllib's default User-Agent.
        request = urllib.request.Request(url, headers=_HEADERS)
        with opener.open(request, timeout=FETCH_SECONDS) as answer:
            data = answer.read(SET_BYTES_MAX + 1)
    except (OSError, ValueError) as error:
        raise InvalidKey(f"it could not be fetched: {type(error).__name__}") from None
    return read_key_set(data)
