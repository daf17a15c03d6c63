"""Reads and validates the certificate files of a port."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from coordinator.config import ConfigError
from coordinator_sdk.trust import pem_of

if TYPE_CHECKING:
    from coordinator.tls.ports import TlsPort

_CRL_PEM: Final = re.compile(rb"-----BEGIN X509 CRL-----.*?-----END X509 CRL-----", re.DOTALL)
_ANY: Final = ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE
SERVER: Final = ExtendedKeyUsageOID.SERVER_AUTH
CLIENT: Final = ExtendedKeyUsageOID.CLIENT_AUTH


@dataclass(frozen=True, slots=True)
class Material:
    """The certificates and revocation lists of a port; no private key is kept.

    Attributes:
        chain: Our certificate, and what leads from it to an authority.
        authorities: Whose signature we trust.
        revocations: Lists of revoked certificates.
        revoked: What they list: issuer and serial number.
    """

    chain: Sequence[x509.Certificate]
    authorities: Sequence[x509.Certificate]
    revocations: Sequence[x509.CertificateRevocationList]
    revoked: frozenset[tuple[bytes, int]]


def read_material(port: TlsPort, now: datetime | None = None) -> Material:
    """Read and judge the files of a port.

    Args:
        port: The port.
        now: The time; the system's by default.

    Raises:
        ConfigError: With every problem found.
    """
    reading = _MaterialReader(port, now or datetime.now(UTC))
    chain = reading.chain()
    reading.key(chain)
    authorities = reading.authorities() if port.ca_file else []
    revocations = reading.revocations(authorities) if port.crl_file else []
    if reading.problems:
        raise ConfigError(reading.problems)
    revoked = frozenset(
        (crl.issuer.public_bytes(), entry.serial_number) for crl in revocations for entry in crl
    )
    return Material(chain, authorities, revocations, revoked)


class _MaterialReader:
    """Reads one file after the other and notes what is wrong."""

    def __init__(self, port: TlsPort, now: datetime) -> None:
        self._port = port
        self._now = now
        self.problems: list[str] = []

    def _wrong(self, file: str, what: str) -> None:
        self.problems.append(f"{self._port.flag(file)}: {what}")

    def _content(self, file: str) -> bytes | None:
        try:
            return pem_of(Path(self._port.path(file)).read_bytes())
        except OSError as error:
            self._wrong(file, f"can't be read: {error.strerror}")
            return None

    def _certificates(self, file: str) -> list[x509.Certificate]:
        content = self._content(file)
        if content is None:
            return []
        try:
            return x509.load_pem_x509_certificates(content)
        except ValueError:
            self._wrong(file, "is no certificate in PEM")
            return []

    def chain(self) -> list[x509.Certificate]:
        """Read our certificate."""
        chain = self._certificates("cert")
        for certificate in chain:
            if problem := self._out_of_time(certificate):
                self._wrong("cert", problem)
        needed = [SERVER, CLIENT] if self._port.is_peer else [SERVER]
        try:
            missing = missing_purposes(chain[0], needed) if chain else []
        except ValueError as error:
            self._wrong("cert", f"its extensions can't be read: {error}")
        else:
            if missing:
                self._wrong("cert", f"its extended key usage lacks {' and '.join(missing)}")
        return chain

    def key(self, chain: list[x509.Certificate]) -> None:
        """Look whether the private key is that of our certificate."""
        content = self._content("key")
        if content is None:
            return
        try:
            key = serialization.load_pem_private_key(content, None)
        except TypeError:
            self._wrong("key", "is encrypted; it must be without a passphrase")
        except (ValueError, UnsupportedAlgorithm):
            self._wrong("key", "is no private key in PEM")
        else:
            own = [
                place
                for place, certificate in enumerate(chain)
                if certificate.public_key() == key.public_key()
            ]
            if own and own[0] > 0:
                self._wrong(
                    "cert",
                    "is in the wrong order: the certificate of this member stands at place "
                    f"{own[0] + 1} of {len(chain)} and must be the first, followed by the one of "
                    "whoever signed it",
                )
            elif chain and not own:
                self._wrong("key", f"is not the key of {self._port.flag('cert')}")

    def authorities(self) -> list[x509.Certificate]:
        """Read whom we trust; one that does not hold any more may still stand there."""
        authorities = self._certificates("ca")
        problems = [self._out_of_time(certificate) for certificate in authorities]
        if problems and all(problems):
            self._wrong("ca", problems[-1])
        return authorities

    def revocations(
        self, authorities: Iterable[x509.Certificate]
    ) -> list[x509.CertificateRevocationList]:
        """Read the lists of revoked certificates."""
        content = self._content("crl")
        if content is None:
            return []
        try:
            if parts := _CRL_PEM.findall(content):
                crls = [x509.load_pem_x509_crl(part) for part in parts]
            else:
                crls = [x509.load_der_x509_crl(content)]
        except ValueError:
            self._wrong("crl", "is no list of revoked certificates in PEM or DER")
            return []
        for crl in crls:
            # The issuer may be one between the authority and the certificates: not in our files.
            issuers = [authority for authority in authorities if authority.subject == crl.issuer]
            if issuers and not any(_has_signed(authority, crl) for authority in issuers):
                name = crl.issuer.rfc4514_string()
                self._wrong("crl", f"it is not {name} who has signed it")
        return crls

    def _out_of_time(self, certificate: x509.Certificate) -> str:
        """Say that a certificate does not hold now; empty if it does."""
        first, last = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        if self._now > last:
            return f"expired on {last:%Y-%m-%d %H:%M:%S} UTC"
        if self._now < first:
            return f"does not hold before {first:%Y-%m-%d %H:%M:%S} UTC"
        return ""


def missing_purposes(
    certificate: x509.Certificate, purposes: Iterable[x509.ObjectIdentifier]
) -> list[str]:
    """Name what a certificate is not for; one that does not say what it is for is for all.

    Raises:
        ValueError: Its extensions can't be read.
    """
    try:
        usage = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return []
    allowed = list(usage)
    names = {SERVER: "server authentication", CLIENT: "client authentication"}
    return [
        names[purpose] for purpose in purposes if purpose not in allowed and _ANY not in allowed
    ]


def hosts_of(certificate: x509.Certificate) -> list[str]:
    """List the host names, and then the addresses, that a certificate is for.

    Raises:
        ValueError: Its extensions can't be read.
    """
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    addresses = [str(address) for address in names.get_values_for_type(x509.IPAddress)]
    return [*names.get_values_for_type(x509.DNSName), *addresses]


def subject_of(certificate: x509.Certificate) -> str:
    """Format the subject of a certificate for a message."""
    return certificate.subject.rfc4514_string() or "no name"


def common_names_of(certificate: x509.Certificate) -> list[str | bytes]:
    """List the common names in the subject of a certificate."""
    return [name.value for name in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]


def _has_signed(authority: x509.Certificate, crl: x509.CertificateRevocationList) -> bool:
    try:
        return crl.is_signature_valid(authority.public_key())  # type: ignore[arg-type]
    except (InvalidSignature, TypeError, ValueError):
        return False
