"""Parses the keys that sign and verify tokens; each key is for one algorithm.

This module loads ``cryptography``, so it is imported lazily: a member without users never needs it.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from jose import jwk
from jose.exceptions import JOSEError
from jose.utils import base64url_encode

from coordinator.api.login.credentials.token_key import KID_CHARACTERS_MAX, InvalidKey, TokenKey

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from jose.backends.base import Key

SECRET_BYTES_MIN: Final = 32
RSA_BITS_MIN: Final = 2048
_PUBLIC_FIELDS: Final = {"RS256": ("e", "kty", "n"), "ES256": ("crv", "kty", "x", "y")}


def secret_key(secret: bytes, kid: str = "") -> TokenKey:
    """Make a key for HS256.

    Args:
        secret: At least `SECRET_BYTES_MIN` bytes. It must not be an asymmetric key, because anybody
            who knows a public key could then sign with it.
        kid: The key id; by default an HMAC derived from the secret, which does not reveal it.

    Raises:
        InvalidKey: It is too short, or an asymmetric key.
    """
    if len(secret) < SECRET_BYTES_MIN:
        raise InvalidKey(f"a secret for HS256 must have at least {SECRET_BYTES_MIN} bytes")
    if _is_asymmetric(secret):
        raise InvalidKey("an asymmetric key or a certificate cannot be a secret for HS256")
    name = kid or base64url_encode(hmac.digest(secret, b"kid", "sha256")[:12]).decode()
    key = _construct(secret, "HS256")
    return TokenKey(name, "HS256", key, key)


def private_key(data: bytes, algorithm: str) -> TokenKey:
    """Read a private key, PEM without a password.

    Raises:
        InvalidKey: It is not a private key, or not for this algorithm.
    """
    try:
        key = serialization.load_pem_private_key(data, None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise InvalidKey("must be a private key in PEM format, without a password") from None
    if not isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
        raise InvalidKey(f"must be a key for {algorithm}")
    return _asymmetric(key.public_key(), algorithm, _construct(key, algorithm))


def public_key(data: bytes, algorithm: str) -> TokenKey:
    """Read a public key or a certificate, PEM.

    Raises:
        InvalidKey: It is neither, or not for this algorithm.
    """
    try:
        if b"CERTIFICATE" in data:
            key: object = x509.load_pem_x509_certificate(data).public_key()
        else:
            key = serialization.load_pem_public_key(data)
    except (ValueError, UnsupportedAlgorithm):
        raise InvalidKey("must be a public key or a certificate in PEM format") from None
    return _asymmetric(key, algorithm)


def from_jwk(fields: Mapping[str, Any]) -> TokenKey:
    """Read one key of a JSON Web Key Set.

    Raises:
        InvalidKey: It is not a valid RS256 or ES256 signature key.
    """
    algorithm = {"RSA": "RS256", "EC": "ES256"}.get(str(fields.get("kty")), "")
    if not algorithm or fields.get("alg", algorithm) != algorithm:
        raise InvalidKey("only RS256 and ES256 keys are supported")
    if fields.get("use", "sig") != "sig":
        raise InvalidKey("the key is not a signing key")
    kid = fields.get("kid")
    if not isinstance(kid, str) or not 0 < len(kid) <= KID_CHARACTERS_MAX:
        raise InvalidKey("the key has no ID (kid)")
    # jose would build a private key from further fields, and has no limit on a number's size.
    names = _PUBLIC_FIELDS[algorithm]
    try:
        public = {name: fields[name] for name in names if len(fields[name]) <= 4096}
        key = jwk.construct(public, algorithm).prepared_key  # type: ignore[attr-defined]
    except (JOSEError, KeyError, TypeError, ValueError):
        raise InvalidKey("the key is malformed") from None
    return _asymmetric(key, algorithm, kid=kid)


def _asymmetric(key: object, algorithm: str, signing: Key | None = None, kid: str = "") -> TokenKey:
    if algorithm == "RS256" and isinstance(key, rsa.RSAPublicKey):
        if key.key_size < RSA_BITS_MIN:
            raise InvalidKey(f"an RSA key must have at least {RSA_BITS_MIN} bits")
    elif not (
        algorithm == "ES256"
        and isinstance(key, ec.EllipticCurvePublicKey)
        and isinstance(key.curve, ec.SECP256R1)
    ):
        raise InvalidKey(f"must be a key for {algorithm}")
    verifying = _construct(key, algorithm)
    fields = verifying.to_dict()
    public = {name: fields[name] for name in _PUBLIC_FIELDS[algorithm]}
    # The thumbprint of RFC 7638: the members in the order of their names, without spaces.
    canonical = json.dumps(public, sort_keys=True, separators=(",", ":")).encode()
    name = kid or base64url_encode(hashlib.sha256(canonical).digest()).decode()
    public |= {"alg": algorithm, "kid": name, "use": "sig"}
    return TokenKey(name, algorithm, verifying, signing, public)


def _construct(key: object, algorithm: str) -> Key:
    try:
        return jwk.construct(key, algorithm)  # type: ignore[arg-type]
    except JOSEError:
        raise InvalidKey(f"must be a key for {algorithm}") from None


def _is_asymmetric(secret: bytes) -> bool:
    text = secret.strip()
    if b"-----BEGIN" in text or text.startswith((b"ssh-", b"ecdsa-")) or _is_jwk(text):
        return True
    readers: tuple[Callable[[bytes], object], ...] = (
        serialization.load_der_public_key,
        x509.load_der_x509_certificate,
        lambda data: serialization.load_der_private_key(data, None),
    )
    raw = [secret]
    with suppress(ValueError):
        raw.append(base64.b64decode(text, validate=True))
    for data in raw:
        for read in readers:
            with suppress(ValueError, TypeError, UnsupportedAlgorithm):
                read(data)
                return True
    return False


def _is_jwk(text: bytes) -> bool:
    # A random secret may begin like JSON, so only a complete JSON object counts.
    try:
        return isinstance(json.loads(text), dict)
    except (ValueError, RecursionError):
        return False
