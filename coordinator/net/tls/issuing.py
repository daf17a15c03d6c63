"""Creates certificate authorities and certificates, with ECDSA keys on P-256."""

from __future__ import annotations

import datetime
import ipaddress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

BACKDATED: Final = datetime.timedelta(hours=1)
"""Certificates become valid this much earlier, to allow for slow clocks."""
OWN_HOSTS: Final = ("localhost", "127.0.0.1", "::1")
"""Hosts that every server certificate includes."""
SERVER: Final = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT: Final = ExtendedKeyUsageOID.CLIENT_AUTH


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate and its private key; ``repr`` does not show the key."""

    certificate: x509.Certificate
    key: CertificateIssuerPrivateKeyTypes

    def __repr__(self) -> str:
        return f"Pair({self.certificate.subject.rfc4514_string()})"

    @property
    def certificate_pem(self) -> bytes:
        """The certificate as PEM."""
        return self.certificate.public_bytes(serialization.Encoding.PEM)

    @property
    def key_pem(self) -> bytes:
        """The private key as PEM, not encrypted."""
        return self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )


def new_authority(name: str, days: float) -> Pair:
    """Create a self-signed certificate authority.

    Args:
        name: Its common name.
        days: Its validity.
    """
    return _issue(name, days, is_authority=True)


def new_certificate(
    name: str,
    hosts: Sequence[str],
    purposes: Iterable[x509.ObjectIdentifier],
    days: float,
    authority: Pair | None = None,
    now: datetime.datetime | None = None,
) -> Pair:
    """Make a certificate for a server, a client or a peer.

    Args:
        name: Its common name.
        hosts: Its subject alternative names: host names and addresses.
        purposes: `SERVER`, `CLIENT` or both.
        days: Its validity, capped at that of the authority.
        authority: The issuer; self-signed by default.
        now: The current time; the system clock by default.
    """
    extensions: list[x509.ExtensionType] = [x509.ExtendedKeyUsage(list(purposes))]
    if hosts:
        alternatives = [_alternative_name(host) for host in dict.fromkeys(hosts)]
        extensions.append(x509.SubjectAlternativeName(alternatives))
    return _issue(name, days, extensions, authority, now, is_authority=False)


def read_pair(certificate_pem: bytes, key_pem: bytes) -> Pair:
    """Read a certificate and its key.

    Raises:
        ValueError: They are not PEM or do not match, or the key is encrypted.
    """
    certificate = x509.load_pem_x509_certificate(certificate_pem)
    try:
        key = serialization.load_pem_private_key(key_pem, None)
    except TypeError:
        raise ValueError("the key is encrypted; remove its passphrase") from None
    if key.public_key() != certificate.public_key():
        raise ValueError("the certificate and the key do not match")
    return Pair(certificate, key)  # type: ignore[arg-type]  # keys of certificates can sign


def _issue(
    name: str,
    days: float,
    extensions: Sequence[x509.ExtensionType] = (),
    authority: Pair | None = None,
    now: datetime.datetime | None = None,
    *,
    is_authority: bool,
) -> Pair:
    key = ec.generate_private_key(ec.SECP256R1())
    signer = authority.key if authority else key
    subject = _named(name)
    now = now or datetime.datetime.now(datetime.UTC)
    until = now + datetime.timedelta(days=days)
    if authority:
        until = min(until, authority.certificate.not_valid_after_utc)
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(authority.certificate.subject if authority else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATED)
        .not_valid_after(until)
        .add_extension(x509.BasicConstraints(is_authority, 0 if is_authority else None), True)
        .add_extension(_key_usage(signs_certificates=is_authority), critical=True)
    )
    # Verifiers use the key identifiers to build chains.
    subject_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    authority_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    for extension in (*extensions, subject_id, authority_id):
        builder = builder.add_extension(extension, critical=False)
    return Pair(builder.sign(signer, hashes.SHA256()), key)


def _named(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
