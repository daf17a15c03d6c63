"""Reads and extends files of certificate revocation lists, which hold one list per authority."""

from __future__ import annotations

import datetime
import re
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from coordinator.net.tls.issuing import BACKDATED

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from coordinator.net.tls.issuing import Pair

_CRL_PEM: Final = re.compile(rb"-----BEGIN X509 CRL-----.*?-----END X509 CRL-----", re.DOTALL)


def read_lists(content: bytes) -> list[x509.CertificateRevocationList]:
    """Read any number of lists in PEM, or one in DER.

    Raises:
        ValueError: The content is neither.
    """
    if parts := _CRL_PEM.findall(content):
        return [x509.load_pem_x509_crl(part) for part in parts]
    return [x509.load_der_x509_crl(content)]


def revoked_by(lists: Iterable[x509.CertificateRevocationList]) -> frozenset[tuple[bytes, int]]:
    """Return the issuer and serial number of each revoked certificate."""
    return frozenset(
        (crl.issuer.public_bytes(), entry.serial_number) for crl in lists for entry in crl
    )


def with_revoked(
    lists: Sequence[x509.CertificateRevocationList],
    authority: Pair,
    certificates: Iterable[x509.Certificate],
) -> list[x509.CertificateRevocationList]:
    """Add those certificates that an authority has issued to its list; keep the other lists.

    The list is valid for as long as the authority, so that it needs no renewal of its own.
    """
    issuer, now = authority.certificate.subject, datetime.datetime.now(datetime.UTC)
    entries = {
        each.serial_number: x509.RevokedCertificateBuilder(each.serial_number, now).build()
        for each in certificates
        if each.issuer == issuer
    }
    entries |= {each.serial_number: each for crl in lists if crl.issuer == issuer for each in crl}
    builder = x509.CertificateRevocationListBuilder(
        issuer, now - BACKDATED, authority.certificate.not_valid_after_utc, [], [*entries.values()]
    )
    signed = builder.sign(authority.key, hashes.SHA256())
    return [signed, *(crl for crl in lists if crl.issuer != issuer)]
