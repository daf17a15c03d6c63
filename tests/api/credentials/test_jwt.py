"""JSON Web Tokens: which are accepted and which are rejected."""

from __future__ import annotations

import json
from functools import cache

import pytest

from coordinator.api.login.credentials import keys as made
from coordinator.api.login.credentials.jwt import Issuer, issue, kid_of, verify
from coordinator.api.login.credentials.proof import CredentialRefused
from coordinator.api.login.credentials.token_key import InvalidKey, TokenKey
from tests.api.credentials.forgeries import forgeries, parts_of
from tests.api.credentials.keys import (
    SECRET,
    ec_key,
    part,
    private_pem,
    public_bytes,
    rsa_key,
    token,
)

NOW = 1_700_000_000.0


@cache
def keys() -> dict[str, TokenKey]:
    """Give a key for each algorithm; reading one of RSA takes long, as it is checked."""
    return {
        "HS256": made.secret_key(SECRET),
        "RS256": made.private_key(private_pem(rsa_key()), "RS256"),
        "ES256": made.private_key(private_pem(ec_key()), "ES256"),
    }


def issuer(*trusted: TokenKey) -> Issuer:
    """Give an issuer with some keys."""
    return Issuer("us", "them", {one.kid: one for one in trusted})


@pytest.mark.parametrize("algorithm", ["HS256", "RS256", "ES256"])
def test_an_issued_token_verifies(algorithm: str) -> None:
    """A token states user, revision and expiry, and verifies with the key that it names."""
    key = keys()[algorithm]
    text, expires_ms = issue(issuer(key), key, "ana", 7, NOW, 600)
    header, claims, _ = parts_of(text)
    assert header == {"alg": algorithm, "typ": "JWT", "kid": key.kid}
    assert (claims["iss"], claims["aud"], claims["sub"]) == ("us", "them", "ana")
    assert kid_of(text) == key.kid
    found = verify(text, issuer(key), NOW)
    assert (found.subject, found.revision, found.expires_ms) == ("ana", 7, expires_ms)
    assert expires_ms == (NOW + 600) * 1000
    with pytest.raises(CredentialRefused, match="expired"):
        verify(text, issuer(key), NOW + 600)


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
def test_the_public_key_verifies_but_cannot_sign(algorithm: str) -> None:
    """A member that has only the public key verifies tokens, but can't issue any."""
    key = keys()[algorithm]
    private = rsa_key() if algorithm == "RS256" else ec_key()
    public = made.public_key(public_bytes(private), algorithm)
    assert public.kid == key.kid
    text, _ = issue(issuer(key), key, "ana", 1, NOW, 60)
    assert verify(text, issuer(public), NOW).subject == "ana"
    with pytest.raises(InvalidKey):
        issue(issuer(public), public, "ana", 1, NOW, 60)


def test_a_token_with_the_longest_lifetime_verifies() -> None:
    """Rounding to whole seconds does not push the lifetime over the limit."""
    key = keys()["HS256"]
    text, _ = issue(issuer(key), key, "ana", 1, NOW + 0.5, 31 * 86_400)
    assert verify(text, issuer(key), NOW + 1).subject == "ana"


def test_the_base_token_of_the_forgeries_is_valid() -> None:
    """The tokens that the forgeries derive from are accepted when nothing is altered."""
    key = keys()["RS256"]
    claims = {"iss": "us", "aud": ["them", "others"], "sub": "ana", "iat": NOW, "exp": NOW + 60}
    text = token({"alg": "RS256", "kid": key.kid}, claims, rsa_key())
    assert verify(text, issuer(key), NOW).subject == "ana"


@pytest.mark.parametrize(
    "more",
    [
        {"typ": typ}
        for typ in (
            "jwt",
            "JWT",
            "at+jwt",
            "AT+JWT",
            "JOSE",
            "application/at+jwt",
            "Application/JWT",
        )
    ]
    + [
        {"x5c": ["MII" + "x" * 2000] * 2, "x5t": "x"},
        {"ver": 2, "enc": "x", "ok": True, "nothing": None},
        {"jwk": {"kty": "RSA", "more": [{"a": [1]}]}},
        {"b64": True},
    ],
    ids=lambda more: " ".join(f"{name}={str(value)[:20]}" for name, value in more.items()),
)
def test_unknown_members_of_a_header_are_ignored(more: dict[str, object]) -> None:
    """Unknown header fields are ignored, and the type is case-insensitive."""
    key = keys()["RS256"]
    claims = {"iss": "us", "aud": "them", "sub": "ana", "iat": NOW, "exp": NOW + 60}
    text = token({"alg": "RS256", "kid": key.kid} | more, claims, rsa_key())
    assert verify(text, issuer(key), NOW).subject == "ana"


@cache
def forged() -> dict[str, str]:
    """Make every forgery of a token of an RSA key."""
    key = keys()["RS256"]
    good, _ = issue(issuer(key), key, "ana", 1, NOW, 600)
    return forgeries(good, rsa_key())


@pytest.mark.parametrize("name", list(forged()))
@pytest.mark.threat("forged-tokens")
def test_a_forged_token_is_refused(name: str) -> None:
    """A forged token is rejected, whichever keys are trusted besides the one it names."""
    text = forged()[name]
    trusted = issuer(*keys().values())
    with pytest.raises(CredentialRefused) as refused:
        verify(text, trusted, NOW)
    assert text not in str(refused.value)


def test_there_are_enough_forgeries() -> None:
    """At least fifteen ways to forge a token are tried, and no two are the same text."""
    found = forged()
    assert len(set(found.values())) == len(found) >= 15


def test_a_token_must_be_signed_by_the_key_it_names() -> None:
    """A token signed with one trusted key and naming another one is refused."""
    known = keys()
    claims = {"iss": "us", "aud": "them", "sub": "root", "iat": NOW, "exp": NOW + 60}
    for header, key in (
        ({"alg": "HS256", "kid": known["RS256"].kid}, SECRET),
        ({"alg": "RS256", "kid": known["HS256"].kid}, rsa_key()),
        ({"alg": "ES256", "kid": known["RS256"].kid}, ec_key()),
    ):
        with pytest.raises(CredentialRefused, match="an algorithm that does not match"):
            verify(token(header, claims, key), issuer(*known.values()), NOW)


@pytest.mark.parametrize("depth", [1, 100, 3000])
def test_a_deeply_nested_header_is_rejected(depth: int) -> None:
    """A nested header of any depth is rejected before anything recurses into it."""
    header = b'{"alg":"HS256","kid":"k","x":' + b'{"a":' * depth + b"1" + b"}" * (depth + 1)
    with pytest.raises(CredentialRefused):
        verify(f"{part(header)}.{part({})}.{part(b'x')}", issuer(*keys().values()), NOW)


# ---------------------------------------------------------------- keys


@pytest.mark.parametrize(
    "secret",
    [
        b"",
        b"short",
        public_bytes(rsa_key()),
        private_pem(ec_key()),
        b"ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQC7",
        json.dumps({"kty": "RSA", "n": "x" * 64, "e": "AQAB"}).encode(),
    ],
    ids=["empty", "short", "pem", "private pem", "ssh", "jwk"],
)
def test_short_secrets_and_public_keys_are_refused(secret: bytes) -> None:
    """A secret must be long and not an asymmetric key in any form; the error does not quote it."""
    with pytest.raises(InvalidKey) as refused:
        made.secret_key(secret)
    assert not secret or secret.decode() not in str(refused.value)


@pytest.mark.parametrize("start", [b"{", b" \n{", b"[", b"ssh", b"0\x82"])
def test_random_bytes_are_a_secret(start: bytes) -> None:
    """A secret that merely starts like an asymmetric key is accepted, since secrets are random."""
    assert made.secret_key(start + bytes(range(200, 232))).algorithm == "HS256"


def test_a_public_key_in_der_is_no_secret() -> None:
    """A public key in DER, plain or in base64, is refused as a secret."""
    import base64

    from cryptography.hazmat.primitives.serialization import Encoding

    for key in (rsa_key(), ec_key()):
        der = public_bytes(key, Encoding.DER)
        for secret in (der, base64.b64encode(der)):
            with pytest.raises(InvalidKey, match="asymmetric"):
                made.secret_key(secret)


@pytest.mark.medium
def test_weak_and_mismatched_keys_are_rejected() -> None:
    """A short RSA key, another curve, and a key of the other kind are refused."""
    from cryptography.hazmat.primitives.asymmetric import ec, rsa

    weak = rsa.generate_private_key(65537, 1024)
    other = ec.generate_private_key(ec.SECP384R1())
    for data, algorithm in (
        (private_pem(weak), "RS256"),
        (private_pem(other), "ES256"),
        (private_pem(rsa_key()), "ES256"),
        (private_pem(ec_key()), "RS256"),
        (b"no key", "RS256"),
    ):
        with pytest.raises(InvalidKey):
            made.private_key(data, algorithm)
    for data in (public_bytes(weak), private_pem(rsa_key()), b""):
        with pytest.raises(InvalidKey):
            made.public_key(data, "RS256")


def test_keys_do_not_reveal_private_material() -> None:
    """A key's repr shows its name and algorithm; only the public key is published."""
    for key in keys().values():
        assert repr(key) == f"TokenKey(kid={key.kid!r}, algorithm={key.algorithm!r})"
    assert keys()["HS256"].public is None
    for algorithm in ("RS256", "ES256"):
        public = keys()[algorithm].public
        assert public is not None
        assert not set(public) & {"d", "p", "q", "dp", "dq", "qi", "k"}
        assert made.from_jwk(public).kid == public["kid"]


@pytest.mark.parametrize(
    "change",
    [
        {"kty": "oct", "k": "x" * 64},
        {"kty": "RSA", "alg": "RS512"},
        {"use": "enc"},
        {"kid": ""},
        {"kid": 1},
        {"n": "AQAB"},
        {"n": 1},
        {"e": None},
        {"n": "!" * 10},
    ],
    ids=str,
)
def test_unsuitable_jwks_are_rejected(change: dict[str, object]) -> None:
    """A key from a key set must be a complete, named signing key of one of the two algorithms."""
    public = keys()["RS256"].public
    assert public is not None
    with pytest.raises(InvalidKey):
        made.from_jwk({**public, **change})
