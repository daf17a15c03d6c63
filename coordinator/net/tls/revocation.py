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

CertificateId = tuple[str, int]
"""A certificate's issuer and serial number. The name is text, because a list may encode it with
other string types than the certificates do."""


def id_of(certificate: x509.Certificate) -> CertificateId:
    """Return what a list names in order to revoke a certificate."""
    return certificate.issuer.rfc4514_string(), certificate.serial_number


def is_root(authority: x509.Certificate) -> bool:
    """Return whether a trusted authority has issued its own certificate.

    No list revokes a root: an entry with its serial number means a certificate that it has issued.
    """
    if authority.subject != authority.issuer:
        return False
    # When a root changes its key, the old key certifies the new one under the same name.
    try:
        extension = authority.extensions.get_extension_for_class
        signing_key = extension(x509.AuthorityKeyIdentifier).value.key_identifier
        return signing_key in (None, extension(x509.SubjectKeyIdentifier).value.digest)
    except Exception:  # The identifiers are optional, and some valid extensions cannot be parsed.
        return True


def read_lists(content: bytes) -> list[x509.CertificateRevocationList]:
    """Read any number of lists in PEM, or one in DER.

    Raises:
        ValueError: The content is neither.
    """
    if parts := _CRL_PEM.findall(content):
        return [x509.load_pem_x509_crl(part) for part in parts]
    return [x509.load_der_x509_crl(content)]


def revoked_by(
    lists: Iterable[x509.CertificateRevocationList], authorities: Sequence[x509.Certificate] = ()
) -> frozenset[CertificateId]:
    """Return the revoked certificates, and the trusted authorities below a revoked one.

    A verified chain ends at its first trusted authority, so it omits the authorities above that.
    """
    revoked: set[CertificateId] = set()
    for crl in lists:
        issuer = crl.issuer.rfc4514_string()
        revoked.update((issuer, entry.serial_number) for entry in crl)
    while revoked:
        valid = [each for each in authorities if is_root(each) or id_of(each) not in revoked]
        # An authority that was certified anew has a valid certificate of the same name.
        names = {each.subject for each in authorities} - {each.subject for each in valid}
        below = [id_of(each) for each in valid if each.issuer in names]
        if not below:
            break
        revoked.update(below)
    return frozenset(revoked)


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
