"""Loads the public keys of an OpenID Connect issuer, from a file or a URL."""

from __future__ import annotations

import re
import ssl
import urllib.request
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlsplit

import msgspec

from coordinator import __version__
from coordinator.api.login.credentials.token_key import InvalidKey, TokenKey
from coordinator_sdk.files import read_secret, text_of
from coordinator_sdk.trust import dialling_context

SET_BYTES_MAX: Final = 262_144
KEYS_MAX: Final = 64
FETCH_SECONDS: Final = 5.0
_HEADERS: Final = {
    "User-Agent": f"coordinator/{__version__}",
    "Accept": "application/jwk-set+json, application/json",
}


class EmptyKeySet(InvalidKey):
    """A key set is well-formed, but has no key that can be used."""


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
        raise InvalidKey("must be a JSON Web Key Set") from None
    keys: dict[str, TokenKey] = {}
    for entry in entries[:KEYS_MAX]:
        try:
            key = from_jwk(entry)
        except InvalidKey:
            continue
        keys[key.kid] = key
    if not keys:
        raise EmptyKeySet("the key set contains no RS256 or ES256 key with an ID (kid)")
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


def fetch_key_set(url: str, token_file: str = "", ca_file: str = "") -> dict[str, TokenKey]:
    """Fetch a JSON Web Key Set. Blocks.

    The token goes to ``url`` and nowhere else: redirects are not followed, and a request without
    TLS uses no proxy. Both files are read each time, as they may be replaced.

    Args:
        url: Its URL.
        token_file: The file with a bearer token to send; empty for none.
        ca_file: The CAs to trust; empty for the system's.

    Raises:
        InvalidKey: It can't be fetched or used. The message quotes neither token nor answer.
    """
    from coordinator.net import http_client

    headers = _HEADERS | _authorization(token_file)
    try:
        context = dialling_context(ca_file or None)
    except (OSError, ValueError) as error:
        raise InvalidKey(f"ca-file {ca_file}: {_describe(error)}") from None
    proxy = _proxy(url)
    failure = "the keys could not be fetched"
    if proxy:
        failure += f" through the {proxy.partition(':')[0]}:// proxy in HTTPS_PROXY"
    try:
        with http_client.os_errors(), http_client.connections(context, proxy) as pool:
            status, data = http_client.send(
                pool, "GET", url, FETCH_SECONDS, SET_BYTES_MAX, headers=headers
            )
    except (OSError, ValueError, ImportError) as error:  # A SOCKS proxy needs another package.
        raise InvalidKey(f"{failure}: {_describe(error)}") from None
    if status // 100 != 2:
        raise InvalidKey(f"{failure}: HTTP status {status}")
    return read_key_set(data)


def _proxy(url: str) -> str | None:
    """Return the environment's proxy for a URL with TLS."""
    parts, proxy = urlsplit(url), urllib.request.getproxies().get("https")
    if not proxy or parts.scheme != "https" or urllib.request.proxy_bypass(parts.netloc):
        return None
    scheme, rest = proxy.split("://", 1) if re.match(r"\w+://", proxy) else ("http", proxy)
    login, at, host = rest.rpartition("@")  # A password often has an unescaped `#`, `/` or `?`.
    return f"{scheme}://{quote(login, safe=':%')}{at}{host}"


def _authorization(token_file: str) -> dict[str, str]:
    if not token_file:
        return {}
    try:
        token = read_secret(token_file).strip()
    except (OSError, ValueError) as error:
        raise InvalidKey(f"token-file {token_file}: {_describe(error)}") from None
    if not (token.isascii() and token.isprintable()):
        raise InvalidKey(f"token-file {token_file}: must contain one line of ASCII text")
    return {"Authorization": f"Bearer {token}"}


def _describe(error: BaseException) -> str:
    """Describe an error without its message, which may quote a secret."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the certificate is not trusted: {error.verify_message}"
    return getattr(error, "strerror", None) or type(error).__name__
