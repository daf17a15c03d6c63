"""A company's certificate authorities: ``root`` certifies ``upper``, which certifies ``lower``."""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Iterable
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from coordinator.net.tls.issuing import CLIENT, SERVER, Pair, new_certificate
from tests.net.tls.authority import HOSTS
from tests.support.certificates import SIGNS_CERTIFICATES

DAY = datetime.timedelta(days=1)
AUTHORITIES = {"root": "", "upper": "root", "lower": "upper", "sibling": "root", "foreign": ""}
LEAVES = {"member": "root", "leaf": "lower", "cousin": "sibling", "former": "root"}
ISSUERS = AUTHORITIES | LEAVES


class Hierarchy:
    """Issues the certificates that `ISSUERS` names, and writes files for them.

    Args:
        folder: The folder for the files.
        twin: A certificate that the root issues, and whose serial number the root has too.
    """

    def __init__(self, folder: Path, twin: str = "") -> None:
        self.folder = folder
        self.pairs: dict[str, Pair] = {}
        for name, issuer in AUTHORITIES.items():
            self.pairs[name] = _authority(name, self.pairs.get(issuer))
        for name, issuer in LEAVES.items():
            self.pairs[name] = new_certificate(name, HOSTS, (SERVER, CLIENT), 5, self.pairs[issuer])
        if twin:
            serial = self.pairs[twin].certificate.serial_number
            self.pairs["root"] = _authority("root", None, self.pairs["root"], serial)

    def change_root_key(self) -> None:
        """Add ``successor``, a new key with the root's name, and let it certify ``leaf``."""
        successor = self.pairs["successor"] = _authority("root", self.pairs["root"])
        self.pairs["leaf"] = new_certificate("leaf", HOSTS, (SERVER, CLIENT), 5, successor)

    def write(self, name: str, content: bytes) -> str:
        """Replace a file at once; return its path."""
        (self.folder / "new").write_bytes(content)
        return str((self.folder / "new").replace(self.folder / name))

    def bundle(self, *names: str) -> str:
        """Write certificates to one file."""
        content = b"".join(self.pairs[name].certificate_pem for name in names)
        return self.write(f"{'-'.join(names)}.pem", content)

    def identity(self, *chain: str) -> tuple[str, str]:
        """Write a chain and the key of its first certificate."""
        return self.bundle(*chain), self.write(f"{chain[0]}.key", self.pairs[chain[0]].key_pem)

    def client(self, *chain: str) -> ssl.SSLContext:
        """Return the context of a client that presents a chain."""
        context = ssl.create_default_context(cafile=self.bundle("root"))
        context.load_cert_chain(*self.identity(*chain))
        return context

    def list_of(
        self,
        issuer: str,
        *revoked: str,
        is_expired: bool = False,
        name: x509.Name | None = None,
    ) -> x509.CertificateRevocationList:
        """Return an authority's list with the serial numbers of some certificates."""
        issued = datetime.datetime.now(datetime.UTC) - 2 * DAY
        serials = [self.pairs[each].certificate.serial_number for each in revoked]
        entries = [x509.RevokedCertificateBuilder(serial, issued).build() for serial in serials]
        pair, due = self.pairs[issuer], issued + (DAY if is_expired else 9 * DAY)
        name = name or pair.certificate.subject
        builder = x509.CertificateRevocationListBuilder(name, issued, due, [], entries)
        return builder.sign(pair.key, hashes.SHA256())

    def publish(self, lists: Iterable[x509.CertificateRevocationList]) -> str:
        """Write lists to one file."""
        return self.write("lists.pem", b"".join(each.public_bytes(Encoding.PEM) for each in lists))

    def revoke(self, *names: str) -> str:
        """Publish a list for each of these certificates, or else an empty list of the root."""
        lists = [self.list_of(ISSUERS[name], name) for name in names]
        return self.publish(lists or [self.list_of("root")])


def _authority(
    name: str, issuer: Pair | None, replaced: Pair | None = None, serial: int = 0
) -> Pair:
    key = replaced.key if replaced else ec.generate_private_key(ec.SECP256R1())
    serial, now = serial or x509.random_serial_number(), datetime.datetime.now(datetime.UTC)
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    signer, above = (issuer.key, issuer.certificate.subject) if issuer else (key, subject)
    builder = x509.CertificateBuilder(
        above, subject, key.public_key(), serial, now - 3 * DAY, now + 9 * DAY
    )
    builder = builder.add_extension(x509.BasicConstraints(True, None), critical=True)
    builder = builder.add_extension(SIGNS_CERTIFICATES, critical=True)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = builder.add_extension(identifier, critical=False)
    signer_identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    builder = builder.add_extension(signer_identifier, critical=False)
    return Pair(builder.sign(signer, hashes.SHA256()), key)
