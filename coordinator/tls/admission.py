"""Checks whether the name in a valid certificate may connect to a port."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING

from cryptography import x509

from coordinator.tls.material import (
    CLIENT,
    SERVER,
    common_names_of,
    hosts_of,
    missing_purposes,
    subject_of,
)

if TYPE_CHECKING:
    from coordinator.tls.material import Material
    from coordinator.tls.ports import TlsPort


def refusal(port: TlsPort, material: Material, shown: bytes | None) -> str:
    """Say why the other end is not let in; empty if it is.

    Args:
        port: Where it is.
        material: What is in the port's files.
        shown: Its certificate, DER, which OpenSSL has verified; None if it has shown none.
    """
    if not port.ca_file:
        return ""
    if shown is None:
        return "it has shown no certificate"
    try:
        certificate = x509.load_der_x509_certificate(shown)
        with warnings.catch_warnings():
            # A country of three letters, say, is odd and does no harm.
            warnings.simplefilter("ignore")
            return _refusal(port, material, certificate)
    except ValueError as error:
        return f"its certificate can't be read: {error}"


def _refusal(port: TlsPort, material: Material, certificate: x509.Certificate) -> str:
    name = subject_of(certificate)
    if (certificate.issuer.public_bytes(), certificate.serial_number) in material.revoked:
        return f"the certificate of {name} is revoked"
    # A member both dials and is dialled; certificates of clients are for one of the two.
    if port.is_peer and (missing := missing_purposes(certificate, (SERVER, CLIENT))):
        return f"the certificate of {name} is no member's: it is not for {' and '.join(missing)}"
    if port.allowed_cn and common_names_of(certificate) != [port.allowed_cn]:
        return f"the common name of {name} is not the allowed one"
    allowed = port.allowed_hostname.lower()
    if allowed and not any(_matches(host.lower(), allowed) for host in hosts_of(certificate)):
        return f"the certificate of {name} does not have the allowed host name"
    return ""


def _matches(name: str, host: str) -> bool:
    """Compare names; ``*`` stands for a first label."""
    if name.startswith("*."):
        return host.partition(".")[2] == name[2:]
    return name == host
